//! Encrypts secrets and configs between a manager and a node, with a key that the node generates
//! for each session.
//!
//! The connection is already encrypted by TLS. However, the transport libraries reuse their
//! buffers, so without this layer a secret would stay in a node's memory after its containers have
//! stopped using it.

use aws_lc_rs::aead::{AES_256_GCM, Aad, Nonce, RandomizedNonceKey};
use aws_lc_rs::error::Unspecified;
use cluster_types::{FileContent, SyncUpdate};

use crate::{FieldError, pb};

/// Encrypts and decrypts the secrets and configs of one session.
#[derive(Debug)]
pub struct Envelope(RandomizedNonceKey);

impl Envelope {
    /// Generates a key, and returns the envelope together with the key to send to the peer.
    ///
    /// # Panics
    /// Panics if the system's random number generator fails.
    #[must_use]
    #[expect(clippy::expect_used, reason = "the daemon cannot work without a random number generator")]
    pub fn new() -> (Self, Vec<u8>) {
        let mut key = vec![0; AES_256_GCM.key_len()];
        aws_lc_rs::rand::fill(&mut key).expect("randomness");
        (Self::from_key(&key).expect("the key has the cipher's key length"), key)
    }

    /// Creates an envelope from `key`. Returns `None` if the key is invalid.
    #[must_use]
    pub fn from_key(key: &[u8]) -> Option<Self> {
        RandomizedNonceKey::new(&AES_256_GCM, key).ok().map(Self)
    }

    /// Encrypts the contents of a chunk.
    ///
    /// # Panics
    /// Never panics in practice, because the cipher's size limit is larger than any message.
    #[must_use]
    #[expect(clippy::expect_used, reason = "messages are small")]
    pub fn encrypt(&self, mut piece: pb::ValuePiece) -> pb::ValuePiece {
        for value in &mut piece.put {
            let nonce = self.0.seal_in_place_append_tag(Aad::empty(), &mut value.data).expect("a message is below the cipher's size limit");
            value.nonce = nonce.as_ref().to_vec();
        }
        piece
    }

    /// Decrypts and decodes a chunk.
    ///
    /// # Errors
    /// Fails if the chunk was encrypted with another key or is malformed.
    pub fn decrypt(&self, mut piece: pb::ValuePiece) -> Result<SyncUpdate<FileContent>, FieldError> {
        for value in &mut piece.put {
            self.decrypt_item(value).map_err(|_| FieldError::new("put.data", "is encrypted with a different key"))?;
        }
        piece.try_into()
    }

    fn decrypt_item(&self, value: &mut pb::NodeValue) -> Result<(), Unspecified> {
        let nonce = Nonce::try_assume_unique_for_key(&value.nonce)?;
        let plain = self.0.open_in_place(nonce, Aad::empty(), &mut value.data)?.len();
        value.data.truncate(plain);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece() -> pb::ValuePiece {
        let key = pb::ValueKey { object: cluster_types::NamedId::from_bits(7).to_string(), number: 1, task: None };
        pb::ValuePiece { put: vec![pb::NodeValue { key: Some(key), data: b"hunter2".to_vec(), nonce: Vec::new() }], ..Default::default() }
    }

    #[test]
    fn decryption_requires_the_session_key() {
        let (node, key) = Envelope::new();
        let sealed = Envelope::from_key(&key).unwrap().encrypt(piece());
        assert!(!sealed.put[0].data.windows(3).any(|part| part == b"hun"));
        assert!(Envelope::new().0.decrypt(sealed.clone()).is_err());
        assert_eq!(node.decrypt(sealed).unwrap().put[0].data.bytes(), b"hunter2");
    }

    #[test]
    fn plaintext_and_an_empty_key_are_refused() {
        assert!(Envelope::new().0.decrypt(piece()).is_err());
        assert!(Envelope::from_key(&[]).is_none());
    }
}
