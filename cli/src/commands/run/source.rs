//! Finds the spec that a one-off container is derived from, and creates what the container needs.

use std::collections::BTreeSet;

use cluster_api::pb::{ReleaseOptions, Resolve};
use cluster_client::deploy::{DeployPlan, PlanOptions, with_dependencies};
use cluster_client::{Client, Exit, Failure, NetworkView, ServiceView};
use cluster_compose::stack::Stack;
use cluster_types::{ImageRef, NetworkAttachment, ServiceSpec, stack_of};

use super::Run;
use crate::commands::stack::deploy::{build, show};
use crate::commands::stack::selection::Application;
use crate::print;
use crate::project::Project;
use crate::watch::{WaitDisplay, WaitFlags};

/// Returns the service's spec and its stack. As in Compose, a key of the Compose file stands for the
/// file's current settings. Any other name stands for a deployed service.
pub(super) async fn service(client: &Client, run: &Run) -> Result<(ServiceSpec, Option<String>), Failure> {
    let name = run.words.first().map_or("", String::as_str);
    let deployed = client.all::<ServiceView>().await?;
    let is_full_name = deployed.iter().any(|view| view.name() == name && stack_of(&view.spec().labels).is_some());
    if run.files.is_explicit() || !is_full_name && Project::default().has_key(name) {
        let application = run.files.clone().quiet().application(client, &[name.to_owned()]).await?;
        let stack = application.stack.name.clone();
        return Ok((from_files(client, run, application, &deployed).await?, Some(stack)));
    }
    let view = client.one::<ServiceView>(&Project::default().expand(client, name).await).await.map_err(|failure| match failure.exit {
        Exit::NotFound => failure.fix("to run an image instead, create a service: cluster service create IMAGE"),
        _ => failure,
    })?;
    Ok((ServiceSpec::clone(view.spec()), stack_of(&view.spec().labels).map(str::to_owned)))
}

async fn from_files(client: &Client, run: &Run, mut application: Application, deployed: &[ServiceView]) -> Result<ServiceSpec, Failure> {
    let name = application.service(run.words.first().map_or("", String::as_str))?.spec.name.clone();
    let mut needed = if run.no_deps { BTreeSet::new() } else { with_dependencies(&application.stack, std::slice::from_ref(&name)) };
    needed.retain(|other| *other != name && deployed.iter().all(|view| view.name() != other));
    application.check_no_second_writer(&needed, deployed)?;
    needed.insert(name.clone());
    application.retain(&needed);
    let current = deployed.iter().find(|view| view.name() == name).map(|view| &view.spec().task.container.image);
    for service in application.stack.services.iter_mut().filter(|service| service.spec.name == name && !run.build) {
        let image = &mut service.spec.task.container.image;
        if let Some(current) =
            current.filter(|current| is_pinned_form(current, image) || service.has_build && is_other_repository(current, image))
        {
            image.clone_from(current);
            service.build = None;
        }
    }
    build(client, &mut application.stack).await?;
    let service = application.service(&name)?.clone();
    application.stack.services.retain(|service| service.spec.name != name);
    deploy_missing(client, run, &application.stack).await?;
    if !application.stack.values.is_empty() {
        // A deploy without this service's profile has marked its files for removal. The leader may have removed one
        // after it was found to exist, and before the mark was cleared.
        application.stack.services.clear();
        deploy_missing(client, run, &application.stack).await?;
    }
    let mut spec = service.spec;
    for attachment in &service.networks {
        let network = client.one::<NetworkView>(&attachment.network).await?.network.id;
        spec.task.networks.push(NetworkAttachment { network, aliases: Vec::new(), address: None });
    }
    Ok(spec)
}

/// Returns whether `pinned` is the image `tag` with a digest.
fn is_pinned_form(pinned: &str, tag: &str) -> bool {
    pinned.parse::<ImageRef>().is_ok_and(|pinned| tag.parse::<ImageRef>().is_ok_and(|tag| ImageRef { digest: None, ..pinned } == tag))
}

/// Returns whether a service runs an image under another name than its own, as it does after a promotion.
fn is_other_repository(current: &str, own: &str) -> bool {
    current.parse::<ImageRef>().ok().zip(own.parse::<ImageRef>().ok()).is_some_and(|(current, own)| current.repository != own.repository)
}

/// Creates the networks, secrets, configs and dependencies. No deployed service is changed.
async fn deploy_missing(client: &Client, run: &Run, stack: &Stack) -> Result<(), Failure> {
    stack.services.iter().for_each(|service| print::status(&format!("deploying the dependency {}", service.spec.name)));
    let release = ReleaseOptions { is_unrecorded: true, ..ReleaseOptions::default() };
    let options = PlanOptions { release, ..PlanOptions::new(false, Resolve::Changed) };
    let deployment = DeployPlan::new(client, stack, options, &|_| ()).await?.apply("", &show).await?;
    let flags = WaitFlags::with_timeout(run.timeout);
    let display = WaitDisplay::new(&flags);
    display.until_interrupted(deployment.wait(flags.timeout(), &|event| display.show(event))).await
}
