//! Finds the access to the host that a service gains through volumes that already exist.

use cluster_state::View;
use cluster_types::reach::volume_reach;
use cluster_types::{Content, NamedKind, ServiceSpec, VolumeMount, VolumeOptions};

use crate::template;

/// Describes the host access that a service would get through existing volumes, regardless of the
/// options in its spec.
#[must_use]
pub fn reach_by_volume(view: &View, spec: &ServiceSpec) -> Option<String> {
    let known = |mount: &VolumeMount| {
        let volumes = view.named_of(NamedKind::Volume, "").filter(|named| template::may_be(&mount.name, &named.name));
        volumes.filter_map(|named| Some((&named.name, options(&named.content)?))).find_map(|(name, options)| volume_reach(name, options))
    };
    spec.task.container.volumes().find_map(known)
}

fn options(content: &Content) -> Option<&VolumeOptions> {
    content.volume().map(|volume| &volume.options)
}
