//! Parses the API version prefix of a request path.

use std::fmt;

use super::ApiError;

/// An API version, represented by the minor number after `1.`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(pub(crate) u32);

impl Version {
    /// The advertised version, which also applies to paths without a version.
    pub(crate) const CURRENT: Self = Self(50);
    /// The oldest API version whose differences from newer versions are implemented.
    pub(crate) const OLDEST: Self = Self(40);
    /// The oldest accepted version. Versions between this and [`Self::OLDEST`] are treated like
    /// `OLDEST`. That works because clients with a hard-coded old version, such as Traefik 2, only
    /// use parts of the API that have not changed since.
    const MIN_ACCEPTED: Self = Self(24);
    /// The newest version that a client may send without negotiating. Such clients get both the
    /// newer fields and the older ones that they replace.
    const MAX_ACCEPTED: Self = Self(56);

    /// Splits a path into its version and the remainder.
    pub(crate) fn split(path: &str) -> Result<(Self, &str), ApiError> {
        let is_number = |text: &&str| text.contains('.') && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let Some(text) = path.strip_prefix("/v").and_then(|rest| rest.split('/').next()).filter(is_number) else {
            return Ok((Self::CURRENT, path));
        };
        let newer =
            || ApiError::bad_request(format!("client version {text} is too new. Maximum supported API version is {}", Self::CURRENT));
        let version = Self(text.strip_prefix("1.").and_then(|minor| minor.parse().ok()).ok_or_else(newer)?);
        if version < Self::MIN_ACCEPTED {
            let advice = "please upgrade your client to a newer version";
            return Err(ApiError::bad_request(format!(
                "client version {text} is too old. Minimum supported API version is {}, {advice}",
                Self::OLDEST
            )));
        }
        if version > Self::MAX_ACCEPTED { Err(newer()) } else { Ok((version, &path[text.len() + 2..])) }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1.{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_may_begin_with_a_version() {
        assert_eq!(Version::split("/v1.41/info"), Ok((Version(41), "/info")));
        assert_eq!(Version::split("/version"), Ok((Version::CURRENT, "/version")));
        assert_eq!(Version::split("/volumes/1.2"), Ok((Version::CURRENT, "/volumes/1.2")));
        for path in ["/v1.12/info", "/v1.99/info", "/v2.0/info", "/v1./info"] {
            assert_eq!(Version::split(path).unwrap_err().status, 400, "{path}");
        }
    }
}
