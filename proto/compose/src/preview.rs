//! Separates a preview from the project that it is a copy of.

use cluster_types::release::Preview;

use crate::model::{Ipam, Project};

/// Drops the names, drivers and addresses through which the project's volumes, networks, secrets and configs
/// would be those of another stack. An external secret or config is taken from those for the previews of `original`.
pub(crate) fn isolate(project: &mut Project, original: &str) {
    let shared =
        |key: &str, is_external: bool| if is_external { format!("{}_{key}", Preview::variables_of(original)) } else { String::new() };
    for volume in project.volumes.values_mut() {
        (volume.name, volume.external, volume.driver, volume.driver_opts) = Default::default();
    }
    for network in project.networks.values_mut() {
        (network.name, network.external, network.ipam) = (String::new(), false, Ipam::default());
    }
    project.secrets.iter_mut().for_each(|(key, secret)| secret.name = shared(key, secret.external));
    project.configs.iter_mut().for_each(|(key, config)| config.name = shared(key, config.external));
    for service in project.services.values_mut() {
        service.networks.values_mut().flatten().for_each(|attachment| attachment.ipv4_address.clear());
    }
}
