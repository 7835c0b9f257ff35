//! Parses request paths. Repository names can contain slashes, so a path is matched from its end.

use http::StatusCode;

use super::fault::Fault;
use super::login::TOKENS;
use crate::cluster::Wanted;
use crate::digest::Digest;

/// The maximum length of a repository name.
const NAME: usize = 255;
/// The maximum length of a tag.
const TAG: usize = 128;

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
    Of(String, Thing),
}

/// A resource in a repository.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Thing {
    Blob(Digest),
    Uploads,
    Upload(String),
    Manifest(Wanted),
    Tags,
    Referrers(Digest),
}

impl Route {
    /// Parses a percent-decoded path.
    pub(super) fn read(path: &str) -> Result<Self, Fault> {
        let unknown = || Fault::new(StatusCode::NOT_FOUND, "UNSUPPORTED", "unknown path: registry API paths start with /v2/");
        if path == TOKENS {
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
            [name @ .., "blobs", "uploads"] | [name @ .., "blobs", "uploads", ""] => (name, Thing::Uploads),
            [name @ .., "blobs", "uploads", upload] => (name, Thing::Upload((*upload).to_owned())),
            [name @ .., "blobs", digest] => (name, Thing::Blob(read_digest(digest)?)),
            [name @ .., "manifests", wanted] => (name, Thing::Manifest(read_wanted(wanted)?)),
            [name @ .., "tags", "list"] => (name, Thing::Tags),
            [name @ .., "referrers", digest] => (name, Thing::Referrers(read_digest(digest)?)),
            _ => return Err(unknown()),
        };
        Ok(Self::Of(read_name(&name.join("/"))?, thing))
    }
}

pub(super) fn read_digest(text: &str) -> Result<Digest, Fault> {
    text.parse().map_err(|error| Fault::new(StatusCode::BAD_REQUEST, "DIGEST_INVALID", error))
}

/// Validates a repository name. Each path component consists of lowercase letters and digits,
/// separated by `.`, `_`, `__` or any number of `-`.
pub(super) fn read_name(text: &str) -> Result<String, Fault> {
    let is_joint = |joint: &str| matches!(joint, "." | "_" | "__") || joint.bytes().all(|byte| byte == b'-');
    let is_part = |part: &str| {
        let is_word = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
        part.starts_with(is_word) && part.ends_with(is_word) && part.split(is_word).all(|joint| joint.is_empty() || is_joint(joint))
    };
    if text.len() <= NAME && text.split('/').all(is_part) {
        return Ok(text.to_owned());
    }
    let shown: String = text.chars().take(NAME).flat_map(char::escape_debug).collect();
    let why =
        format!("invalid repository name `{shown}`: use up to {NAME} lowercase letters and digits, separated by `.`, `_`, `-` or `/`");
    Err(Fault::new(StatusCode::BAD_REQUEST, "NAME_INVALID", why))
}

pub(super) fn read_tag(text: &str) -> Result<String, Fault> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let fits = text.len() <= TAG && text.bytes().next().is_some_and(is_word);
    if fits && text.bytes().all(|byte| is_word(byte) || matches!(byte, b'.' | b'-')) {
        return Ok(text.to_owned());
    }
    let shown: String = text.chars().take(TAG).flat_map(char::escape_debug).collect();
    let why = format!("invalid tag `{shown}`: use up to {TAG} letters, digits, `_`, `.` and `-`, not starting with `.` or `-`");
    Err(Fault::new(StatusCode::BAD_REQUEST, "TAG_INVALID", why))
}

fn read_wanted(text: &str) -> Result<Wanted, Fault> {
    if text.contains(':') { read_digest(text).map(Wanted::Digest) } else { read_tag(text).map(Wanted::Tag) }
}
