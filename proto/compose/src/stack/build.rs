//! Converts the `build` section of a service. `Build` is destructured exhaustively, so that a new
//! field causes a compile error until it is handled here.

use std::collections::BTreeMap;

use super::{Converter, StackBuild};
use crate::model::{Build, Service};

/// The source of an additional build context.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NamedContext<'a> {
    /// An image, by reference.
    Image(&'a str),
    /// The image that is built for the service with this key.
    Service(&'a str),
    /// A local directory or a Git repository.
    Files(&'a str),
}

impl<'a> NamedContext<'a> {
    /// Classifies a value of `additional_contexts`.
    #[must_use]
    pub fn of(location: &'a str) -> Self {
        let image = location.strip_prefix("docker-image://").map(Self::Image);
        image.or_else(|| location.strip_prefix("service:").map(Self::Service)).unwrap_or(Self::Files(location))
    }
}

/// Returns true if Docker takes a build context for a Git repository.
#[must_use]
pub fn is_git_url(location: &str) -> bool {
    let url = location.split('#').next().unwrap_or_default();
    let starts_with = |prefixes: &[&str]| prefixes.iter().any(|prefix| url.starts_with(prefix));
    starts_with(&["git://", "ssh://", "git@", "github.com/"]) || (starts_with(&["http://", "https://"]) && url.ends_with(".git"))
}

impl Converter<'_> {
    pub(super) fn build(&mut self, path: &str, service: &Service) -> Option<StackBuild> {
        let build = service.build.as_ref()?;
        for (key, why) in ignored_keys(build) {
            self.note(&format!("{path}.build.{key}"), format!("build.{key} is ignored: {why}"));
        }
        if !["", "default", "bridge", "host", "none"].contains(&build.network.as_str()) {
            let what = format!("a build cannot join the network {}", build.network);
            self.error(&format!("{path}.build.network"), what, "use default, host or none");
        }
        self.check_context_files(&format!("{path}.build.context"), &build.context);
        for (name, location) in &build.additional_contexts {
            let path = format!("{path}.build.additional_contexts.{name}");
            match NamedContext::of(location) {
                NamedContext::Files(location) => self.check_context_files(&path, location),
                NamedContext::Service(key) if self.loaded.project.services.get(key).is_none_or(|other| other.build.is_none()) => {
                    let what = format!("the context {name} needs the service {key}, which is not enabled or has no build section");
                    self.error(&path, what, "enable that service, or name an image with docker-image://");
                }
                NamedContext::Service(_) | NamedContext::Image(_) => {}
            }
        }
        Some(StackBuild { build: build.clone(), secrets: self.build_secrets(path, build) })
    }

    fn check_context_files(&mut self, path: &str, location: &str) {
        if location.contains("://") && !is_git_url(location) {
            let what = "the build context is neither a local directory nor a Git repository";
            self.error(path, what, "download it and use the local directory, or use a Git URL that ends in .git");
        }
    }

    /// Reads the build secrets, keyed by the ID that the Dockerfile uses.
    fn build_secrets(&mut self, path: &str, build: &Build) -> BTreeMap<String, Vec<u8>> {
        let mut secrets = BTreeMap::new();
        for (place, reference) in build.secrets.iter().enumerate() {
            let path = format!("{path}.build.secrets[{place}]");
            if reference.mode.is_some() || !reference.uid.is_empty() || !reference.gid.is_empty() {
                self.note(&path, "the uid, gid and mode of a build secret are ignored: set them with RUN --mount=type=secret");
            }
            let Some(secret) = self.loaded.project.secrets.get(&reference.source) else { continue };
            if secret.external || (secret.file.is_empty() && secret.content.is_none()) {
                let help = "define the secret with a local file or environment variable";
                self.error(
                    &path,
                    format!("the secret {} cannot be used in a build, because builds cannot read the cluster's secrets", reference.source),
                    help,
                );
                continue;
            }
            let name = if reference.target.is_empty() { &reference.source } else { &reference.target };
            if let Some(content) = self.content(&format!("secrets.{}", reference.source), &secret.file, secret.content.as_deref()) {
                secrets.insert(name.clone(), content);
            }
        }
        secrets
    }
}

fn ignored_keys(build: &Build) -> impl Iterator<Item = (&'static str, &'static str)> {
    #[rustfmt::skip]
    let Build {
        cache_from, cache_to, provenance, sbom, isolation, ssh, privileged, entitlements,
        // These are supported.
        context: _, dockerfile: _, dockerfile_inline: _, args: _, labels: _, no_cache: _, pull: _, target: _, secrets: _, tags: _,
        platforms: _, additional_contexts: _, extra_hosts: _, network: _, shm_size: _, ulimits: _, extensions: _,
    } = build;
    // The last three keys only permit instructions, and the builder rejects those instructions.
    let all = [
        ("cache_from", !cache_from.is_empty(), "builds use only the host's local cache"),
        ("cache_to", !cache_to.is_empty(), "builds use only the host's local cache"),
        ("provenance", !provenance.is_empty(), "attestations are not supported"),
        ("sbom", !sbom.is_empty(), "attestations are not supported"),
        ("isolation", !isolation.is_empty(), "it applies only to Windows"),
        ("ssh", !ssh.is_empty(), "the build fails if it uses RUN --mount=type=ssh"),
        ("privileged", *privileged, "the build fails if it uses RUN --security=insecure"),
        ("entitlements", entitlements.iter().any(|name| name != "network.host"), "the build fails if it uses RUN --security=insecure"),
    ];
    all.into_iter().filter(|(_, is_set, _)| *is_set).map(|(key, _, why)| (key, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_are_classified() {
        let expected = [NamedContext::Image("a:1"), NamedContext::Service("b"), NamedContext::Files("/c")];
        assert_eq!(["docker-image://a:1", "service:b", "/c"].map(NamedContext::of), expected);
        let urls = ["https://a.example/b.git#v1:c", "git@a.example:b", "https://a.example/b.tgz", "/srv/b.git"];
        assert_eq!(urls.map(is_git_url), [true, true, false, false]);
    }
}
