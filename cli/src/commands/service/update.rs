//! `cluster service update`, and the read-modify-write of a spec that `scale` and `restart` also
//! use.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, NetworkView, ServiceView, call_with_timeout, request_id, service_from_response};
use cluster_types::ServiceSpec;

use super::message::MessageFlag;
use super::networks::look_up;
use super::preview::{CheckedUpdateFlags, preview};
use super::rollback::roll_back;
use crate::print;
use crate::spec::edit::edit;
use crate::spec::network::NetworkIds;
use crate::spec::update::UpdateFlags;
use crate::watch::progress::WaitGoal;
use crate::watch::{WaitFlags, wait};

/// The maximum number of attempts when an update conflicts with a concurrent one.
const MAX_ATTEMPTS: usize = 3;

/// Arguments of `cluster service update`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Roll out a new image
  cluster service update --image web:2 web

  # Preview a change without applying it
  cluster service update --env-add LOG_LEVEL=debug --dry-run web

  # Start with one canary replica; continue with `cluster rollout promote web`
  cluster service update --image web:2 --canary 1 web")]
pub(crate) struct Update {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    service: String,
    #[command(flatten)]
    flags: UpdateFlags,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    checked: CheckedUpdateFlags,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Update {
    /// Returns an error if an unsupported flag was given.
    pub(super) fn check(&self) -> Result<(), Failure> {
        self.flags.check()
    }

    /// Submits the update and waits until it is rolled out.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut networks = look_up(client, self.flags.networks()).await?;
        if self.flags.removes_networks() {
            // Load all networks, so that the service's current networks can be referred to by name.
            networks.extend(client.all::<NetworkView>().await?.iter().map(|view| (view.name().to_owned(), view.network.id)));
        }
        if self.flags.rolls_back() {
            self.check_no_other_changes(client, &networks).await?;
            return roll_back(client, &self.service, None, self.note.message, &self.wait).await;
        }
        if self.checked.dry.dry_run {
            let service = client.one::<ServiceView>(&self.service).await?;
            let spec = edit(&self.flags, &networks, service.spec())?;
            return preview(client, Some(&service), &spec, self.flags.resolve(), self.checked.dry.format).await;
        }
        let how = UpdateOptions { message: &self.note.message, check: self.checked.check_version, resolve: self.flags.resolve() };
        let goal = update_spec(client, &self.service, how, |old| edit(&self.flags, &networks, old)).await?;
        if self.wait.detached() { Ok(()) } else { wait(client, vec![goal], &self.wait).await }
    }
}

impl Update {
    /// Returns an error if `--rollback` is combined with other changes, as Docker does.
    async fn check_no_other_changes(&self, client: &Client, networks: &NetworkIds) -> Result<(), Failure> {
        let old = client.one::<ServiceView>(&self.service).await?;
        let mut new = edit(&self.flags, networks, old.spec())?;
        new.update = new.update.with_canaries_of(old.spec().update);
        if new == **old.spec() { Ok(()) } else { Err(Failure::usage("--rollback cannot be combined with other changes")) }
    }
}

/// Options for submitting an update.
#[derive(Debug, Clone, Copy)]
pub(super) struct UpdateOptions<'a> {
    /// The reason for the change, recorded in the history.
    pub(super) message: &'a str,
    /// The version that the service must still have.
    pub(super) check: Option<u64>,
    /// Whether to resolve the image tag to a digest.
    pub(super) resolve: pb::Resolve,
}

/// Applies `edit` to the service's current spec and submits the result. After a conflict, retries
/// with the latest spec.
pub(super) async fn update_spec(
    client: &Client,
    reference: &str,
    how: UpdateOptions<'_>,
    edit: impl Fn(&ServiceSpec) -> Result<ServiceSpec, Failure>,
) -> Result<WaitGoal, Failure> {
    // With `--check-version`, only that version may be changed, so a conflict is final.
    let mut tries = if how.check.is_some() { 1 } else { MAX_ATTEMPTS };
    loop {
        let service = client.one::<ServiceView>(reference).await?;
        let ended = client.ended_task_ids(&service).await?;
        let spec = edit(service.spec())?;
        tries -= 1;
        match send(client, &service, &spec, how).await {
            Err(failure) if failure.exit == Exit::Conflict && tries > 0 => {}
            Err(failure) => return Err(failure),
            Ok(changed) => {
                // Compare the spec that the managers stored, because a tag may resolve to the same
                // digest as before.
                let rolled = changed.spec().task != service.spec().task || spec.ports != service.spec().ports;
                let version = changed.service.spec_version;
                let forced = spec.task.force_update != service.spec().task.force_update;
                let run = forced.then(|| service.service.job.as_ref().map_or(0, |job| job.iteration) + 1);
                return Ok(WaitGoal {
                    name: spec.name,
                    version,
                    floor: rolled.then_some(version),
                    ended,
                    rollback: false,
                    run,
                    ..WaitGoal::default()
                });
            }
        }
    }
}

async fn send(client: &Client, service: &ServiceView, spec: &ServiceSpec, how: UpdateOptions<'_>) -> Result<ServiceView, Failure> {
    let request = pb::UpdateServiceRequest {
        reference: service.service.id.to_string(),
        expect: how.check.unwrap_or(service.service.meta.version.0),
        spec: Some(spec.into()),
        request_id: request_id(),
        message: how.message.to_owned(),
        resolve: how.resolve.into(),
    };
    let changed = call_with_timeout(client.control().update_service(request)).await?;
    changed.warnings.iter().for_each(|warning| print::status(&format!("warning: {warning}")));
    service_from_response(changed.service)
}
