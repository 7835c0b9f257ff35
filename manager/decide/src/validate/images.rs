//! Validates cluster images and registry credentials: names must be valid references, and manifests
//! must be small enough for the log.

use cluster_types::{ImageRef, Manifest, RegistryCredentials, limits};

use super::Problems;
use super::syntax::Quoted;

/// The maximum length of a password, which may be a signed token.
const MAX_PASSWORD_BYTES: usize = 16 << 10;
/// The maximum length of a credential helper's name.
const MAX_HELPER_NAME_BYTES: usize = 64;

/// Validates a full `repository:tag` or `repository@digest`.
pub(super) fn name(problems: &mut Problems, name: &str) {
    // Prefix a registry host, so that the whole name is parsed as a repository.
    let parsed = format!("localhost:1/{name}").parse::<ImageRef>();
    if let Err(error) = parsed {
        problems.add("name", format!("{} is not a valid image name: {}", Quoted(name), error.reason));
    }
}

/// Validates registry credentials. `registry` is the host as it appears in image references.
pub(super) fn login(problems: &mut Problems, registry: &str, login: &RegistryCredentials) {
    let is_host =
        format!("{registry}/image").parse::<ImageRef>().is_ok_and(|image| image.registry == registry && !image.is_cluster_registry());
    if !is_host {
        problems.add(
            "registry",
            format!("{} is not an external registry: specify its host, such as ghcr.io or registry.example:5000", Quoted(registry)),
        );
    }
    if let Some(helper) = &login.helper {
        return credential_helper(problems, helper, login);
    }
    // The user name must not contain a colon, because HTTP Basic authentication treats a colon as
    // the start of the password.
    if login.user.is_empty() || login.user.contains(':') || login.user.len() > limits::MAX_CHANGE_MESSAGE_BYTES {
        problems.add("user", format!("{} is not a valid user name", Quoted(&login.user)));
    }
    if login.password.bytes().is_empty() || login.password.bytes().len() > MAX_PASSWORD_BYTES {
        problems.add("password", format!("must be 1 to {MAX_PASSWORD_BYTES} bytes long"));
    }
}

/// Validates a credential helper. Its name becomes part of an executable's name, so it must not be
/// a path.
fn credential_helper(problems: &mut Problems, helper: &str, login: &RegistryCredentials) {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if helper.len() > MAX_HELPER_NAME_BYTES || !helper.bytes().all(is_allowed) {
        let rule =
            format!("specify the NAME in docker-credential-NAME, using up to {MAX_HELPER_NAME_BYTES} letters, digits, `-`, `_` and `.`");
        problems.add("helper", format!("{} is not the name of a credential helper: {rule}", Quoted(helper)));
    }
    if !login.user.is_empty() || !login.password.bytes().is_empty() {
        problems.add("helper", "cannot be combined with a user or a password".to_owned());
    }
}

pub(super) fn manifest(problems: &mut Problems, full: &str, manifest: &Manifest) {
    // Check only the repository, because a manifest's digest need not be valid in an image
    // reference.
    name(problems, full.split('@').next().unwrap_or_default());
    let most = limits::MAX_MANIFEST_BLOBS;
    if manifest.blobs.len() > most {
        problems.add("blobs", format!("the manifest references {} blobs: the limit is {most}", manifest.blobs.len()));
    }
    let long = [Some(&manifest.media_type), manifest.subject.as_ref(), manifest.artifact_type.as_ref()];
    if long.into_iter().flatten().any(|text| text.len() > limits::MAX_CHANGE_MESSAGE_BYTES) {
        problems
            .add("manifest", format!("has a media type, artifact type or subject longer than {} bytes", limits::MAX_CHANGE_MESSAGE_BYTES));
    }
}
