//! Finds the volumes that service images declare with `VOLUME`. For services in a stack, the data
//! in these volumes is preserved. For other services, the user is warned that the data is lost when
//! a container is replaced.

use std::collections::{BTreeMap, BTreeSet};

use cluster_decide::stack::{StackSpec, ephemeral_paths};
use cluster_types::{ImageRef, Service, ServiceSpec};
use futures::future::join_all;

use crate::core::Core;

/// Inspects each image of a stack once, except those in `unbuilt`. Returns a warning for each image
/// that cannot be inspected.
pub(super) async fn inspect(core: &Core, desired: &mut StackSpec, unbuilt: &BTreeSet<String>) -> Vec<String> {
    let images: BTreeSet<String> = desired.services.iter().map(|service| service.spec.task.container.image.clone()).collect();
    let inspected = images.difference(unbuilt).map(async |image| (image.clone(), declared_volumes(core, image).await));
    let inspected: BTreeMap<String, Result<Vec<String>, String>> = join_all(inspected).await.into_iter().collect();
    for service in &mut desired.services {
        service.image_volumes = inspected.get(&service.spec.task.container.image).and_then(|paths| paths.clone().ok());
    }
    let warning = |(image, paths): (String, Result<_, String>)| {
        Some(format!(
            "failed to inspect image {image} ({}): if the image declares a new VOLUME, \
             the data in that volume is lost whenever a container is replaced",
            paths.err()?
        ))
    };
    inspected.into_iter().filter_map(warning).collect()
}

/// Returns a warning if a service that is created or updated outside a stack gets an anonymous
/// volume, which is deleted with each container.
pub(super) async fn warning(core: &Core, spec: &ServiceSpec, old: Option<&Service>) -> Option<String> {
    let container = &spec.task.container;
    let old = old.map(|old| &old.spec.task.container);
    if old.is_some_and(|old| old.image == container.image && old.mounts == container.mounts) {
        return None;
    }
    let paths = ephemeral_paths(container, &declared_volumes(core, &container.image).await.unwrap_or_default());
    let (name, first) = (&spec.name, paths.first()?);
    Some(format!(
        "{name} has an anonymous volume at {}: its data is lost whenever a container is replaced. To \
         keep it, use --mount 'source={name}-data-{{{{.Task.Slot}}}},target={first}'",
        paths.join(", ")
    ))
}

async fn declared_volumes(core: &Core, image: &str) -> Result<Vec<String>, String> {
    match (&core.tags, image.parse::<ImageRef>()) {
        (Some(tags), Ok(image)) => tags.volumes(&image).await,
        _ => Ok(Vec::new()),
    }
}
