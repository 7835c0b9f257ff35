//! Join tokens, which have the format `CJ1-w-<digest>-<secret>`.
//!
//! The digest is the SHA-256 hash of the cluster's root certificate (DER), so a joining node can
//! verify the cluster before it sends the secret. The role letter is `w` for a worker and `m` for a
//! manager. The secret is 128 random bits. Swarm's `SWMTKN` tokens have the same parts.
//!
//! The Docker API shows a token as `SWMTKN-1-w<digest>-<secret>`, because scripts extract tokens by
//! that pattern. Both forms are accepted, with or without Docker's prefix.

use std::fmt;
use std::str::FromStr;

use crate::Role;

const DOCKER_PREFIX: &str = "SWMTKN-1-";

/// A token that identifies a cluster and authorizes a node to join it.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The role that the token grants.
    pub role: Role,
    /// SHA-256 of the root certificate in DER form.
    pub ca_digest: [u8; 32],
    /// The 128-bit secret, known only to the managers and the token's holder.
    pub secret: u128,
}

/// An error from parsing a token or an unlock key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this is not {kind}: {reason}; run `{origin}` on a manager to get one")]
pub struct InvalidToken {
    kind: &'static str,
    reason: &'static str,
    origin: &'static str,
}

impl InvalidToken {
    fn join(reason: &'static str) -> Self {
        Self { kind: "a join token", reason, origin: "cluster join-token worker" }
    }

    pub(crate) fn access(reason: &'static str) -> Self {
        Self { kind: "an access token", reason, origin: "cluster token create" }
    }

    pub(crate) fn unlock(reason: &'static str) -> Self {
        Self { kind: "an unlock key", reason, origin: "cluster unlock-key" }
    }
}

impl JoinToken {
    /// Returns the token in the form of Docker's tokens.
    #[must_use]
    pub fn docker_form(&self) -> String {
        format!("{DOCKER_PREFIX}{}", self.to_string().trim_start_matches("CJ1-").replacen('-', "", 1))
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = match self.role {
            Role::Worker => 'w',
            Role::Manager => 'm',
        };
        write!(f, "CJ1-{role}-")?;
        for byte in self.ca_digest {
            write!(f, "{byte:02x}")?;
        }
        write!(f, "-{:032x}", self.secret)
    }
}

/// Omits the secret, because a token may end up in a log line.
impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({:?})", self.role)
    }
}

impl FromStr for JoinToken {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let invalid = InvalidToken::join;
        let text = text.trim();
        let rest = text.strip_prefix(DOCKER_PREFIX).unwrap_or(text);
        let (role, digest, secret) = match rest.split('-').collect::<Vec<_>>()[..] {
            ["CJ1", role, digest, secret] => (role, digest, secret),
            ["CJ1", ..] => return Err(invalid("it must have four parts separated by -; it may be truncated")),
            [first, secret] if first.len() == 65 && first.is_ascii() => (&first[..1], &first[1..], secret),
            _ if rest != text => return Err(invalid("it is truncated, or belongs to a Docker swarm")),
            _ => return Err(invalid("it does not start with CJ1-")),
        };
        let role = match role {
            "w" => Role::Worker,
            "m" => Role::Manager,
            _ => return Err(invalid("its role must be w or m")),
        };
        let ca_digest = parse_digest(digest).ok_or(invalid("its third part is not 64 hexadecimal digits"))?;
        let secret = parse_secret(secret).ok_or(invalid("its last part is not 32 hexadecimal digits"))?;
        Ok(Self { role, ca_digest, secret })
    }
}

/// Parses exactly 32 hexadecimal digits.
pub(crate) fn parse_secret(text: &str) -> Option<u128> {
    let whole = text.len() == 32 && text.bytes().all(|b| b.is_ascii_hexdigit());
    u128::from_str_radix(text, 16).ok().filter(|_| whole)
}

/// Parses exactly 64 hexadecimal digits.
pub(crate) fn parse_digest(text: &str) -> Option<[u8; 32]> {
    if text.len() != 64 || !text.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }
    let mut digest = [0; 32];
    for (index, byte) in digest.iter_mut().enumerate() {
        *byte = u8::from_str_radix(&text[2 * index..2 * index + 2], 16).ok()?;
    }
    Some(digest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn printing_then_parsing_is_the_identity(manager: bool, ca_digest: [u8; 32], secret: u128) {
            let role = if manager { Role::Manager } else { Role::Worker };
            let token = JoinToken { role, ca_digest, secret };
            let docker = token.docker_form();
            prop_assert!(docker.starts_with("SWMTKN-1-") && docker.split('-').count() == 4);
            for text in [token.to_string(), format!("SWMTKN-1-{token}"), docker.replace("SWMTKN-1-", ""), docker] {
                prop_assert_eq!(text.parse(), Ok(token.clone()));
            }
        }

        #[test]
        fn parsing_never_panics(text: String) {
            let _ = text.parse::<JoinToken>();
            let _ = format!("CJ1-w-{text}").parse::<JoinToken>();
        }
    }

    #[test]
    fn a_debug_print_hides_the_secret() {
        let token = JoinToken { role: Role::Worker, ca_digest: [1; 32], secret: 77 };
        assert_eq!(format!("{token:?}"), "JoinToken(Worker)");
    }
}
