//! The backup file format: a one-line JSON header followed by the state, which is encrypted if a
//! passphrase is given.
//!
//! The key is derived with Argon2id and the cipher is AES-256-GCM. The header is authenticated as
//! associated data, so modified parameters are detected.

use std::path::PathBuf;

use argon2::{Algorithm, Argon2, Params, Version};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use clap::Args;
use cluster_client::Failure;
use serde::{Deserialize, Serialize};

use crate::terminal;

const FORMAT: &str = "cluster-backup";
const VERSION: u32 = 1;
/// The cost of key derivation: 64 MiB and 3 rounds, which takes a few tenths of a second (the
/// second recommended option of RFC 9106, with one lane).
const KDF_MEMORY_KIB: u32 = 64 << 10;
const KDF_ROUNDS: u32 = 3;
/// Caps the memory cost read from a header, so that a file cannot exhaust the machine's memory.
const MAX_KDF_MEMORY_KIB: u32 = 1 << 20;

/// The contents of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BackupFile {
    /// A snapshot of the cluster's state.
    pub(crate) state: Vec<u8>,
}

/// The first line of the file.
#[derive(Debug, Serialize, Deserialize)]
struct Header {
    format: String,
    version: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sealed: Option<Encryption>,
}

/// The encryption parameters.
#[derive(Debug, Serialize, Deserialize)]
struct Encryption {
    memory_kib: u32,
    rounds: u32,
    salt: [u8; 16],
    nonce: [u8; 12],
}

impl Encryption {
    fn key(&self, passphrase: &str) -> Result<LessSafeKey, Failure> {
        let mut key = [0; 32];
        let params = Params::new(self.memory_kib.min(MAX_KDF_MEMORY_KIB), self.rounds, 1, Some(key.len())).map_err(unusable)?;
        let derived =
            Argon2::new(Algorithm::Argon2id, Version::V0x13, params).hash_password_into(passphrase.as_bytes(), &self.salt, &mut key);
        derived.map_err(unusable)?;
        Ok(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).map_err(unusable)?))
    }
}

fn unusable(error: impl std::fmt::Display) -> Failure {
    Failure::new("E0908", format!("cannot use the backup: {error}"))
}

impl BackupFile {
    /// Serializes the backup, encrypting it if a passphrase is given.
    pub(crate) fn write(self, passphrase: Option<&str>) -> Result<Vec<u8>, Failure> {
        let seal =
            passphrase.map(|_| Encryption { memory_kib: KDF_MEMORY_KIB, rounds: KDF_ROUNDS, salt: rand::random(), nonce: rand::random() });
        let head = Header { format: FORMAT.to_owned(), version: VERSION, sealed: seal };
        let mut bytes = serde_json::to_vec(&head).map_err(unusable)?;
        bytes.push(b'\n');
        let mut state = self.state;
        if let (Some(seal), Some(passphrase)) = (&head.sealed, passphrase) {
            let nonce = Nonce::assume_unique_for_key(seal.nonce);
            seal.key(passphrase)?.seal_in_place_append_tag(nonce, Aad::from(&bytes), &mut state).map_err(unusable)?;
        }
        bytes.append(&mut state);
        Ok(bytes)
    }

    /// Parses a backup file. `passphrase` is called only if the file is encrypted.
    pub(crate) fn read(bytes: &[u8], passphrase: impl FnOnce() -> Result<String, Failure>) -> Result<Self, Failure> {
        let line = bytes.iter().position(|byte| *byte == b'\n').ok_or_else(|| unusable("not a backup file"))? + 1;
        let (first, rest) = bytes.split_at(line);
        let head: Header = serde_json::from_slice(first).map_err(|_| unusable("not a backup file"))?;
        if head.format != FORMAT || head.version != VERSION {
            return Err(unusable(format!("unsupported format {} version {}", head.format, head.version))
                .fix("use the version of cluster that wrote the backup, or a newer one"));
        }
        let mut state = rest.to_vec();
        if let Some(seal) = head.sealed {
            let key = seal.key(&passphrase()?)?;
            let opened = key.open_in_place(Nonce::assume_unique_for_key(seal.nonce), Aad::from(first), &mut state);
            let length = opened.map_err(|_| unusable("the passphrase is wrong, or the file is corrupt"))?.len();
            state.truncate(length);
        }
        Ok(Self { state })
    }
}

/// The flag that supplies a passphrase.
#[derive(Debug, Args)]
pub(crate) struct Passphrase {
    /// Read the passphrase from the first line of a file
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

impl Passphrase {
    /// Reads the passphrase from `--passphrase-file`, if that flag was given.
    pub(crate) fn read(&self) -> Result<Option<String>, Failure> {
        let Some(file) = &self.passphrase_file else { return Ok(None) };
        let text = std::fs::read_to_string(file).map_err(|error| Failure::usage(format!("cannot read {}: {error}", file.display())))?;
        match text.lines().next() {
            Some(line) if !line.is_empty() => Ok(Some(line.to_owned())),
            Some(_) | None => Err(Failure::usage(format!("the first line of {} is empty: it must contain the passphrase", file.display()))),
        }
    }

    /// Warns if restic would read another passphrase from the file.
    pub(crate) fn warn_if_restic_differs(&self, passphrase: &str) {
        let Some((file, text)) = self.passphrase_file.as_ref().and_then(|file| Some((file, std::fs::read_to_string(file).ok()?))) else {
            return;
        };
        if as_restic_reads(&text) != passphrase {
            crate::print::status(&format!(
                "warning: the passphrase is the first line of {0}, including any byte order mark, but restic's --password-file reads that \
                 file differently; give restic `--password-command 'head -n 1 {0}'` instead",
                file.display()
            ));
        }
    }

    /// Reads the passphrase from the file, or prompts for it.
    pub(crate) fn read_or_prompt(&self) -> Result<String, Failure> {
        match self.read()? {
            Some(passphrase) => Ok(passphrase),
            None => prompt("Backup passphrase: "),
        }
    }

    /// Prompts twice for a new passphrase.
    pub(crate) fn prompt_new() -> Result<String, Failure> {
        let passphrase = prompt("New passphrase for the backup: ")?;
        if passphrase.is_empty() || passphrase != prompt("Repeat the passphrase: ")? {
            return Err(Failure::usage("the passphrases are empty or do not match").fix("try again"));
        }
        Ok(passphrase)
    }
}

/// Prompts for a line without echoing it.
fn prompt(question: &str) -> Result<String, Failure> {
    if !terminal::stdin_is_terminal() {
        return Err(
            Failure::usage("a passphrase is required, but stdin is not a terminal").fix("pass it in a file: --passphrase-file FILE")
        );
    }
    terminal::read_secret(question)
}

/// Returns the passphrase that restic takes from a file: all lines, without a byte order mark.
fn as_restic_reads(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text).trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn no_prompt() -> Result<String, Failure> {
        panic!("unexpected passphrase prompt")
    }

    #[test]
    fn restic_reads_all_lines_of_a_file_but_no_byte_order_mark() {
        assert_eq!(["a\n", "a\r\n", "\u{feff}a", "a\nb\n"].map(as_restic_reads), ["a", "a", "a", "a\nb"]);
    }

    #[test]
    fn an_unencrypted_backup_round_trips_and_has_a_header() {
        let archive = BackupFile { state: vec![7; 100] };
        let bytes = archive.clone().write(None).unwrap();
        assert!(bytes.starts_with(b"{\"format\":\"cluster-backup\",\"version\":1}\n"));
        assert_eq!(BackupFile::read(&bytes, no_prompt).unwrap(), archive);
        for wrong in [&b""[..], b"x\n", b"{\"format\":\"cluster-backup\",\"version\":2}\n"] {
            assert!(BackupFile::read(wrong, no_prompt).is_err());
        }
    }

    #[test]
    fn an_encrypted_backup_needs_its_passphrase_and_detects_tampering() {
        let archive = BackupFile { state: b"the key of the authority".to_vec() };
        let mut bytes = archive.clone().write(Some("open sesame")).unwrap();
        assert!(!bytes.windows(9).any(|window| window == b"authority"));
        assert_eq!(BackupFile::read(&bytes, || Ok("open sesame".to_owned())).unwrap(), archive);
        assert!(BackupFile::read(&bytes, || Ok("open barley".to_owned())).is_err());
        *bytes.last_mut().unwrap() ^= 1;
        assert!(BackupFile::read(&bytes, || Ok("open sesame".to_owned())).is_err());
    }
}
