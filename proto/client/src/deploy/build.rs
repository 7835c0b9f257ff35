//! Builds the images of a stack's services that have a `build` section. The images are built on
//! one node and named after the stack, before anything is deployed.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use cluster_api::pb;
use cluster_compose::model::{self, Build};
use cluster_compose::stack::{NamedContext, Stack, StackBuild, StackService};
use cluster_types::ImageRef;

use crate::build::{BuildInput, ContextDirectory, ImageBuilder};
use crate::{Client, Failure};

/// The Dockerfile that turns the directory of an additional context into an image.
const COPY_ALL: &str = "FROM scratch\nCOPY . /\n";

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
    if stack.services.iter().all(|service| service.build.is_none()) {
        return Ok(());
    }
    let builder = ImageBuilder::connect(client).await?.for_stack(&stack.name);
    let mut done: Vec<(String, StackBuild, pb::Image)> = Vec::new();
    // The ID of each built image, by the key of its service.
    let mut images = BTreeMap::new();
    while let Some(service) = next_to_build(&mut stack.services, &images)? {
        let Some(build) = service.build.take() else { continue };
        let name = &mut service.spec.task.container.image;
        let image: ImageRef =
            name.parse().map_err(|error| Failure::usage(format!("invalid image for service {}: {error}", service.key)))?;
        let built = match done.iter().find(|(other, how, _)| other == name && *how == build) {
            Some((.., built)) => built.clone(),
            None => {
                check_platforms(&builder, &build.build.platforms)?;
                let mut order = build_order(build.clone(), name);
                on_event(StackBuildEvent::Started(name))?;
                let mut progress = |event: &pb::BuildImageResponse| on_event(StackBuildEvent::Progress(event));
                order.options.get_or_insert_default().contexts = context_images(&builder, &build.build, &images, &mut progress).await?;
                let context = ContextDirectory::open(Path::new(&build.build.context)).await?;
                let input = BuildInput { file: context.path.join(&build.build.dockerfile), directory: context.path.clone(), order };
                let built = builder.build(input, progress).await?;
                on_event(StackBuildEvent::Finished(&built))?;
                done.push((name.clone(), build, built.clone()));
                built
            }
        };
        images.insert(service.key.clone(), built.id);
        *name = ImageRef { digest: Some(built.digest), ..image }.familiar();
    }
    // Another stack's build may move the tag before the managers resolve it for the services that only name the image.
    for image in stack.services.iter_mut().map(|service| &mut service.spec.task.container.image) {
        if let Some(((.., built), parsed)) = done.iter().rfind(|(name, ..)| name == image).zip(image.parse::<ImageRef>().ok()) {
            *image = ImageRef { digest: Some(built.digest.clone()), ..parsed }.familiar();
        }
    }
    Ok(())
}

/// Names the images that a preview builds, or a stack with a token that is limited to stacks, after their
/// services. Such a build may not set a tag that other stacks use.
pub async fn use_own_image_names(client: &Client, stack: &mut Stack) -> Result<(), Failure> {
    let is_built = stack.services.iter().any(|service| service.build.is_some());
    if !is_built || stack.preview_of.is_none() && crate::settings::fetch(client).await?.limits.is_none() {
        return Ok(());
    }
    let mut names = BTreeMap::new();
    for service in &mut stack.services {
        let Some(build) = &mut service.build else { continue };
        build.build.tags.clear();
        let original = std::mem::replace(&mut service.spec.task.container.image, service.spec.name.clone());
        let (name, first) = names.entry(original).or_insert_with(|| (service.spec.name.clone(), build.clone()));
        if first == build {
            service.spec.task.container.image.clone_from(name);
        }
    }
    for image in stack.services.iter_mut().filter(|service| service.build.is_none()).map(|service| &mut service.spec.task.container.image) {
        *image = names.get(image).map_or(&*image, |(name, _)| name).clone();
    }
    Ok(())
}

/// Returns a service that is still to be built and whose `service:` contexts are all in `images`.
fn next_to_build<'a>(services: &'a mut [StackService], images: &BTreeMap<String, String>) -> Result<Option<&'a mut StackService>, Failure> {
    let is_missing = |location: &&String| matches!(NamedContext::of(location), NamedContext::Service(key) if !images.contains_key(key));
    let mut blocked = None;
    for service in services {
        let Some(build) = &service.build else { continue };
        match build.build.additional_contexts.values().find(is_missing) {
            None => return Ok(Some(service)),
            Some(location) => blocked = Some(format!("the build of {} needs {location}, which cannot be built before it", service.key)),
        }
    }
    blocked.map_or(Ok(None), |what| Err(Failure::usage(what).fix("deploy both services, and remove any cycle from additional_contexts")))
}

/// Returns the image that provides each additional context. A directory is built into one.
async fn context_images(
    builder: &ImageBuilder<'_>,
    build: &Build,
    images: &BTreeMap<String, String>,
    mut progress: impl FnMut(&pb::BuildImageResponse) -> Result<(), Failure>,
) -> Result<HashMap<String, String>, Failure> {
    let mut contexts = HashMap::new();
    for (name, location) in &build.additional_contexts {
        let image = match NamedContext::of(location) {
            NamedContext::Image(image) => image.to_owned(),
            NamedContext::Service(key) => images.get(key).cloned().unwrap_or_default(),
            NamedContext::Files(location) => {
                let context = ContextDirectory::open(Path::new(location)).await?;
                let order = pb::BuildOrder { dockerfile: COPY_ALL.to_owned(), ..pb::BuildOrder::default() };
                // With an empty file name, only the directory's own `.dockerignore` applies.
                let input = BuildInput { file: context.path.join(""), directory: context.path.clone(), order };
                builder.build(input, &mut progress).await?.id
            }
        };
        contexts.insert(name.clone(), image);
    }
    Ok(contexts)
}

/// Checks that the builder supports one of the platforms, if any are given.
fn check_platforms(builder: &ImageBuilder<'_>, platforms: &[String]) -> Result<(), Failure> {
    let platform = platforms.iter().find(|platform| builder.check_platform(platform).is_ok()).or(platforms.first());
    platform.map_or(Ok(()), |platform| builder.check_platform(platform))
}

fn build_order(StackBuild { build, secrets }: StackBuild, name: &str) -> pb::BuildOrder {
    let options = pb::BuildOptions {
        hosts: build.extra_hosts.iter().map(|host| format!("{}:{}", host.name, host.address)).collect(),
        shm_size: u64::try_from(build.shm_size.0).unwrap_or_default(),
        ulimits: build.ulimits.iter().map(|(name, limit)| ulimit(name, *limit)).collect(),
        contexts: HashMap::new(),
    };
    pb::BuildOrder {
        dockerfile: build.dockerfile_inline,
        names: [name.to_owned()].into_iter().chain(build.tags).collect(),
        arguments: build.args.into_iter().filter_map(|(key, value)| Some((key, value?))).collect(),
        target: build.target,
        no_cache: build.no_cache,
        pull: build.pull,
        labels: build.labels.into_iter().collect(),
        secrets: secrets.into_iter().collect(),
        network: if build.network == "bridge" { String::new() } else { build.network },
        options: Some(options),
        ..pb::BuildOrder::default()
    }
}

fn ulimit(name: &str, limit: model::Ulimit) -> pb::Ulimit {
    let (soft, hard) = match limit {
        model::Ulimit::Both(both) => (both, both),
        model::Ulimit::Each { soft, hard } => (soft, hard),
    };
    // A negative value means unlimited.
    let [soft, hard] = [soft, hard].map(|limit| u64::try_from(limit).unwrap_or(u64::MAX));
    pb::Ulimit { name: name.to_owned(), soft, hard }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_for_commands_are_sent() {
        let build = Build {
            extra_hosts: vec![model::HostEntry { name: "db".to_owned(), address: "::1".to_owned() }],
            shm_size: cluster_compose::Bytes(1024),
            ulimits: [("nofile".to_owned(), model::Ulimit::Each { soft: 5, hard: -1 })].into(),
            network: "none".to_owned(),
            ..Build::default()
        };
        let order = build_order(StackBuild { build, ..StackBuild::default() }, "a");
        let options = order.options.unwrap();
        assert_eq!((order.network.as_str(), options.hosts, options.shm_size), ("none", vec!["db:::1".to_owned()], 1024));
        assert_eq!(options.ulimits, [pb::Ulimit { name: "nofile".to_owned(), soft: 5, hard: u64::MAX }]);
    }
}
