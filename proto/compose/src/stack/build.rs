//! Converts the `build` section of a service. `Build` is destructured exhaustively, so that a new
//! field causes a compile error until it is handled here.

use std::collections::BTreeMap;

use super::{Converter, StackBuild};
use crate::model::{Build, Service};

/// The unsupported keys and whether each is set. They are errors, because ignoring one would
/// produce a different image.
type UnsupportedKeys = [(&'static str, bool); 8];

impl Converter<'_> {
    pub(super) fn build(&mut self, path: &str, service: &Service) -> Option<StackBuild> {
        let build = service.build.as_ref()?;
        for (key, why) in ignored_keys(build) {
            self.note(&format!("{path}.build.{key}"), format!("build.{key} is ignored: {why}"));
        }
        for (key, _) in unsupported_keys(build).into_iter().filter(|(_, is_set)| *is_set) {
            self.error(
                &format!("{path}.build.{key}"),
                format!("build.{key} is not supported yet"),
                "remove it if the image can be built without it",
            );
        }
        if build.context.contains("://") || build.context.starts_with("git@") {
            let help = "clone the repository and use the local directory";
            self.error(&format!("{path}.build.context"), format!("the build context {} is not a local directory", build.context), help);
        }
        Some(StackBuild { build: build.clone(), secrets: self.build_secrets(path, build) })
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
    let all = [
        ("cache_from", !build.cache_from.is_empty(), "builds use only the host's local cache"),
        ("cache_to", !build.cache_to.is_empty(), "builds use only the host's local cache"),
        ("provenance", !build.provenance.is_empty(), "attestations are not supported"),
        ("sbom", !build.sbom.is_empty(), "attestations are not supported"),
        ("isolation", !build.isolation.is_empty(), "it applies only to Windows"),
    ];
    all.into_iter().filter(|(_, is_set, _)| *is_set).map(|(key, _, why)| (key, why))
}

fn unsupported_keys(build: &Build) -> UnsupportedKeys {
    #[rustfmt::skip]
    let Build {
        entitlements, ssh, additional_contexts, extra_hosts, network, shm_size, ulimits, privileged,
        // These are supported, or reported as ignored above.
        context: _, dockerfile: _, dockerfile_inline: _, args: _, provenance: _, sbom: _, labels: _, cache_from: _, cache_to: _, no_cache: _,
        pull: _, isolation: _, target: _, secrets: _, tags: _, platforms: _, extensions: _,
    } = build;
    [
        ("entitlements", !entitlements.is_empty()),
        ("ssh", !ssh.is_empty()),
        ("additional_contexts", !additional_contexts.is_empty()),
        ("extra_hosts", !extra_hosts.is_empty()),
        ("network", !["", "default", "host"].contains(&network.as_str())),
        ("shm_size", shm_size.0 != 0),
        ("ulimits", !ulimits.is_empty()),
        ("privileged", *privileged),
    ]
}
