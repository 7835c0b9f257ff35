//! Access tokens, which let users and programs manage the cluster from outside it.
//!
//! The format is `CA1-<access>-<digest>-<secret>`. As in a [`crate::JoinToken`], the digest
//! identifies the cluster's root certificate, so the client can verify the cluster before it sends
//! the secret. Managers store only the SHA-256 hash of the secret, so no listing or log can leak
//! it. A backup contains the CA key, so anyone who has a backup needs no token.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::token::{InvalidToken, parse_digest, parse_secret};

/// The permissions of an access token. Each level includes the levels before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessLevel {
    /// Can read everything except secrets, and cannot change anything.
    Read,
    /// Can change services and networks and run commands in their containers, unless those
    /// containers have access to their hosts.
    Deploy,
    /// Has full access, like a local user on a manager.
    Operator,
}

impl AccessLevel {
    /// All levels, from least to most privileged.
    pub const ALL: [Self; 3] = [Self::Read, Self::Deploy, Self::Operator];

    /// Returns the name shown to users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Deploy => "deploy",
            Self::Operator => "operator",
        }
    }
}

impl fmt::Display for AccessLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for AccessLevel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL
            .into_iter()
            .find(|access| access.as_str() == text)
            .ok_or_else(|| format!("invalid role `{text}`: use operator, deploy or read"))
    }
}

/// The record of an access token that the managers store.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenRecord {
    /// The token's permissions.
    pub access: AccessLevel,
    /// The SHA-256 hash of the token's secret.
    pub digest: [u8; 32],
    /// The expiry time, or `None` if the token never expires.
    pub expires: Option<Timestamp>,
    /// The part of the cluster to which the token is limited, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<TokenLimits>,
}

/// The stacks and host names to which a token is limited.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenLimits {
    /// The patterns of the stacks; see [`crate::stack::matches_pattern`].
    pub stacks: Vec<String>,
    /// The host names that the token may route. `*.example.com` stands for all names below that domain.
    /// If there are none, it may route any name that no other stack has.
    pub domains: Vec<String>,
    /// The cluster's repositories that the token may read and run, although they belong to other stacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<String>,
    /// Whether the token may use its stacks only as previews.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub previews_only: bool,
}

/// Omits the digest, which is long and not useful in logs.
impl fmt::Debug for TokenRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Permit({}, {:?})", self.access, self.expires)
    }
}

/// An access token as the client holds it. It identifies a cluster and grants access to it.
#[derive(Clone, PartialEq, Eq)]
pub struct AccessToken {
    /// The access level, for information only. Managers enforce the level in their [`TokenRecord`].
    pub access: AccessLevel,
    /// SHA-256 of the cluster's root certificate in DER form.
    pub ca_digest: [u8; 32],
    /// The 128-bit secret, known only to the token's holder.
    pub secret: u128,
}

impl fmt::Display for AccessToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CA1-{}-", self.access)?;
        for byte in self.ca_digest {
            write!(f, "{byte:02x}")?;
        }
        write!(f, "-{:032x}", self.secret)
    }
}

/// Omits the secret, because a token may end up in a log line.
impl fmt::Debug for AccessToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AccessToken({})", self.access)
    }
}

impl FromStr for AccessToken {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let invalid = InvalidToken::access;
        let parts: Vec<&str> = text.trim().split('-').collect();
        let ["CA1", access, digest, secret] = parts[..] else {
            return Err(invalid("expected the format CA1-ROLE-DIGEST-SECRET; the token may be truncated"));
        };
        Ok(Self {
            access: access.parse().map_err(|_| invalid("its role must be operator, deploy or read"))?,
            ca_digest: parse_digest(digest).ok_or(invalid("its third part is not 64 hexadecimal digits"))?,
            secret: parse_secret(secret).ok_or(invalid("its last part is not 32 hexadecimal digits"))?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn printing_then_parsing_is_the_identity(access in prop::sample::select(AccessLevel::ALL.to_vec()), ca_digest: [u8; 32], secret: u128) {
            let token = AccessToken { access, ca_digest, secret };
            prop_assert_eq!(token.to_string().parse(), Ok(token));
        }

        #[test]
        fn parsing_never_panics(text: String) {
            let _ = text.parse::<AccessToken>();
            let _ = format!("CA1-read-{text}").parse::<AccessToken>();
        }
    }

    #[test]
    fn a_join_token_is_not_an_access_token() {
        let join = crate::JoinToken { role: crate::Role::Worker, ca_digest: [1; 32], secret: 77 };
        assert!(join.to_string().parse::<AccessToken>().is_err());
        let access = AccessToken { access: AccessLevel::Read, ca_digest: [1; 32], secret: 77 };
        assert!(access.to_string().parse::<crate::JoinToken>().is_err());
        assert_eq!(format!("{access:?}"), "AccessToken(read)");
    }
}
