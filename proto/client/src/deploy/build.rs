//! Builds the images of a stack's services that have a `build` section. The images are built on
//! this host and named after the stack, before anything is deployed.

use std::path::Path;

use cluster_api::pb;
use cluster_compose::stack::{Stack, StackBuild};
use cluster_types::ImageRef;

use crate::build::{BuildInput, build as build_image, check_platform};
use crate::{Client, Failure};

/// The progress of the builds of a stack.
#[derive(Debug, Clone, Copy)]
pub enum StackBuildEvent<'a> {
    /// The build of the image with this name has started.
    Started(&'a str),
    /// The builder reported progress.
    Progress(&'a pb::BuildImageResponse),
    /// The build has produced this image.
    Finished(&'a pb::Image),
}

/// Builds the images in turn, running identical builds only once. Pins each service to the digest
/// of the built manifest, by which the cluster's registry identifies the image.
pub async fn build_images(
    client: &Client,
    stack: &mut Stack,
    mut on_event: impl FnMut(StackBuildEvent<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut done: Vec<(String, StackBuild, String)> = Vec::new();
    for service in &mut stack.services {
        let Some(build) = service.build.take() else { continue };
        let name = &mut service.spec.task.container.image;
        let image: ImageRef =
            name.parse().map_err(|error| Failure::usage(format!("invalid image for service {}: {error}", service.key)))?;
        let digest = match done.iter().find(|(other, how, _)| other == name && *how == build) {
            Some((.., digest)) => digest.clone(),
            None => {
                on_event(StackBuildEvent::Started(name))?;
                let built =
                    build_image(client.local()?, build_input(build.clone(), name)?, |event| on_event(StackBuildEvent::Progress(event)))
                        .await?;
                on_event(StackBuildEvent::Finished(&built))?;
                done.push((name.clone(), build, built.digest.clone()));
                built.digest
            }
        };
        *name = ImageRef { digest: Some(digest), ..image }.familiar();
    }
    Ok(())
}

fn build_input(StackBuild { build, secrets }: StackBuild, name: &str) -> Result<BuildInput, Failure> {
    let fits = |platform: &String| check_platform(platform);
    if let Some(platform) = build.platforms.first().filter(|_| build.platforms.iter().all(|platform| fits(platform).is_err())) {
        fits(platform)?;
    }
    let directory = Path::new(&build.context).to_owned();
    let order = pb::BuildOrder {
        dockerfile: build.dockerfile_inline.clone(),
        names: [name.to_owned()].into_iter().chain(build.tags.clone()).collect(),
        arguments: build.args.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect(),
        target: build.target.clone(),
        no_cache: build.no_cache,
        pull: build.pull,
        labels: build.labels.clone().into_iter().collect(),
        secrets: secrets.into_iter().collect(),
        ..pb::BuildOrder::default()
    };
    Ok(BuildInput { file: directory.join(&build.dockerfile), directory, order })
}
