//! Loads the `cluster` binary to install, from an executable or from a package built by
//! `deploy/package`.

use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use flate2::read::GzDecoder;

use crate::setup::sha256_hex;
use crate::{Exit, Failure};

/// Limits decompression, so that a wrong file cannot exhaust memory.
const MAX_UNPACKED_BYTES: u64 = 1 << 30;
/// The first bytes of an ELF executable.
const ELF_MAGIC: &[u8] = b"\x7fELF";
/// The offset of `e_machine` in an ELF header, and its values for the supported architectures.
const ELF_MACHINE_OFFSET: usize = 18;
const ELF_ARCHITECTURES: [(u8, &str); 2] = [(0x3e, "x86_64"), (0xb7, "aarch64")];

/// A `cluster` binary, loaded into memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Binary {
    /// The contents of the executable.
    pub program: Bytes,
    /// The SHA-256 of the binary, in hexadecimal.
    pub digest: String,
    /// The CPU architecture, as nodes report it.
    pub processor: String,
}

impl Binary {
    /// Loads the binary from an executable, a .deb or a .tar.gz.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let bytes = std::fs::read(path).map_err(|error| unreadable_file(path, &error))?;
        Self::unpack(&path.display().to_string(), &bytes)
    }

    /// Loads the binary from the contents of such a file. `name` is used in errors.
    pub fn unpack(name: &str, contents: &[u8]) -> Result<Self, Failure> {
        let program = extract_binary(contents).ok().flatten().ok_or_else(|| {
            let failure = Failure::new("E0211", format!("{name} does not contain a `cluster` binary")).exit(Exit::Usage);
            failure.fix("pass the binary itself, or a .deb or .tar.gz built by deploy/package").note("Nothing was changed.")
        })?;
        let processor = ELF_ARCHITECTURES
            .iter()
            .find(|(number, _)| program.get(ELF_MACHINE_OFFSET) == Some(number))
            .map_or("an unsupported architecture", |(_, name)| name);
        Ok(Self { digest: sha256_hex(&program), processor: processor.to_owned(), program: program.into() })
    }
}

/// Returns the error for an unreadable file, with a hint if its name looks like a version number.
fn unreadable_file(path: &Path, error: &std::io::Error) -> Failure {
    let name = path.display().to_string();
    let is_version = name.trim_start_matches('v').starts_with(|c: char| c.is_ascii_digit()) && !name.contains('/');
    let failure = Failure::new("E0211", format!("{name}: {error}")).exit(Exit::Usage).note("Nothing was changed.");
    if is_version {
        return failure.cause("a version number does not say where its release is").fix("pass the URL of that release");
    }
    failure
}

/// Extracts the binary from a file's contents, if there is one.
fn extract_binary(bytes: &[u8]) -> std::io::Result<Option<Vec<u8>>> {
    if bytes.starts_with(ELF_MAGIC) {
        return Ok(Some(bytes.to_vec()));
    }
    if !bytes.starts_with(b"!<arch>\n") {
        return find_in_tarball(bytes);
    }
    let mut package = ar::Archive::new(bytes);
    while let Some(member) = package.next_entry() {
        let member = member?;
        if member.header().identifier().starts_with(b"data.tar") {
            return find_in_tarball(member);
        }
    }
    Ok(None)
}

/// Finds the binary in a gzipped tar archive. Shell completion files have the same name, so the
/// content is checked too.
fn find_in_tarball(packed: impl Read) -> std::io::Result<Option<Vec<u8>>> {
    for entry in tar::Archive::new(GzDecoder::new(packed).take(MAX_UNPACKED_BYTES)).entries()? {
        let mut entry = entry?;
        if entry.path()?.file_name().is_some_and(|name| name == "cluster") {
            let mut program = Vec::new();
            entry.read_to_end(&mut program)?;
            if program.starts_with(ELF_MAGIC) {
                return Ok(Some(program));
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn gzipped_tar(files: &[(&str, &[u8])]) -> Vec<u8> {
        let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (name, contents) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(contents.len() as u64);
            tar.append_data(&mut header, name, *contents).unwrap();
        }
        tar.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn the_binary_is_found_in_every_package_format_and_nowhere_else() {
        let elf = [ELF_MAGIC, &[0; 14], &[0x3e]].concat();
        let tarball = gzipped_tar(&[("cluster-0.1.0/completions/cluster", b"complete"), ("cluster-0.1.0/cluster", &elf)]);
        let mut package = ar::Builder::new(Vec::new());
        for (name, contents) in
            [("debian-binary", b"2.0\n".to_vec()), ("control.tar.gz", gzipped_tar(&[])), ("data.tar.gz", tarball.clone())]
        {
            package.append(&ar::Header::new(name.into(), contents.len() as u64), contents.as_slice()).unwrap();
        }
        for file in [elf.clone(), tarball, package.into_inner().unwrap()] {
            let mut kept = tempfile::NamedTempFile::new().unwrap();
            kept.write_all(&file).unwrap();
            let build = Binary::read(kept.path()).unwrap();
            assert_eq!((build.program.as_ref(), build.processor.as_str()), (elf.as_slice(), "x86_64"));
        }
        for other in [b"#!/bin/sh\n".to_vec(), Vec::new(), gzipped_tar(&[("cluster", b"text")])] {
            assert_eq!(extract_binary(&other).ok().flatten(), None);
        }
    }

    #[test]
    fn a_missing_file_named_like_a_version_gets_an_extra_explanation() {
        let why = |name: &str| Binary::read(Path::new(name)).unwrap_err().causes.len();
        assert_eq!((why("0.2.0"), why("v1.4"), why("./cluster.deb")), (1, 1, 0));
    }
}
