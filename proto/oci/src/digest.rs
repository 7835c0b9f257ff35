//! Content digests: `sha256:` or `sha512:` followed by hexadecimal digits. Every [`Digest`] is
//! either validated or computed, so it is safe to use as a file name.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest as _, Sha256, Sha512};

/// A digest algorithm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Algorithm {
    /// SHA-256, which almost all clients use.
    Sha256,
    /// SHA-512.
    Sha512,
}

/// A validated content digest.
///
/// Deserialization accepts only SHA-256, the algorithm of container images and of the image store's
/// files. Use [`str::parse`] to accept every [`Algorithm`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Digest {
    algorithm: Algorithm,
    /// The whole digest, including the name of the algorithm.
    text: Box<str>,
}

/// The error for a string that is not a valid digest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDigest {
    /// The text is not a digest of any supported algorithm.
    #[error("invalid digest `{0}`: expected `sha256:` with 64 or `sha512:` with 128 lowercase hexadecimal digits")]
    Malformed(String),
    /// The text is not a SHA-256 digest, in a context that allows only SHA-256.
    #[error("`{0}` is not a sha256 digest")]
    NotSha256(String),
}

/// A digest that is being computed.
#[derive(Clone)]
pub struct Hasher(State);

#[derive(Clone)]
enum State {
    Sha256(Sha256),
    Sha512(Sha512),
}

impl Algorithm {
    /// All supported algorithms.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the name that prefixes a digest.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "sha256",
            Self::Sha512 => "sha512",
        }
    }

    fn digits(self) -> usize {
        match self {
            Self::Sha256 => 64,
            Self::Sha512 => 128,
        }
    }

    /// Starts computing a digest.
    #[must_use]
    pub fn hasher(self) -> Hasher {
        match self {
            Self::Sha256 => Hasher(State::Sha256(Sha256::new())),
            Self::Sha512 => Hasher(State::Sha512(Sha512::new())),
        }
    }
}

impl Digest {
    /// Computes the digest of `bytes`.
    #[must_use]
    pub fn of(algorithm: Algorithm, bytes: &[u8]) -> Self {
        let mut hash = algorithm.hasher();
        hash.update(bytes);
        hash.finish()
    }

    /// Computes the SHA-256 digest of `bytes`.
    #[must_use]
    pub fn sha256(bytes: &[u8]) -> Self {
        Self::of(Algorithm::Sha256, bytes)
    }

    /// Finalizes a SHA-256 hash and returns its digest.
    #[must_use]
    pub fn from_sha256(hash: Sha256) -> Self {
        Self::from_output(Algorithm::Sha256, &hash.finalize())
    }

    /// Parses `sha256:` followed by exactly 64 lowercase hexadecimal digits.
    ///
    /// # Errors
    /// Fails for any other text, including a valid digest of another algorithm.
    pub fn parse_sha256(text: &str) -> Result<Self, InvalidDigest> {
        let digest = text.parse::<Self>().ok().filter(|digest| digest.algorithm == Algorithm::Sha256);
        digest.ok_or_else(|| InvalidDigest::NotSha256(sanitize(text, 100)))
    }

    /// Returns the digest's algorithm.
    #[must_use]
    pub fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    /// Returns the hexadecimal digits, which are safe to use as a file name.
    #[must_use]
    pub fn hex(&self) -> &str {
        &self.text[self.algorithm.name().len() + 1..]
    }

    /// Returns the digest including the name of its algorithm.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    fn from_output(algorithm: Algorithm, output: &[u8]) -> Self {
        let hex: String = output.iter().map(|byte| format!("{byte:02x}")).collect();
        Self { algorithm, text: format!("{}:{hex}", algorithm.name()).into() }
    }
}

impl Hasher {
    /// Adds `bytes` to the content.
    pub fn update(&mut self, bytes: &[u8]) {
        match &mut self.0 {
            State::Sha256(hash) => hash.update(bytes),
            State::Sha512(hash) => hash.update(bytes),
        }
    }

    /// Returns the digest of the content.
    #[must_use]
    pub fn finish(self) -> Digest {
        match self.0 {
            State::Sha256(hash) => Digest::from_sha256(hash),
            State::Sha512(hash) => Digest::from_output(Algorithm::Sha512, &hash.finalize()),
        }
    }
}

impl FromStr for Digest {
    type Err = InvalidDigest;

    fn from_str(text: &str) -> Result<Self, InvalidDigest> {
        let (name, hex) = text.split_once(':').unwrap_or_default();
        let known = Algorithm::ALL.into_iter().find(|algorithm| algorithm.name() == name);
        let fits = |algorithm: &Algorithm| hex.len() == algorithm.digits() && hex.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        match known.filter(fits) {
            Some(algorithm) => Ok(Self { algorithm, text: text.into() }),
            None => Err(InvalidDigest::Malformed(sanitize(text, 150))),
        }
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse_sha256(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

/// Truncates untrusted text to `length` characters and escapes its control characters.
fn sanitize(text: &str, length: usize) -> String {
    text.chars().take(length).flat_map(char::escape_debug).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_well_formed_lowercase_digests_are_accepted() {
        let good = Digest::of(Algorithm::Sha256, b"").to_string();
        assert_eq!(good, "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
        let long = Digest::of(Algorithm::Sha512, b"").to_string();
        assert!(long.starts_with("sha512:cf83e1357eefb8bd") && long.len() == 135, "{long}");
        for text in [&good, &long] {
            assert_eq!(text.parse::<Digest>().unwrap().to_string(), *text);
        }
        let swapped = good.replace("sha256", "sha512");
        let upper = good.replace('e', "E");
        let path = format!("sha256:{}", "../".repeat(21) + "x");
        for text in ["", ":", "sha256:", "sha256:baddigeststring", "md5:00", &swapped, &upper, &path, &format!("{good}0"), "sha256:\u{0}"] {
            assert!(text.parse::<Digest>().is_err(), "{text} was accepted");
        }
    }

    #[test]
    fn json_accepts_only_well_formed_sha256_digests() {
        let digest = Digest::sha256(b"");
        let good = digest.to_string();
        assert_eq!(format!("sha256:{}", digest.hex()), good);
        assert_eq!(serde_json::to_value(&digest).unwrap(), good);
        assert_eq!(serde_json::from_value::<Digest>(good.as_str().into()).unwrap(), digest);
        let (upper, long, sha512) = (good.to_uppercase(), format!("{good}0"), Digest::of(Algorithm::Sha512, b"").to_string());
        for text in ["", "sha256:", "sha256:../../../../etc/passwd", "sha512:00", &sha512, &upper, &long, &good[..70], "sha256:\u{0}"] {
            assert!(Digest::parse_sha256(text).is_err(), "{text} was accepted");
            assert!(serde_json::from_value::<Digest>(text.into()).is_err(), "{text} was read from JSON");
        }
    }
}
