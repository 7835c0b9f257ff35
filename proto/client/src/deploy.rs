//! Deploys and removes stacks.
//!
//! A deploy has stages, so that a front end can ask for confirmation or stop between them:
//! [`build_images`], [`upload_images`], [`DeployPlan::new`], [`DeployPlan::apply`], and then either
//! [`Deployment::wait`] and [`Deployment::prune`], or [`Deployment::detach`]. Once the plan is
//! applied, the managers finish the deploy on their own.

mod aftermath;
mod build;
mod deletions;
mod files;
mod health;
mod live_paths;
mod prune;
mod remove;
mod result;
mod running_jobs;
mod select;
mod stop_order;
mod uploads;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_api::mask::mask_fields;
use cluster_api::pb;
use cluster_compose::stack::{Stack, StackFile, StackService};
use cluster_types::stack::DEPLOY_LABEL;
use cluster_types::{ServiceSpec, stack_of};

use crate::update::{UpdateOptions, update_spec};
use crate::wait::WaitObserver;
use crate::{Client, Failure, ServiceView, request_id};
pub use build::{StackBuildEvent, build_images, use_own_image_names};
pub(crate) use health::Changed;
use prune::Leftover;
pub use remove::{plan_removal, remove_services, remove_stack, remove_volumes, volumes_to_remove};
pub(crate) use result::await_release;
pub use select::{retain_services, with_dependencies};
pub(crate) use uploads::skipped_edits_of;
pub use uploads::{request_overwrite, skipped_edits, upload_images};

/// The progress of a deploy or a removal.
#[derive(Debug, Clone, Copy)]
pub enum DeployEvent<'a> {
    /// The managers sent a warning that was not part of the plan.
    Warning(&'a str),
    /// The named service has completed and is unchanged, so it does not run again.
    NotRunAgain(&'a str),
    /// A local change was not applied, because it could damage what containers have written.
    EditSkipped {
        /// The local path that has changed.
        path: &'a str,
        /// The source of its mount.
        source: &'a str,
    },
    /// The deploy waits for the named job, which it would stop halfway.
    AwaitingJob(&'a str),
    /// A removal is being retried for this reason.
    Waiting(&'a str),
    /// The named volume was kept, with its data, although its stack was removed.
    VolumeKept(&'a str),
    /// A volume's data was kept, because the cluster never deletes what a plugin stores.
    PluginDataKept {
        /// The volume's name.
        volume: &'a str,
        /// The plugin's name.
        plugin: &'a str,
    },
    /// An object that is no longer part of the stack was removed.
    Removed {
        /// The kind of object.
        noun: &'a str,
        /// The object's name.
        name: &'a str,
    },
    /// The named secret is no longer part of the stack, but an undoing would need it.
    KeptForProbation(&'a str),
    /// An object that is no longer part of the stack is still in use.
    Kept {
        /// The kind of object.
        noun: &'a str,
        /// The object's name.
        name: &'a str,
        /// The services outside the stack that use it.
        users: &'a [String],
    },
}

/// Receives the events of a deploy or a removal.
pub type DeployObserver<'a> = &'a (dyn Fn(DeployEvent<'_>) + Sync);

/// The options that affect a plan.
#[derive(Debug, Clone)]
pub struct PlanOptions {
    /// Whether to remove the services, networks, secrets and configs that are no longer part of the
    /// stack.
    pub prune: bool,
    /// When to resolve image tags in external registries.
    pub resolve: pb::Resolve,
    /// The description of the release.
    pub release: pb::ReleaseOptions,
}

impl PlanOptions {
    /// Returns the options of a deploy that is not undone if it fails.
    #[must_use]
    pub fn new(prune: bool, resolve: pb::Resolve) -> Self {
        Self { prune, resolve, release: pb::ReleaseOptions::default() }
    }
}

/// The changes that a deploy would make.
#[derive(Debug)]
pub struct DeployPlan<'a> {
    client: Client,
    stack: &'a Stack,
    options: PlanOptions,
    /// The secrets and configs to write. The flag is true if the object already exists.
    files: Vec<(&'a StackFile, bool)>,
    response: pb::DeployStackResponse,
    /// The services of the stack that existed when the plan was made, by name.
    deployed: BTreeMap<String, ServiceView>,
    /// The deploy's place in the queue for a running job, or 0 if it has none.
    ticket: u64,
}

/// A deploy that the managers have accepted.
#[derive(Debug)]
pub struct Deployment<'a> {
    client: Client,
    stack: &'a Stack,
    changed: Changed,
    /// The services that get new containers.
    replaced: BTreeSet<String>,
    has_steps: bool,
    /// The number of the release, or 0 if the managers have recorded none.
    release: u64,
    /// The objects to prune, or `None` if pruning is disabled.
    leftovers: Option<Vec<Leftover>>,
}

impl<'a> DeployPlan<'a> {
    /// Requests the plan, as if the changed secrets and configs had already been written.
    pub async fn new(client: &Client, stack: &'a Stack, options: PlanOptions, observer: DeployObserver<'_>) -> Result<Self, Failure> {
        let plan = Self::request_plan(client, stack, options, None).await?;
        plan.completed().for_each(|name| observer(DeployEvent::NotRunAgain(name)));
        Ok(plan)
    }

    /// With a `ticket`, the deploy is going to be applied. It takes a place in the queue if it must wait, unless it has one.
    async fn request_plan(client: &Client, stack: &'a Stack, options: PlanOptions, ticket: Option<u64>) -> Result<Self, Failure> {
        let services = client.all::<ServiceView>().await?.into_iter().filter(|view| stack_of(&view.spec().labels) == Some(&stack.name));
        let deployed = services.map(|view| (view.name().to_owned(), view)).collect();
        live_paths::check(stack, &deployed)?;
        let client = &client.waiting_for_leader();
        let files = files::changed(client, stack, &deployed).await?;
        let values = files.iter().map(|(file, _)| file_name(file)).collect();
        let mut plan = Self {
            client: client.clone(),
            stack,
            options,
            files,
            response: pb::DeployStackResponse::default(),
            deployed,
            ticket: ticket.unwrap_or(0),
        };
        let request = pb::DeployStackRequest { plan_only: true, values, enqueue: ticket.is_some(), ..plan.request() };
        plan.response = send(client, &request).await?;
        plan.ticket = plan.ticket.max(plan.response.ticket);
        plan.response.warnings.extend(deletions::warnings(client, stack, &plan.deployed).await?);
        Ok(plan)
    }

    /// Returns the services that have completed and that the plan leaves alone. Compose would start
    /// them again.
    fn completed(&self) -> impl Iterator<Item = &str> {
        let views = self.stack.services.iter().filter_map(|service| self.deployed.get(&service.spec.name));
        let is_complete = |view: &&ServiceView| view.completions.0 > 0 && view.running == 0 && view.spec().schedule.is_none();
        views.filter(is_complete).map(ServiceView::name).filter(|name| self.response.steps.iter().all(|step| step.name != *name))
    }

    /// Returns the steps and warnings of the plan, with secret values masked. `is_private` takes
    /// the names of a service and of a variable, and selects further values to mask.
    pub fn response(&self, is_private: impl Fn(&str, &str) -> bool) -> pb::DeployStackResponse {
        let mut response = self.response.clone();
        for step in response.steps.iter_mut().filter(|step| step.noun == "service") {
            let Some(new) = self.stack.services.iter().find(|service| service.spec.name == step.name) else { continue };
            let old = self.deployed.get(&step.name).map(|view| &**view.spec());
            step.fields.retain(|change| !change.field.contains(DEPLOY_LABEL));
            let was_private = |variable: &str| self.response.private_variables.iter().any(|name| name == variable);
            mask_fields(&mut step.fields, old, &new.spec, |variable| was_private(variable) || is_private(&new.spec.name, variable));
        }
        response
    }

    /// Builds the request. Once there is a plan, the services that it changes get a new deploy
    /// number. A service that is only restarted keeps its number.
    fn request(&self) -> pb::DeployStackRequest {
        let mut request = pb::DeployStackRequest { ticket: self.ticket, ..request(self.stack, &self.options) };
        for spec in request.services.iter_mut().filter_map(|service| service.spec.as_mut()) {
            let step = self.response.steps.iter().find(|step| step.noun == "service" && step.name == spec.name);
            let is_changed = step.is_some_and(|step| !matches!(&step.fields[..], [only] if only.field == "task.force_update"));
            let previous = self.deployed.get(&spec.name).and_then(|view| view.spec().labels.get(DEPLOY_LABEL)).cloned();
            let number = if is_changed { Some(self.response.index.to_string()) } else { previous };
            spec.labels.extend(number.map(|number| (DEPLOY_LABEL.to_owned(), number)));
        }
        request
    }

    /// Writes the secrets and configs, then updates all services and networks in one step. Fails if
    /// the stack has changed since the plan was made.
    pub async fn apply(self, message: &str, observer: DeployObserver<'_>) -> Result<Deployment<'a>, Failure> {
        let (client, stack, has_steps) = (self.client.clone(), self.stack, !self.response.steps.is_empty());
        let leftovers = if self.options.prune { Some(prune::leftovers(&client, stack).await?) } else { None };
        let has_records = self.response.changes_records || self.response.release > 0 || self.options.release.preview.is_some();
        let (changed, release) = if has_steps || has_records { self.send(message, observer).await? } else { Default::default() };
        let replaces = |step: &&pb::StackStep| step.fields.is_empty() || step.fields.iter().any(|change| change.field.starts_with("task."));
        let steps = self.response.steps.iter().filter(|step| step.noun == "service");
        let replaced = steps.filter(replaces).map(|step| step.name.clone()).collect();
        Ok(Deployment { client, stack, changed, replaced, has_steps, release, leftovers })
    }

    async fn send(&self, message: &str, observer: DeployObserver<'_>) -> Result<(Changed, u64), Failure> {
        let (client, stack, planned) = (&self.client, self.stack, &self.response);
        let mut ended = Changed::new();
        for view in self.deployed.values() {
            ended.insert(view.name().to_owned(), client.ended_task_ids(view).await?);
        }
        for (file, exists) in &self.files {
            files::write(client, &stack.name, file, *exists, message).await?;
        }
        let request = pb::DeployStackRequest {
            seen: planned.index,
            seen_revisions: planned.revisions.clone(),
            message: message.to_owned(),
            ..self.request()
        };
        let done = send(client, &request).await?;
        done.warnings
            .iter()
            .filter(|warning| !planned.warnings.contains(warning))
            .for_each(|warning| observer(DeployEvent::Warning(warning)));
        // Include the planned steps, because the response to a retried request contains no steps.
        let steps = planned.steps.iter().chain(&done.steps).filter(|step| step.noun == "service");
        Ok((steps.map(|step| (step.name.clone(), ended.get(&step.name).cloned().unwrap_or_default())).collect(), done.release))
    }
}

impl Deployment<'_> {
    /// Replaces the containers of the services whose containers the deploy has kept.
    pub async fn recreate(&mut self, message: &str) -> Result<(), Failure> {
        let options = UpdateOptions { message, check: None, resolve: pb::Resolve::Changed };
        let force = |old: &ServiceSpec| {
            let mut spec = old.clone();
            spec.task.force_update += 1;
            Ok(spec)
        };
        for name in self.stack.services.iter().map(|service| &service.spec.name).filter(|name| !self.replaced.contains(*name)) {
            self.changed.insert(name.clone(), update_spec(&self.client, name, options, force).await?.goal.ended);
        }
        Ok(())
    }

    /// Returns the number of the release, if the deploy has created one.
    #[must_use]
    pub fn release(&self) -> Option<u64> {
        Some(self.release).filter(|number| *number > 0)
    }

    /// Waits until all services of the stack are healthy and the release has succeeded, or until it has been undone.
    pub async fn wait(&self, timeout: Option<Duration>, observer: WaitObserver<'_>) -> Result<(), Failure> {
        await_release(&self.client, self.stack, (self.release, self.changed.clone()), timeout, observer).await
    }

    /// Reports the edits of local files that did not arrive. Call this after [`Deployment::wait`].
    pub async fn report_skipped_edits(&self, observer: DeployObserver<'_>) -> Result<(), Failure> {
        let services = self.stack.services.iter().map(|service| &service.spec);
        skipped_edits(&self.client, services).await?.iter().for_each(|(path, source)| observer(DeployEvent::EditSkipped { path, source }));
        Ok(())
    }

    /// Ensures that the objects that are no longer part of the stack have been removed. Call this
    /// after [`Deployment::wait`] has succeeded.
    pub async fn prune(self, observer: DeployObserver<'_>) -> Result<(), Failure> {
        let Some(leftovers) = &self.leftovers else { return Ok(()) };
        prune::prune(&self.client, self.stack, leftovers, observer).await
    }

    /// Leaves the rest of the deploy to the managers. If the plan had no steps, no task has to stop
    /// first, so this prunes right away.
    pub async fn detach(self, observer: DeployObserver<'_>) -> Result<(), Failure> {
        if self.has_steps { Ok(()) } else { self.prune(observer).await }
    }
}

async fn send(client: &Client, request: &pb::DeployStackRequest) -> Result<pb::DeployStackResponse, Failure> {
    client.repeat(|| async { client.control().deploy_stack(request.clone()).await }).await
}

fn request(stack: &Stack, options: &PlanOptions) -> pb::DeployStackRequest {
    pb::DeployStackRequest {
        name: stack.name.clone(),
        networks: stack.networks.iter().map(Into::into).collect(),
        services: stack.services.iter().map(service).collect(),
        keep_others: !options.prune,
        keep_services: stack.inactive_services.clone(),
        prune: options.prune.then(|| pb::StackPrune { keep: stack.values.iter().map(file_name).collect() }),
        resolve: Some(options.resolve.into()),
        release: Some(options.release.clone()),
        request_id: request_id(),
        ..pb::DeployStackRequest::default()
    }
}

fn file_name(file: &StackFile) -> pb::StackValue {
    pb::StackValue { kind: pb::ValueKind::from(file.kind).into(), name: file.name.clone() }
}

fn service(service: &StackService) -> pb::StackService {
    pb::StackService {
        spec: Some((&service.spec).into()),
        networks: service.networks.iter().map(Into::into).collect(),
        keep_scale: service.keeps_scale,
        is_built: service.build.is_some(),
        has_build: service.has_build,
        is_background: service.is_background_job,
        default_update: false,
        volumes_from: service.volumes_from.clone().into_iter().collect(),
    }
}
