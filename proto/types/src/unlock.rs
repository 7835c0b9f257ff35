//! Unlock keys, which have the format `CU1-<secret>-<checksum>`. With `autolock`, an operator must
//! enter the key before a restarted manager can read its data.
//!
//! The secret is 256 random bits, so no slow key derivation is needed. The checksum distinguishes a
//! mistyped key from an outdated one.
//!
//! The Docker API shows a key as `SWMKEY-1-<secret><checksum>`, because scripts extract keys by that
//! pattern. Both forms are accepted, with or without Docker's prefix.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::token::{InvalidToken, parse_digest};

const DOCKER_PREFIX: &str = "SWMKEY-1-";

/// The key with which operators unlock managers.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UnlockKey([u64; 4]);

impl UnlockKey {
    /// Creates a key from 256 random bits.
    #[must_use]
    pub fn new(bits: [u8; 32]) -> Self {
        let (words, _) = bits.as_chunks::<8>();
        Self(std::array::from_fn(|place| u64::from_be_bytes(words[place])))
    }

    /// Returns the key's bytes.
    #[must_use]
    pub fn bits(&self) -> [u8; 32] {
        let mut bits = [0; 32];
        bits.as_chunks_mut::<8>().0.iter_mut().zip(self.0).for_each(|(bytes, word)| *bytes = word.to_be_bytes());
        bits
    }

    /// Returns the key in the form of Docker's keys.
    #[must_use]
    pub fn docker_form(&self) -> String {
        format!("{DOCKER_PREFIX}{}", self.to_string().trim_start_matches("CU1-").replace('-', ""))
    }

    /// Returns the last part of the key's text, which lets operators tell keys apart. It does not
    /// reveal enough to help recover the secret.
    #[must_use]
    pub fn checksum(&self) -> String {
        // CRC-32 is computed without a table, because speed does not matter for a single key.
        let shift = |sum: u32| (sum >> 1) ^ (0xEDB8_8320 & (sum & 1).wrapping_neg());
        let sum = self.bits().iter().fold(u32::MAX, |sum, byte| (0..8).fold(sum ^ u32::from(*byte), |sum, _| shift(sum)));
        format!("{:08x}", !sum)
    }
}

impl fmt::Display for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CU1-")?;
        self.0.iter().try_for_each(|word| write!(f, "{word:016x}"))?;
        write!(f, "-{}", self.checksum())
    }
}

/// Omits the key.
impl fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnlockKey")
    }
}

impl FromStr for UnlockKey {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let invalid = InvalidToken::unlock;
        let text = text.trim();
        let rest = text.strip_prefix(DOCKER_PREFIX).unwrap_or(text);
        let (secret, checksum) = match rest.strip_prefix("CU1-") {
            Some(rest) => rest.split_once('-').ok_or(invalid("it is incomplete"))?,
            None if rest.len() == 72 && rest.is_ascii() => rest.split_at(64),
            None if rest != text => return Err(invalid("it is incomplete, or belongs to a Docker swarm")),
            None => return Err(invalid("it does not start with CU1-")),
        };
        let key = Self::new(parse_digest(secret).ok_or(invalid("its second part is not 64 hexadecimal digits"))?);
        if key.checksum().eq_ignore_ascii_case(checksum) {
            Ok(key)
        } else {
            Err(invalid("its checksum does not match, so it was probably mistyped"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn printing_then_parsing_is_the_identity(bits: [u8; 32]) {
            let key = UnlockKey::new(bits);
            prop_assert_eq!(key.bits(), bits);
            let docker = key.docker_form();
            prop_assert!(docker.starts_with("SWMKEY-1-") && docker.split('-').count() == 3);
            for text in [key.to_string(), format!("SWMKEY-1-{key}"), docker.replace("SWMKEY-1-", ""), docker] {
                prop_assert_eq!(text.parse(), Ok(key));
            }
        }

        #[test]
        fn any_single_mistyped_character_is_detected(bits: [u8; 32], place in 4_usize..77, letter in "[0-9a-f]") {
            let text = UnlockKey::new(bits).to_string();
            let mut wrong = text.clone();
            wrong.replace_range(place..=place, &letter);
            prop_assert!(wrong == text || wrong.parse::<UnlockKey>().is_err());
        }

        #[test]
        fn parsing_never_panics(text: String) {
            let _ = text.parse::<UnlockKey>();
            let _ = format!("CU1-{text}").parse::<UnlockKey>();
        }
    }

    #[test]
    fn a_debug_print_hides_the_key() {
        assert_eq!(format!("{:?}", UnlockKey::new([7; 32])), "UnlockKey");
    }
}
