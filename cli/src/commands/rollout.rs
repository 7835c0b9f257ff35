//! `cluster rollout`: monitors and controls the rolling update of a service.

use clap::{Args, Subcommand};
use cluster_api::pb;
use cluster_client::update::{control_update, current_update_goal};
use cluster_client::{Client, Failure, ServiceView};

use crate::commands::batch::BatchResults;
use crate::print;
use crate::render::age;
use crate::render::pretty;
use crate::watch::{WaitFlags, wait};

/// Subcommands of `cluster rollout`.
#[derive(Debug, Subcommand)]
pub(crate) enum Rollout {
    /// Show the status of a service's latest update
    Status(Status),
    /// Pause a rolling update
    Pause(Pause),
    /// Resume a paused update and reset its failure count
    Resume(ContinueArgs),
    /// Promote a canary update to the remaining replicas
    Promote(ContinueArgs),
}

/// Arguments of `cluster rollout status`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Wait for an update that was started with --detach
  cluster rollout status --watch web")]
pub(crate) struct Status {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Wait for the update to finish
    #[arg(short, long)]
    watch: bool,
    #[command(flatten)]
    wait: WaitFlags,
}

/// Arguments of `cluster rollout pause`.
#[derive(Debug, Args)]
pub(crate) struct Pause {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

/// Arguments of `cluster rollout resume` and `cluster rollout promote`.
#[derive(Debug, Args)]
pub(crate) struct ContinueArgs {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    service: String,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Rollout {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Status(status) => status.run(client).await,
            Self::Pause(pause) => pause.run(client).await,
            Self::Resume(flags) => flags.run(client, pb::Steer::Resume).await,
            Self::Promote(flags) => flags.run(client, pb::Steer::Promote).await,
        }
    }
}

impl Status {
    async fn run(self, client: &Client) -> Result<(), Failure> {
        let view = client.allow_stale().one::<ServiceView>(&self.service).await?;
        print::data(&pretty::rollout(&view, age::now()))?;
        let over = view.service.update.as_ref().is_none_or(|update| update.state.is_completed());
        if self.watch && !over { follow(client, view, &self.wait).await } else { Ok(()) }
    }
}

impl Pause {
    async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut each = BatchResults::default();
        for reference in &self.services {
            if let Some(view) = each.record(control_update(client, reference, pb::Steer::PauseRollout).await) {
                print::status(&format!("ok  paused the update of {0}. To resume it: cluster rollout resume {0}", view.name()));
            }
        }
        each.finish()
    }
}

impl ContinueArgs {
    async fn run(self, client: &Client, how: pb::Steer) -> Result<(), Failure> {
        let view = control_update(client, &self.service, how).await?;
        if self.wait.detached() { Ok(()) } else { follow(client, view, &self.wait).await }
    }
}

/// Waits for the service's current update to finish.
async fn follow(client: &Client, view: ServiceView, flags: &WaitFlags) -> Result<(), Failure> {
    wait(client, vec![current_update_goal(client, &view).await?], flags).await
}
