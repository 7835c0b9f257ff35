//! Encryption at rest for the log and the snapshots. This module only uses keys; storing them and
//! controlling access to them is up to the daemon.
//!
//! The cipher is AES-256-GCM-SIV with random nonces, so a repeated nonce would only reveal that the
//! same plaintext was encrypted twice. Every ciphertext starts with the number of its key, so that
//! files with different keys can coexist during a key rotation.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// The length of the key number that precedes every ciphertext.
const KEY_NUMBER_LEN: usize = 4;
/// The length of the authentication tag.
const TAG_LEN: usize = 16;
/// The number of bytes that encryption adds.
pub const OVERHEAD: usize = KEY_NUMBER_LEN + NONCE_LEN + TAG_LEN;

/// A numbered encryption key.
pub struct EncryptionKey {
    number: u32,
    cipher: LessSafeKey,
}

/// Omits the key material.
impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.number)
    }
}

impl EncryptionKey {
    /// Creates a key. `number` must be unique within the keyring.
    ///
    /// # Panics
    /// Never panics, because the secret has the cipher's key length.
    #[must_use]
    #[expect(clippy::expect_used, reason = "the cipher takes a 32-byte key")]
    pub fn new(number: u32, secret: &[u8; 32]) -> Self {
        let key = UnboundKey::new(&AES_256_GCM_SIV, secret).expect("the key is 256 bits long");
        Self { number, cipher: LessSafeKey::new(key) }
    }

    /// Encrypts `content`. `place` is associated data that must be the same for decryption.
    ///
    /// # Panics
    /// Panics if `content` exceeds the cipher's limit of 64 GiB, which no caller comes close to.
    #[must_use]
    #[expect(clippy::expect_used, reason = "no input is anywhere near 64 GiB")]
    pub fn encrypt(&self, place: &[u8], content: &[u8]) -> Vec<u8> {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let mut sealed = Vec::with_capacity(content.len() + OVERHEAD);
        sealed.extend_from_slice(&self.number.to_le_bytes());
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(content);
        let body = &mut sealed[KEY_NUMBER_LEN + NONCE_LEN..];
        let tag = self.cipher.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(place), body);
        sealed.extend_from_slice(tag.expect("the input is below 64 GiB").as_ref());
        sealed
    }

    /// Decrypts data. Returns `None` if it was encrypted with another key or other associated data,
    /// or was modified.
    #[must_use]
    pub fn decrypt(&self, place: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, body) = sealed.get(KEY_NUMBER_LEN..)?.split_first_chunk::<NONCE_LEN>()?;
        let mut content = body.to_vec();
        let length = self.cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(place), &mut content).ok()?.len();
        content.truncate(length);
        Some(content)
    }
}

/// A manager's encryption keys. Clones share the keys. If there are none, data is stored as
/// plaintext.
#[derive(Debug, Clone, Default)]
pub struct KeySet {
    ring: Arc<ArcSwap<KeyringState>>,
}

#[derive(Debug, Default)]
struct KeyringState {
    /// The last key is used for encryption.
    keys: Vec<Arc<EncryptionKey>>,
    /// Whether all of this manager's data is known to be encrypted. If so, plaintext is rejected,
    /// because this manager cannot have written it.
    is_all_sealed: bool,
}

/// An error from decrypting data on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecryptError {
    /// The keyring does not have the key.
    #[error("it is encrypted with key {0}, which this manager does not have")]
    MissingKey(u32),
    /// The ciphertext failed authentication.
    #[error("its encrypted data failed authentication, so it was modified or moved after it was written")]
    AuthenticationFailed,
    /// The data is not encrypted, although encryption is required.
    #[error("it is not encrypted, so this manager did not write it")]
    Plaintext,
}

impl KeySet {
    /// Replaces the keys. The last one is used for encryption.
    pub fn replace(&self, keys: impl IntoIterator<Item = EncryptionKey>, is_all_sealed: bool) {
        self.ring.store(Arc::new(KeyringState { keys: keys.into_iter().map(Arc::new).collect(), is_all_sealed }));
    }

    /// Returns the key that is used for encryption.
    #[must_use]
    pub fn newest(&self) -> Option<Arc<EncryptionKey>> {
        self.ring.load().keys.last().cloned()
    }

    /// Returns whether new data would be written with this key number, where `None` means
    /// plaintext.
    #[must_use]
    pub fn is_newest(&self, number: Option<u32>) -> bool {
        self.newest().map(|key| key.number) == number
    }

    /// Decrypts data with the key whose number is stored at the start of the ciphertext. `place` is
    /// the associated data.
    ///
    /// # Errors
    /// Fails if the key is missing or authentication fails.
    pub fn decrypt(&self, place: &[u8], sealed: &[u8]) -> Result<Vec<u8>, DecryptError> {
        let number = key_number(sealed).ok_or(DecryptError::AuthenticationFailed)?;
        let key = self.ring.load().keys.iter().find(|key| key.number == number).cloned();
        key.ok_or(DecryptError::MissingKey(number))?.decrypt(place, sealed).ok_or(DecryptError::AuthenticationFailed)
    }

    /// Checks that plaintext data is acceptable.
    ///
    /// # Errors
    /// Fails if all valid data is known to be encrypted.
    pub fn check_plaintext_allowed(&self) -> Result<(), DecryptError> {
        if self.ring.load().is_all_sealed { Err(DecryptError::Plaintext) } else { Ok(()) }
    }
}

/// Returns the number of the key that a ciphertext was encrypted with.
#[must_use]
pub fn key_number(sealed: &[u8]) -> Option<u32> {
    sealed.first_chunk::<KEY_NUMBER_LEN>().map(|number| u32::from_le_bytes(*number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn keyring(numbers: &[u8]) -> KeySet {
        let seals = KeySet::default();
        seals.replace(numbers.iter().map(|number| EncryptionKey::new((*number).into(), &[*number; 32])), true);
        seals
    }

    proptest! {
        #[test]
        fn decryption_needs_the_same_associated_data_and_ciphertext(content: Vec<u8>, place: Vec<u8>, at: usize, bit in 0..8) {
            let seals = keyring(&[1, 2]);
            let mut sealed = seals.newest().unwrap().encrypt(&place, &content);
            prop_assert_eq!(sealed.len(), content.len() + OVERHEAD);
            prop_assert_eq!(seals.decrypt(&place, &sealed), Ok(content));
            prop_assert_eq!(seals.decrypt(&[&place[..], b"x"].concat(), &sealed), Err(DecryptError::AuthenticationFailed));
            let at = at % sealed.len();
            sealed[at] ^= 1_u8 << bit;
            prop_assert!(seals.decrypt(&place, &sealed).is_err());
        }

        #[test]
        fn decrypting_never_panics(sealed: Vec<u8>) {
            let _ = keyring(&[1]).decrypt(b"", &[&1_u32.to_le_bytes()[..], &sealed].concat());
            let _ = keyring(&[1]).decrypt(b"", &sealed);
        }
    }

    #[test]
    fn older_keys_decrypt_and_the_newest_encrypts() {
        let old = keyring(&[1]).newest().unwrap().encrypt(b"", b"x");
        assert_eq!(keyring(&[1, 2]).decrypt(b"", &old), Ok(b"x".to_vec()));
        assert_eq!(keyring(&[2]).decrypt(b"", &old), Err(DecryptError::MissingKey(1)));
        assert!(keyring(&[1, 2]).is_newest(Some(2)) && !keyring(&[1, 2]).is_newest(key_number(&old)) && KeySet::default().is_newest(None));
        assert_eq!(
            (keyring(&[1]).check_plaintext_allowed(), KeySet::default().check_plaintext_allowed()),
            (Err(DecryptError::Plaintext), Ok(()))
        );
    }

    #[test]
    fn a_debug_print_hides_the_keys() {
        assert_eq!(format!("{:?}", keyring(&[77]).newest().unwrap()), "Key(77)");
    }
}
