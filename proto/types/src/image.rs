//! Image references such as `nginx`, `shop/web:1.9` and `localhost:5000/web@sha256:…`, normalized
//! as in Docker.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The registry of a reference that does not name one.
pub const DEFAULT_REGISTRY: &str = "docker.io";

/// A parsed image reference. It is displayed in its fully qualified form.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ImageRef {
    /// Registry host, with its port when given.
    pub registry: String,
    /// The repository path, in lower case. Official images have the prefix `library/`.
    pub repository: String,
    /// Tag; `latest` when neither tag nor digest was given.
    pub tag: Option<String>,
    /// `sha256:` and 64 hexadecimal digits.
    pub digest: Option<String>,
}

/// An error from parsing an image reference.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid image reference `{text}`: {reason}")]
pub struct InvalidImageRef {
    /// The input.
    pub text: String,
    /// The reason that the input is invalid.
    pub reason: &'static str,
}

impl ImageRef {
    /// Returns the short form, without `docker.io/library/` but with the tag or digest.
    #[must_use]
    pub fn familiar(&self) -> String {
        let full = self.to_string();
        let rest = full.strip_prefix("docker.io/").unwrap_or(&full);
        rest.strip_prefix("library/").unwrap_or(rest).to_owned()
    }
}

impl fmt::Display for ImageRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.registry, self.repository)?;
        if let Some(tag) = &self.tag {
            write!(f, ":{tag}")?;
        }
        if let Some(digest) = &self.digest {
            write!(f, "@{digest}")?;
        }
        Ok(())
    }
}

impl FromStr for ImageRef {
    type Err = InvalidImageRef;

    fn from_str(text: &str) -> Result<Self, InvalidImageRef> {
        let refuse = |reason| InvalidImageRef { text: text.chars().take(256).collect(), reason };
        let (name, digest) = match text.split_once('@') {
            Some((name, digest)) if is_digest(digest) => (name, Some(digest.to_owned())),
            Some(_) => return Err(refuse("the digest must be sha256: followed by 64 hexadecimal digits")),
            None => (text, None),
        };
        let (name, tag) = match name.rsplit_once(':') {
            Some((name, tag)) if !tag.contains('/') => (name, Some(tag.to_owned())),
            _ => (name, None),
        };
        if tag.as_deref().is_some_and(|tag| !is_tag(tag)) {
            return Err(refuse("the tag must be 1 to 128 letters, digits and . _ -, and must not start with . or -"));
        }
        let (registry, path) = match name.split_once('/') {
            Some(("index.docker.io", path)) => (DEFAULT_REGISTRY, path),
            Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => (host, path),
            _ => (DEFAULT_REGISTRY, name),
        };
        let path = if registry == DEFAULT_REGISTRY && !path.contains('/') { format!("library/{path}") } else { path.to_owned() };
        if !path.split('/').all(is_component) || path.len() > 255 {
            return Err(refuse("the repository must consist of lower-case letters and digits, separated by . _ or -"));
        }
        if !is_host(registry) {
            return Err(refuse("the registry must be a host name with an optional port"));
        }
        let tag = if tag.is_none() && digest.is_none() { Some("latest".to_owned()) } else { tag };
        Ok(Self { registry: registry.to_owned(), repository: path, tag, digest })
    }
}

/// Returns whether `text` is `sha256:` followed by 64 lower-case hexadecimal digits. The digits of
/// such a digest are safe to use as a file name.
#[must_use]
pub fn is_digest(text: &str) -> bool {
    text.strip_prefix("sha256:").is_some_and(|hex| hex.len() == 64 && hex.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')))
}

/// Removes the digest from a reference that has both a tag and a digest. A reference without a tag
/// is returned unchanged.
#[must_use]
pub fn without_pin(reference: &str) -> &str {
    let tagged = |name: &str| name.rsplit('/').next().is_some_and(|last| last.contains(':'));
    reference.split_once('@').map(|(name, _)| name).filter(|name| tagged(name)).unwrap_or(reference)
}

fn is_tag(tag: &str) -> bool {
    !tag.is_empty()
        && tag.len() <= 128
        && !tag.starts_with(['.', '-'])
        && tag.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
}

fn is_component(part: &str) -> bool {
    let edge = |b: Option<&u8>| b.is_some_and(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    let bytes = part.as_bytes();
    edge(bytes.first()) && edge(bytes.last()) && bytes.iter().all(|b| edge(Some(b)) || b"._-".contains(b)) && !part.contains("..")
}

fn is_host(host: &str) -> bool {
    let (name, port) = host.split_once(':').unwrap_or((host, "1"));
    let label = |label: &str| {
        let edge = |c: char| c.is_ascii_alphanumeric();
        label.starts_with(edge) && label.ends_with(edge) && label.chars().all(|c| edge(c) || c == '-')
    };
    name.split('.').all(label) && port.parse::<u16>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn references_are_normalized_as_in_docker() {
        for (given, full, familiar) in [
            ("nginx", "docker.io/library/nginx:latest", "nginx:latest"),
            ("docker.io/nginx", "docker.io/library/nginx:latest", "nginx:latest"),
            ("index.docker.io/nginx:1", "docker.io/library/nginx:1", "nginx:1"),
            ("shop/web:1.9", "docker.io/shop/web:1.9", "shop/web:1.9"),
            ("localhost:5000/web", "localhost:5000/web:latest", "localhost:5000/web:latest"),
            ("reg.example/a/b:2", "reg.example/a/b:2", "reg.example/a/b:2"),
        ] {
            let parsed: ImageRef = given.parse().unwrap();
            assert_eq!((parsed.to_string().as_str(), parsed.familiar().as_str()), (full, familiar));
        }
    }

    #[test]
    fn a_pinned_tag_is_shown_without_its_digest() {
        let digest = format!("sha256:{}", "0".repeat(64));
        for (reference, shown) in
            [("web:1", "web:1"), ("web", "web"), ("a.b:5000/web:1@D", "a.b:5000/web:1"), ("a.b:5000/web@D", "a.b:5000/web@D")]
        {
            let with = |text: &str| text.replace('D', &digest);
            assert_eq!(without_pin(&with(reference)), with(shown));
        }
    }

    #[test]
    fn hostile_references_are_refused() {
        let long = "a".repeat(300);
        for text in ["", "UPPER", "../etc", "a/../b", "a//b", "web:", "web@sha256:zz", "web:-x", "ho st/a", "a.b:99999/c", long.as_str()] {
            assert!(text.parse::<ImageRef>().is_err(), "{text} was accepted");
        }
    }

    proptest! {
        #[test]
        fn parsing_never_panics_and_printing_is_stable(text: String) {
            if let Ok(image) = text.parse::<ImageRef>() {
                prop_assert_eq!(image.to_string().parse::<ImageRef>(), Ok(image));
            }
        }
    }
}
