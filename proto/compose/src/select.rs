//! Selects the services of a project by profile and by name, and drops unused resources.

use std::collections::BTreeSet;

use crate::diagnostic::Diagnostic;
use crate::model::{Project, Service};
use crate::report::Report;
use crate::suggest;

/// Disables the services that have no active profile. The profiles of the services in `wanted` are
/// active.
pub(crate) fn select(project: &mut Project, mut profiles: Vec<String>, wanted: &[String], report: &mut Report) {
    for name in wanted {
        match project.services.get(name) {
            Some(service) => profiles.extend(service.profiles.iter().cloned()),
            None => {
                let help = suggest::did_you_mean(name, project.services.keys().map(String::as_str));
                report.error(Diagnostic::new(format!("there is no service \"{name}\"")).help(help));
            }
        }
    }
    let on = |service: &Service| {
        service.profiles.is_empty() || profiles.iter().any(|profile| profile == "*" || service.profiles.contains(profile))
    };
    let (services, disabled) = std::mem::take(&mut project.services).into_iter().partition(|(_, service)| on(service));
    (project.services, project.disabled) = (services, disabled);
}

/// Keeps only the services in `wanted` and their dependencies. Does nothing if `wanted` is empty.
pub(crate) fn restrict(project: &mut Project, wanted: &[String]) {
    let (mut kept, mut next) = (BTreeSet::new(), wanted.to_vec());
    while let Some(name) = next.pop() {
        let service = project.services.get(&name).filter(|_| !kept.contains(&name));
        next.extend(service.into_iter().flat_map(|service| service.depends_on.keys().cloned()));
        kept.insert(name);
    }
    if !wanted.is_empty() {
        project.services.retain(|name, _| kept.contains(name));
    }
}

/// Removes the resources that no service uses.
pub(crate) fn prune(project: &mut Project) {
    let used = UsedResources::of(project);
    project.networks.retain(|name, _| used.networks.contains(name));
    project.models.retain(|name, _| used.models.contains(name));
    project.volumes.retain(|name, _| used.volumes.contains(name));
    project.configs.retain(|name, _| used.configs.contains(name));
    project.secrets.retain(|name, _| used.secrets.contains(name));
}

/// Returns the kinds and keys of the resources that no service uses. Call it before services are
/// disabled, because their resources are used with other profiles.
pub(crate) fn unused(project: &Project) -> Vec<(&'static str, String)> {
    let used = UsedResources::of(project);
    let networks = project.networks.keys().filter(|key| !used.networks.contains(*key)).map(|key| ("network", key));
    let volumes = project.volumes.keys().filter(|key| !used.volumes.contains(*key)).map(|key| ("volume", key));
    let configs = project.configs.keys().filter(|key| !used.configs.contains(*key)).map(|key| ("config", key));
    let secrets = project.secrets.keys().filter(|key| !used.secrets.contains(*key)).map(|key| ("secret", key));
    networks.chain(volumes).chain(configs).chain(secrets).map(|(kind, key)| (kind, key.clone())).collect()
}

/// The keys of the resources that a project's enabled services use.
struct UsedResources {
    networks: BTreeSet<String>,
    models: BTreeSet<String>,
    volumes: BTreeSet<String>,
    configs: BTreeSet<String>,
    secrets: BTreeSet<String>,
}

impl UsedResources {
    fn of(project: &Project) -> Self {
        let used = |names: &dyn Fn(&Service) -> Vec<String>| -> BTreeSet<String> { project.services.values().flat_map(names).collect() };
        Self {
            networks: used(&|service| service.networks.keys().cloned().collect()),
            models: used(&|service| service.models.keys().cloned().collect()),
            volumes: used(&|service| {
                service.volumes.iter().filter(|mount| mount.kind == "volume").map(|mount| mount.source.clone()).collect()
            }),
            configs: used(&|service| service.configs.iter().map(|config| config.source.clone()).collect()),
            secrets: used(&|service| {
                let build = service.build.iter().flat_map(|build| &build.secrets);
                service.secrets.iter().chain(build).map(|secret| secret.source.clone()).collect()
            }),
        }
    }
}
