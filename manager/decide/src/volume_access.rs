//! Finds the access to the host that a service gains through volumes that already exist.

use cluster_state::View;
use cluster_types::privileges::volume_host_access;
use cluster_types::{NamedContent, NamedKind, ServiceSpec, VolumeMount, VolumeOptions};

use crate::template;

/// Describes the host access that a service would get through existing volumes, regardless of the
/// options in its spec.
#[must_use]
pub fn existing_volume_host_access(view: &View, spec: &ServiceSpec) -> Option<String> {
    let known = |mount: &VolumeMount| {
        let volumes = view.named_of(NamedKind::Volume, "").filter(|named| template::may_expand_to(&mount.name, &named.name));
        volumes
            .filter_map(|named| Some((&named.name, options(&named.content)?)))
            .find_map(|(name, options)| volume_host_access(name, options))
    };
    spec.task.container.volumes().find_map(known)
}

fn options(content: &NamedContent) -> Option<&VolumeOptions> {
    content.volume().map(|volume| &volume.options)
}
