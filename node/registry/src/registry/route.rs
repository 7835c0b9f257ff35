//! Parses request paths. Repository names can contain slashes, so a path is matched from its end.

use cluster_oci::Digest;
use http::StatusCode;

use super::error::RegistryError;
use super::login::TOKEN_PATH;
use crate::cluster::ManifestRef;

/// The maximum length of a repository name.
const MAX_NAME_LEN: usize = 255;
/// The maximum length of a tag.
const MAX_TAG_LEN: usize = 128;

/// The endpoint that a path refers to.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// `/v2/`, which checks API support and credentials.
    Version,
    /// `/v2/_catalog`
    Catalog,
    /// The token endpoint.
    Token,
    /// A resource in the named repository.
    Repository(String, Resource),
}

/// A resource in a repository.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Resource {
    Blob(Digest),
    Uploads,
    Upload(String),
    Manifest(ManifestRef),
    Tags,
    Referrers(Digest),
}

impl Route {
    /// Parses a percent-decoded path.
    pub(super) fn parse(path: &str) -> Result<Self, RegistryError> {
        let unknown = || RegistryError::new(StatusCode::NOT_FOUND, "UNSUPPORTED", "unknown path: registry API paths start with /v2/");
        if path == TOKEN_PATH {
            return Ok(Self::Token);
        }
        let rest = path.strip_prefix("/v2").ok_or_else(unknown)?;
        match rest {
            "" | "/" => return Ok(Self::Version),
            "/_catalog" => return Ok(Self::Catalog),
            _ => {}
        }
        let parts: Vec<&str> = rest.strip_prefix('/').ok_or_else(unknown)?.split('/').collect();
        let (name, thing) = match &parts[..] {
            [name @ .., "blobs", "uploads"] | [name @ .., "blobs", "uploads", ""] => (name, Resource::Uploads),
            [name @ .., "blobs", "uploads", upload] => (name, Resource::Upload((*upload).to_owned())),
            [name @ .., "blobs", digest] => (name, Resource::Blob(parse_digest(digest)?)),
            [name @ .., "manifests", wanted] => (name, Resource::Manifest(parse_reference(wanted)?)),
            [name @ .., "tags", "list"] => (name, Resource::Tags),
            [name @ .., "referrers", digest] => (name, Resource::Referrers(parse_digest(digest)?)),
            _ => return Err(unknown()),
        };
        Ok(Self::Repository(parse_name(&name.join("/"))?, thing))
    }
}

pub(super) fn parse_digest(text: &str) -> Result<Digest, RegistryError> {
    text.parse().map_err(|error| RegistryError::new(StatusCode::BAD_REQUEST, "DIGEST_INVALID", error))
}

/// Validates a repository name. Each path component consists of lowercase letters and digits,
/// separated by `.`, `_`, `__` or any number of `-`.
pub(super) fn parse_name(text: &str) -> Result<String, RegistryError> {
    let is_joint = |joint: &str| matches!(joint, "." | "_" | "__") || joint.bytes().all(|byte| byte == b'-');
    let is_part = |part: &str| {
        let is_word = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
        part.starts_with(is_word) && part.ends_with(is_word) && part.split(is_word).all(|joint| joint.is_empty() || is_joint(joint))
    };
    if text.len() <= MAX_NAME_LEN && text.split('/').all(is_part) {
        return Ok(text.to_owned());
    }
    let shown: String = text.chars().take(MAX_NAME_LEN).flat_map(char::escape_debug).collect();
    let why = format!(
        "invalid repository name `{shown}`: use up to {MAX_NAME_LEN} lowercase letters and digits, separated by `.`, `_`, `-` or `/`"
    );
    Err(RegistryError::new(StatusCode::BAD_REQUEST, "NAME_INVALID", why))
}

pub(super) fn parse_tag(text: &str) -> Result<String, RegistryError> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let fits = text.len() <= MAX_TAG_LEN && text.bytes().next().is_some_and(is_word);
    if fits && text.bytes().all(|byte| is_word(byte) || matches!(byte, b'.' | b'-')) {
        return Ok(text.to_owned());
    }
    let shown: String = text.chars().take(MAX_TAG_LEN).flat_map(char::escape_debug).collect();
    let why = format!("invalid tag `{shown}`: use up to {MAX_TAG_LEN} letters, digits, `_`, `.` and `-`, not starting with `.` or `-`");
    Err(RegistryError::new(StatusCode::BAD_REQUEST, "TAG_INVALID", why))
}

fn parse_reference(text: &str) -> Result<ManifestRef, RegistryError> {
    if text.contains(':') { parse_digest(text).map(ManifestRef::Digest) } else { parse_tag(text).map(ManifestRef::Tag) }
}
