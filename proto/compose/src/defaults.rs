//! Adds a project's implicit values: resource names, the default network, dependencies implied by
//! other keys, and default file paths.

use std::collections::BTreeMap;

use crate::model::{Config, Dependency, HostEntry, Network, Project, Secret, Service, StringMap, Volume};
use crate::source_map::SourceMap;

/// Applies the defaults. The project's name must already be set.
pub(crate) fn apply_defaults(project: &mut Project, variables: &StringMap, places: &mut SourceMap) {
    for (name, service) in &mut project.services {
        for (key, other, restart) in implied_dependencies(service) {
            let dependency = || Dependency { condition: "service_started".to_owned(), restart, required: true, ..Dependency::default() };
            service.depends_on.entry(other.clone()).or_insert_with(|| {
                places.copy(&format!("services.{name}.{key}"), &format!("services.{name}.depends_on.{other}"));
                dependency()
            });
        }
        apply_service_defaults(service, variables);
    }
    if project.services.values().any(|service| service.networks.contains_key("default")) {
        project.networks.entry("default".to_owned()).or_default();
    }
    let prefix = project.name.clone();
    name_all(&mut project.networks, &prefix);
    name_all(&mut project.volumes, &prefix);
    name_all(&mut project.secrets, &prefix);
    name_all(&mut project.configs, &prefix);
}

fn apply_service_defaults(service: &mut Service, variables: &StringMap) {
    if service.networks.is_empty() && service.network_mode.is_empty() && service.provider.is_none() {
        service.networks.insert("default".to_owned(), None);
    }
    if service.pull_policy == "if_not_present" {
        "missing".clone_into(&mut service.pull_policy);
    }
    for secret in service.secrets.iter_mut().filter(|secret| secret.target.is_empty()) {
        secret.target = format!("/run/secrets/{}", secret.source);
    }
    let devices = service.deploy.iter_mut().flat_map(|deploy| &mut deploy.resources.reservations).flat_map(|kept| &mut kept.devices);
    for device in devices.chain(&mut service.gpus).filter(|device| device.count == 0 && device.device_ids.is_empty()) {
        device.count = -1;
    }
    service.extra_hosts.sort_by_cached_key(host_text);
    if let Some(build) = &mut service.build {
        if build.dockerfile.is_empty() && build.dockerfile_inline.is_empty() {
            "Dockerfile".clone_into(&mut build.dockerfile);
        }
        build.args.iter_mut().filter(|(_, value)| value.is_none()).for_each(|(name, value)| *value = variables.get(name).cloned());
        build.args.retain(|_, value| value.is_some());
        build.extra_hosts.sort_by_cached_key(host_text);
    }
}

/// Returns the text by which Compose sorts `extra_hosts`.
fn host_text(host: &HostEntry) -> String {
    format!("{}={}", host.name, host.address)
}

/// Returns the dependencies implied by other keys: the key, the service depended on, and the
/// dependency's `restart` flag.
fn implied_dependencies(service: &Service) -> Vec<(&'static str, String, bool)> {
    let first = |text: &String| text.split(':').next().unwrap_or_default().to_owned();
    let links = service.links.iter().map(|link| ("links", first(link), true));
    let spaces = [
        ("network_mode", Some(&service.network_mode)),
        ("ipc", Some(&service.ipc)),
        ("pid", service.pid.as_ref()),
        ("uts", Some(&service.uts)),
        ("cgroup", Some(&service.cgroup)),
    ];
    let shared = spaces.into_iter().filter_map(|(key, space)| Some((key, space?.strip_prefix("service:")?.to_owned(), true)));
    let volumes =
        service.volumes_from.iter().filter(|from| !from.starts_with("container:")).map(|from| ("volumes_from", first(from), false));
    links.chain(shared).chain(volumes).collect()
}

/// A network, volume, secret or config. Besides its key in the project, it has an actual name,
/// which defaults to `PROJECT_KEY` unless the resource is external.
trait Named {
    fn name(&mut self) -> &mut String;
    fn external(&self) -> bool;
}

macro_rules! named {
    ($($kind:ty),*) => {$(
        impl Named for $kind {
            fn name(&mut self) -> &mut String {
                &mut self.name
            }

            fn external(&self) -> bool {
                self.external
            }
        }
    )*};
}
named!(Network, Volume, Secret, Config);

fn name_all<T: Named>(all: &mut BTreeMap<String, T>, project: &str) {
    for (key, one) in all {
        let usual = if one.external() { key.clone() } else { format!("{project}_{key}") };
        let name = one.name();
        if name.is_empty() {
            *name = usual;
        }
    }
}
