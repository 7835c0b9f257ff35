//! `cluster deploy` and `cluster stack deploy`. Shows the plan, asks for confirmation, writes the
//! secrets and configs, and then updates all services and networks in one step.

use std::collections::BTreeSet;

use clap::Args;
use cluster_api::pb;
use cluster_client::{
    Client, Config, Exit, Failure, Secret, ServiceView, VersionedFileResource, VersionedFileView, VolumeView, call_with_timeout, request_id,
};
use cluster_compose::stack::{Stack, StackFile, StackService};
use cluster_types::{FileKind, STACK_LABEL, stack_of};

use super::files::ComposeFiles;
use super::health::{Changed, await_healthy};
use super::resolve::ResolveImage;
use super::{build, prune, table};
use crate::render::stack as render;
use crate::watch::WaitFlags;
use crate::{print, terminal};

/// Arguments of `cluster deploy`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Deploy the Compose file in the current directory
  cluster deploy

  # Deploy with an override file, without a confirmation prompt
  cluster deploy -f compose.yaml -f compose.prod.yaml --yes

  # Deploy a second copy under another name
  cluster deploy -p staging --env-file staging.env")]
pub(crate) struct Deploy {
    #[command(flatten)]
    files: ComposeFiles,
    #[command(flatten)]
    how: DeployOptions,
}

/// The flags that `deploy` and `stack deploy` share.
#[derive(Debug, Args)]
pub(crate) struct DeployOptions {
    /// Keep services, networks, secrets and configs that are no longer in the Compose files
    #[arg(long)]
    no_prune: bool,
    /// Do not build images; use the existing ones
    #[arg(long)]
    no_build: bool,
    #[command(flatten)]
    resolve: ResolveImage,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Reason for the change, recorded in the services' history
    #[arg(short, long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    message: String,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Deploy {
    /// Deploys the stack that the Compose files define.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        deploy(client, self.files.stack()?, &self.how).await
    }
}

/// Builds the images, shows the plan, asks for confirmation on a terminal, applies the plan and
/// waits for the services.
pub(crate) async fn deploy(client: &Client, mut stack: Stack, how: &DeployOptions) -> Result<(), Failure> {
    if how.no_build {
        stack.services.iter_mut().for_each(|service| service.build = None);
    }
    build::build(client, &mut stack).await?;
    let stack = &stack;
    let values = changed_secrets_and_configs(client, stack).await?;
    let planned = plan(client, stack, &values, how.no_prune, how.resolve).await?;
    print::status(render::plan(&stack.name, &planned).trim_end());
    planned.warnings.iter().for_each(|warning| warn(warning));
    let changed = if planned.steps.is_empty() { Changed::new() } else { apply(client, stack, &values, &planned, how).await? };
    if !how.wait.detached() {
        await_healthy(client, stack, changed, &how.wait).await?;
    }
    // Obsolete objects can only be removed after the tasks that use them have stopped.
    if !how.no_prune && (planned.steps.is_empty() || !how.wait.detached()) {
        prune::prune(client, stack).await?;
    }
    if planned.steps.is_empty() || how.wait.detached() { Ok(()) } else { table::services(client, &stack.name).await }
}

/// Asks for confirmation on a terminal, then applies the plan.
async fn apply(
    client: &Client,
    stack: &Stack,
    values: &[(&StackFile, bool)],
    planned: &pb::DeployStackResponse,
    how: &DeployOptions,
) -> Result<Changed, Failure> {
    if !how.yes && terminal::stdin_is_terminal() && !terminal::confirm(client, "Continue?")? {
        return Err(Failure::usage("deploy canceled").exit(Exit::Error).note("Nothing was changed."));
    }
    let mut ended = Changed::new();
    for view in client.all::<ServiceView>().await?.iter().filter(|view| stack_of(&view.spec().labels) == Some(&stack.name)) {
        ended.insert(view.name().to_owned(), client.ended_task_ids(view).await?);
    }
    for (value, is_there) in values {
        write_secret_or_config(client, &stack.name, value, *is_there, &how.message).await?;
    }
    let request = pb::DeployStackRequest { seen: planned.index, message: how.message.clone(), ..request(stack, how.no_prune, how.resolve) };
    let done = call_with_timeout(client.control().deploy_stack(request)).await?;
    done.warnings.iter().filter(|warning| !planned.warnings.contains(warning)).for_each(|warning| warn(warning));
    // Include the planned steps, because the response to a retried request contains no steps.
    let steps = planned.steps.iter().chain(&done.steps).filter(|step| step.noun == "service");
    Ok(steps.map(|step| (step.name.clone(), ended.get(&step.name).cloned().unwrap_or_default())).collect())
}

fn warn(warning: &str) {
    print::status(&format!("warning: {warning}"));
}

/// Requests the plan, as if the changed secrets and configs had already been written.
pub(crate) async fn plan(
    client: &Client,
    stack: &Stack,
    values: &[(&StackFile, bool)],
    keep_others: bool,
    resolve: ResolveImage,
) -> Result<pb::DeployStackResponse, Failure> {
    let values = values.iter().map(|(value, _)| pb::StackValue { kind: pb::ValueKind::from(value.kind).into(), name: value.name.clone() });
    let request = pb::DeployStackRequest { plan_only: true, values: values.collect(), ..request(stack, keep_others, resolve) };
    call_with_timeout(client.control().deploy_stack(request)).await
}

fn request(stack: &Stack, keep_others: bool, resolve: ResolveImage) -> pb::DeployStackRequest {
    pb::DeployStackRequest {
        name: stack.name.clone(),
        networks: stack.networks.iter().map(Into::into).collect(),
        services: stack.services.iter().map(service).collect(),
        keep_others,
        resolve: Some(resolve.mode().into()),
        request_id: request_id(),
        ..pb::DeployStackRequest::default()
    }
}

fn service(service: &StackService) -> pb::StackService {
    pb::StackService {
        spec: Some((&service.spec).into()),
        networks: service.networks.iter().map(Into::into).collect(),
        keep_scale: service.keeps_scale,
        is_built: service.build.is_some(),
    }
}

/// Returns the secrets and configs that are new or whose content has changed, each with whether it
/// already exists.
pub(crate) async fn changed_secrets_and_configs<'s>(client: &Client, stack: &'s Stack) -> Result<Vec<(&'s StackFile, bool)>, Failure> {
    let known = [names::<Secret>(client).await?, names::<Config>(client).await?].concat();
    let volumes: BTreeSet<String> = client.all::<VolumeView>().await?.into_iter().map(|view| view.named.name).collect();
    let (mut changed, mut kept) = (Vec::new(), BTreeSet::new());
    for value in &stack.values {
        let is_there = known.contains(&(value.kind, value.name.clone()));
        let ask = pb::WriteValueRequest { plan_only: true, ..write_request(value, "") };
        if is_there && !call_with_timeout(client.control().write_value(ask)).await?.is_new {
            continue;
        }
        let volume = value.volume.as_ref().filter(|volume| volumes.contains(*volume));
        kept.extend(volume);
        if volume.is_none() || !is_there {
            changed.push((value, is_there));
        }
    }
    for volume in kept {
        print::status(&format!(
            "note: volume {volume} already exists and keeps its data; to reinitialize it from \
             the local files, remove it first: cluster volume rm {volume}"
        ));
    }
    Ok(changed)
}

async fn names<K: VersionedFileResource>(client: &Client) -> Result<Vec<(FileKind, String)>, Failure> {
    Ok(client.all::<VersionedFileView<K>>().await?.into_iter().map(|view| (K::KIND, view.named.name)).collect())
}

fn write_request(value: &StackFile, message: &str) -> pb::WriteValueRequest {
    pb::WriteValueRequest {
        kind: pb::ValueKind::from(value.kind).into(),
        reference: value.name.clone(),
        data: value.data.clone(),
        only_write: true,
        message: message.to_owned(),
        request_id: request_id(),
        plan_only: false,
    }
}

/// Creates a secret or config, or writes a new version. Services switch to the new version in the
/// deploy step.
async fn write_secret_or_config(client: &Client, stack: &str, value: &StackFile, is_there: bool, message: &str) -> Result<(), Failure> {
    if is_there {
        return call_with_timeout(client.control().write_value(write_request(value, message))).await.map(drop);
    }
    let mut labels = value.labels.clone();
    labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
    let request = pb::CreateValueRequest {
        kind: pb::ValueKind::from(value.kind).into(),
        name: value.name.clone(),
        labels: labels.into_iter().collect(),
        data: value.data.clone(),
        is_template: value.is_template,
        request_id: request_id(),
    };
    call_with_timeout(client.control().create_value(request)).await.map(drop)
}
