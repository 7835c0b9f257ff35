//! `cluster service rollback`: restores an earlier spec as a new revision.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, ServiceView, call_with_timeout, request_id, service_from_response};

use super::message::MessageFlag;
use crate::print;
use crate::watch::progress::WaitGoal;
use crate::watch::{WaitFlags, wait};

/// Arguments of `cluster service rollback`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Roll back to the previous revision
  cluster service rollback web

  # Roll back to a revision from `cluster service history web`
  cluster service rollback --to 3 web")]
pub(crate) struct Rollback {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Revision to restore, as listed by `cluster service history` [default: the previous revision]
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Rollback {
    /// Starts the rollback and waits for it to finish.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        roll_back(client, &self.service, self.to, self.note.message, &self.wait).await
    }
}

/// Rolls a service back to revision `to`, or to the previous revision.
pub(super) async fn roll_back(
    client: &Client,
    reference: &str,
    to: Option<u64>,
    message: String,
    flags: &WaitFlags,
) -> Result<(), Failure> {
    let service = client.one::<ServiceView>(reference).await?;
    let ended = client.ended_task_ids(&service).await?;
    let reference = service.service.id.to_string();
    let request = pb::RollBackServiceRequest { reference, to: to.unwrap_or(0), message, request_id: request_id() };
    let changed = service_from_response(call_with_timeout(client.control().roll_back_service(request)).await?.service)?;
    let (old, new) = (service.service.history.last(), changed.service.history.last());
    if let (Some(old), Some(new)) = (old, new) {
        let restores = new.restores.map(|number| format!(" (restores revision {number})")).unwrap_or_default();
        print::status(&format!("{}  revision {} -> {}{restores}", changed.name(), old.number, new.number));
    }
    if flags.detached() {
        return Ok(());
    }
    let version = changed.service.spec_version;
    let rolled = changed.spec().task != service.spec().task || changed.spec().ports != service.spec().ports;
    let goal = WaitGoal {
        name: changed.name().to_owned(),
        version,
        floor: rolled.then_some(version),
        ended,
        rollback: true,
        ..WaitGoal::default()
    };
    wait(client, vec![goal], flags).await
}
