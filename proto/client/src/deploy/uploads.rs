//! Uploads the local files that are too large for configs, as images in the cluster's registry, and
//! deals with the local changes that nodes hold back.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

use cluster_compose::stack::Stack;
use cluster_types::compose::upload::{self, IMAGE_PATH};
use cluster_types::{ServiceSpec, Timestamp, Upload, UploadStorage};

use crate::build::ImageBuilder;
use crate::{Client, Failure, ServiceView};

/// Stores the large files that the stack's services mount, and pins the services to those images.
/// Files that a deployed service already has are not sent again. `on_start` receives each path
/// before it is sent.
pub async fn upload_images(client: &Client, stack: &mut Stack, on_start: impl Fn(&str)) -> Result<(), Failure> {
    if stack.upload_images.is_empty() {
        return Ok(());
    }
    let deployed = client.all::<ServiceView>().await?;
    let uploads = deployed.iter().flat_map(|view| view.spec().task.container.uploads());
    let mut stored: Vec<Upload> = uploads.map(|(_, upload)| upload.clone()).filter(|upload| upload.image.contains('@')).collect();
    let options = stack.services.iter_mut().filter_map(|service| service.spec.task.container.compose.as_mut());
    for upload in options.flat_map(|options| options.uploads.values_mut()) {
        let Some(path) = stack.upload_images.get(&upload.image) else { continue };
        if let Some(same) = stored.iter().find(|other| (&other.project, &other.digest) == (&upload.project, &upload.digest)) {
            upload.image.clone_from(&same.image);
            continue;
        }
        on_start(&upload.source);
        let image = ImageBuilder::connect(client)
            .await?
            .for_stack(&stack.name)
            .store_files(Path::new(path), Path::new(IMAGE_PATH), &upload.image)
            .await?;
        upload.image = format!("{}@{}", upload.image, image.digest);
        stored.push(upload.clone());
    }
    Ok(())
}

/// Makes the local changes to the writable mounts of these paths win over what containers have written.
///
/// # Errors
/// No service mounts one of the paths in that way.
pub fn request_overwrite(stack: &mut Stack, paths: &[String]) -> Result<(), Failure> {
    let now = u64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(0);
    let specs = stack.services.iter_mut().map(|service| &mut service.spec);
    upload::request_overwrite(specs, paths, Timestamp(now)).map_err(|[what, fix]| Failure::usage(what).fix(fix))
}

/// Returns what [`skipped_edits`] does, for the current specs of some services.
pub(crate) async fn skipped_edits_of(client: &Client, is_wanted: impl Fn(&str) -> bool) -> Result<BTreeMap<String, String>, Failure> {
    let services = client.all::<ServiceView>().await?;
    let specs = Vec::from_iter(services.iter().filter(|view| is_wanted(view.name())).map(|view| &**view.spec()));
    skipped_edits(client, specs.into_iter()).await
}

/// Returns the local paths whose edits the nodes did not apply for the current tasks of `services`, each
/// with the source of its mount.
pub async fn skipped_edits(client: &Client, services: impl Iterator<Item = &ServiceSpec>) -> Result<BTreeMap<String, String>, Failure> {
    let mut paths = BTreeMap::new();
    for spec in services.filter(|spec| spec.task.container.uploads().next().is_some()) {
        let service = client.one::<ServiceView>(&spec.name).await?;
        let tasks = client.tasks_of(&service).await?.into_iter().filter(|view| view.task.spec_version == service.service.spec_version);
        for path in tasks.filter_map(|view| view.task.status.container).flat_map(|container| container.skipped_edits) {
            let shared = spec.task.container.uploads().map(|(_, upload)| upload).filter(|upload| upload.storage != UploadStorage::Private);
            let source = shared.map(|it| &it.source).filter(|source| Path::new(&path).starts_with(source)).max_by_key(|it| it.len());
            paths.insert(path.clone(), source.unwrap_or(&path).clone());
        }
    }
    Ok(paths)
}
