//! How the image of a service is built: what of it means something here. All fields are named, so that a new one does not compile until somebody has
//! decided what becomes of it.

use std::collections::BTreeMap;

use super::{Maker, StackBuild};
use crate::model::{Build, Service};

/// Keys without which the image would be another one.
type Missing = [(&'static str, bool); 8];

impl Maker<'_> {
    pub(super) fn build(&mut self, path: &str, service: &Service) -> Option<StackBuild> {
        let build = service.build.as_ref()?;
        for (key, why) in without_meaning(build) {
            self.note(&format!("{path}.build.{key}"), format!("build.{key} has no effect here: {why}"));
        }
        for (key, _) in missing(build).into_iter().filter(|(_, is_set)| *is_set) {
            self.problem(
                &format!("{path}.build.{key}"),
                format!("build.{key} is not supported yet"),
                "leave it out, if the image builds without",
            );
        }
        if build.context.contains("://") || build.context.starts_with("git@") {
            let help = "clone it, and name the folder";
            self.problem(&format!("{path}.build.context"), format!("images are built from folders, and {} is none", build.context), help);
        }
        Some(StackBuild { build: build.clone(), secrets: self.build_secrets(path, build) })
    }

    /// By the names that commands ask for them.
    fn build_secrets(&mut self, path: &str, build: &Build) -> BTreeMap<String, Vec<u8>> {
        let mut secrets = BTreeMap::new();
        for (place, reference) in build.secrets.iter().enumerate() {
            let path = format!("{path}.build.secrets[{place}]");
            if reference.mode.is_some() || !reference.uid.is_empty() || !reference.gid.is_empty() {
                self.note(&path, "owner and mode of a secret have no effect in a build: RUN --mount=type=secret says them");
            }
            let Some(secret) = self.loaded.project.secrets.get(&reference.source) else { continue };
            if secret.external || (secret.file.is_empty() && secret.content.is_none()) {
                let help = "a build takes secrets from a file or a variable of this host";
                self.problem(&path, format!("the cluster gives the secret {} to no build", reference.source), help);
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

fn without_meaning(build: &Build) -> impl Iterator<Item = (&'static str, &'static str)> {
    let all = [
        ("cache_from", !build.cache_from.is_empty(), "steps that this host has done are found without"),
        ("cache_to", !build.cache_to.is_empty(), "steps that this host has done are found without"),
        ("provenance", !build.provenance.is_empty(), "images have no attestations"),
        ("sbom", !build.sbom.is_empty(), "images have no attestations"),
        ("isolation", !build.isolation.is_empty(), "that is for Windows"),
    ];
    all.into_iter().filter(|(_, is_set, _)| *is_set).map(|(key, _, why)| (key, why))
}

fn missing(build: &Build) -> Missing {
    #[rustfmt::skip]
    let Build {
        entitlements, ssh, additional_contexts, extra_hosts, network, shm_size, ulimits, privileged,
        // Honoured, or said above.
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
