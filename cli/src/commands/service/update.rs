//! `cluster service update`: changes the spec of a service.

use clap::Args;
use cluster_client::update::{Accepted, UpdateOptions, update_spec};
use cluster_client::{Client, Failure, NetworkView, ServiceView};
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
        let service = client.one::<ServiceView>(&self.service).await?;
        let edit = |old: &ServiceSpec| edit(&self.flags, &networks, old, service.service.holds_canaries());
        if self.checked.dry.dry_run {
            let spec = edit(service.spec())?;
            return preview(client, Some(&service), &spec, self.flags.resolve(), self.checked.dry.format, |_| false).await;
        }
        let how = UpdateOptions { message: &self.note.message, check: self.checked.check_version, resolve: self.flags.resolve() };
        let goal = submit(client, &self.service, how, edit).await?;
        if self.wait.detached() { Ok(()) } else { wait(client, vec![goal], &self.wait).await }
    }
}

impl Update {
    /// Returns an error if `--rollback` is combined with other changes, as Docker does.
    async fn check_no_other_changes(&self, client: &Client, networks: &NetworkIds) -> Result<(), Failure> {
        let old = client.one::<ServiceView>(&self.service).await?;
        let mut new = edit(&self.flags, networks, old.spec(), false)?;
        new.update = new.update.with_canaries_of(old.spec().update);
        if new == **old.spec() { Ok(()) } else { Err(Failure::usage("--rollback cannot be combined with other changes")) }
    }
}

/// Submits an update, prints its warnings, and returns the goal to wait for.
pub(super) async fn submit(
    client: &Client,
    reference: &str,
    how: UpdateOptions<'_>,
    edit: impl Fn(&ServiceSpec) -> Result<ServiceSpec, Failure>,
) -> Result<WaitGoal, Failure> {
    Ok(print_warnings(update_spec(client, reference, how, edit).await?))
}

/// Prints the warnings of an accepted change, and returns the goal to wait for.
pub(super) fn print_warnings(accepted: Accepted) -> WaitGoal {
    accepted.warnings.iter().for_each(|warning| print::status(&format!("warning: {warning}")));
    accepted.goal
}
