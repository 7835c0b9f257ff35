//! Applies the volumes and ports that service images declare. For services in a stack, the data in
//! these volumes is preserved. For other services, the user is warned that the data is lost when a
//! container is replaced. The ports are the default for routes.

use std::collections::{BTreeMap, BTreeSet};

use cluster_decide::networking::routes::ports;
use cluster_decide::planning::stack::{StackSpec, ephemeral_paths};
use cluster_decide::storage::images;
use cluster_state::View;
use cluster_types::{ImageRef, REGISTRY_PORT, Service, ServiceSpec};
use futures::future::join_all;

use crate::core::Core;
use crate::tag_resolver::ImageDeclarations;

/// Inspects each image of a stack once, except those in `unbuilt`, and chooses the ports of routes.
/// Returns warnings, including one for each image that cannot be inspected.
pub(super) async fn inspect(core: &Core, desired: &mut StackSpec, unbuilt: &BTreeSet<String>) -> Vec<String> {
    let view = core.read().await.0;
    let images: BTreeSet<String> = desired.services.iter().map(|service| service.spec.task.container.image.clone()).collect();
    let inspected = images.difference(unbuilt).map(async |image| (image.clone(), declarations(core, &view, image).await));
    let inspected: BTreeMap<String, Result<ImageDeclarations, String>> = join_all(inspected).await.into_iter().collect();
    for service in &mut desired.services {
        let declared = inspected.get(&service.spec.task.container.image).and_then(|declared| declared.as_ref().ok());
        service.image_volumes = declared.map(|declared| declared.volumes.clone());
    }
    let exposed = inspected.iter().filter_map(|(image, declared)| Some((image.clone(), declared.as_ref().ok()?.ports.clone()))).collect();
    let notes = desired.choose_route_ports(&view, &exposed);
    let warning = |(image, declared): (String, Result<_, String>)| {
        Some(format!(
            "failed to inspect image {image} ({}): if the image declares a new VOLUME, \
             the data in that volume is lost whenever a container is replaced",
            declared.err()?
        ))
    };
    inspected.into_iter().filter_map(warning).chain(notes).collect()
}

/// Inspects the image of a service that is created or updated on its own, and chooses the ports that
/// its Traefik labels do not set. Returns warnings about anonymous volumes and about routes that
/// probably have the wrong port.
pub(super) async fn apply(core: &Core, spec: &mut ServiceSpec, old: Option<&Service>) -> Vec<String> {
    let (old, container) = (old.map(|old| &*old.spec), &spec.task.container);
    let has_new_volumes =
        old.is_none_or(|old| old.task.container.image != container.image || old.task.container.mounts != container.mounts);
    if !has_new_volumes
        && old.is_some_and(|old| old.routes == spec.routes && old.labels == spec.labels && old.task.container.labels == container.labels)
    {
        return Vec::new();
    }
    let is_needed = has_new_volumes || !spec.routes.is_empty();
    let declared = if is_needed { Box::pin(declarations(core, &core.read().await.0, &container.image)).await.ok() } else { None };
    let mut warnings = ports::choose_for_labels(spec, old, declared.as_ref().map(|declared| declared.ports.as_slice()));
    let declared = declared.unwrap_or_default();
    warnings.extend(ports::mismatches(spec, &declared.ports));
    // The anonymous volumes of a one-off container are meant to be temporary.
    let is_lasting = !spec.labels.contains_key(cluster_types::ONE_OFF_LABEL);
    warnings.extend(volume_warning(spec, &declared.volumes).filter(|_| has_new_volumes && is_lasting));
    warnings
}

fn volume_warning(spec: &ServiceSpec, declared: &[String]) -> Option<String> {
    let paths = ephemeral_paths(&spec.task.container, declared);
    let (name, first) = (&spec.name, paths.first()?);
    Some(format!(
        "{name} has an anonymous volume at {}: its data is lost whenever a container is replaced. To \
         keep it, use --mount 'source={name}-data-{{{{.Task.Slot}}}},target={first}'",
        paths.join(", ")
    ))
}

async fn declarations(core: &Core, view: &View, image: &str) -> Result<ImageDeclarations, String> {
    let (Some(tags), Ok(image)) = (&core.tags, image.parse::<ImageRef>()) else { return Ok(ImageDeclarations::default()) };
    // An image that was built on another host is in the cluster registry, whatever its name says.
    if image.digest.as_deref().is_some_and(|digest| images::is_cluster_built(view, &image, digest)) {
        let stored = ImageRef { registry: format!("localhost:{REGISTRY_PORT}"), repository: image.cluster_repository(), ..image.clone() };
        if let Ok(declared) = tags.declarations(&stored).await {
            return Ok(declared);
        }
    }
    tags.declarations(&image).await
}
