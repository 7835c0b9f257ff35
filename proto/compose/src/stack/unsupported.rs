//! Rejects the service settings that the cluster does not implement, if ignoring them would change
//! the service's behavior. The settings that are safe to ignore produce notes; see [`ignored`].

mod ignored;

use super::Converter;
use crate::model::Service;

/// The runtimes that run a container in the same way as the cluster's own runtime.
const STANDARD_RUNTIMES: [&str; 5] = ["runc", "crun", "youki", "io.containerd.runc.v1", "io.containerd.runc.v2"];

impl Converter<'_> {
    pub(super) fn report_unsupported(&mut self, path: &str, service: &Service) {
        for (key, what, help) in unsupported_keys(service) {
            self.error(&format!("{path}.{key}"), format!("{key}: {what} not supported yet"), help);
        }
    }

    /// Returns whether the files contain `key` in the map at `parent`. This also finds keys that the
    /// model omits or cannot tell from their default. A path that is absent, or that only a short
    /// syntax implies, has the location of its parent.
    pub(super) fn is_written(&self, parent: &str, key: &str) -> bool {
        self.loaded.location(&format!("{parent}.{key}")) != self.loaded.location(parent)
    }
}

/// Returns the unsupported keys that are set, each with its subject and a fix.
fn unsupported_keys(service: &Service) -> Vec<(&'static str, &'static str, &'static str)> {
    const GPU: &str = "use devices, or generic_resources under deploy.resources.reservations";
    const MODEL: &str = "run it as a service with an image";
    let reserves_devices = service.deploy.iter().flat_map(|deploy| &deploy.resources.reservations).any(|asked| !asked.devices.is_empty());
    let has_own_runtime = !service.runtime.is_empty() && !STANDARD_RUNTIMES.contains(&service.runtime.as_str());
    let all = [
        ("gpus", !service.gpus.is_empty(), "GPUs are", GPU),
        ("deploy.resources.reservations.devices", reserves_devices, "GPUs are", GPU),
        ("models", !service.models.is_empty(), "models are", MODEL),
        ("provider", service.provider.is_some(), "service providers are", MODEL),
        ("runtime", has_own_runtime, "alternative runtimes are", "remove it if the service works with a standard runtime"),
    ];
    all.into_iter().filter(|(_, is_set, ..)| *is_set).map(|(key, _, what, help)| (key, what, help)).collect()
}
