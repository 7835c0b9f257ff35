//! `cluster secret update` and `cluster config update`: write a new version and roll it out to the
//! services that use it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, ServiceView, VersionedFileResource, VersionedFileView, call_with_timeout, request_id};

use super::read_content;
use crate::commands::service::message::MessageFlag;
use crate::print;
use crate::watch::progress::WaitGoal;
use crate::watch::{WaitFlags, wait};

/// Arguments of `cluster secret update` and `cluster config update`.
#[derive(Debug, Args)]
pub(crate) struct Update {
    /// Name or ID
    name: String,
    /// File with the new content, or - for standard input
    file: PathBuf,
    /// Do not update the services; they keep their current version
    #[arg(long)]
    no_restart: bool,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Update {
    /// Writes the new version and waits until the services have been updated.
    pub(crate) async fn run<K: VersionedFileResource>(self, client: &Client) -> Result<(), Failure> {
        let data = read_content(&self.file)?;
        let mut ended = BTreeMap::new();
        for (service, _) in client.one::<VersionedFileView<K>>(&self.name).await?.users {
            let view = client.one::<ServiceView>(&service).await?;
            ended.insert(service, client.ended_task_ids(&view).await?);
        }
        let request = pb::WriteValueRequest {
            kind: pb::ValueKind::from(K::KIND).into(),
            reference: self.name.clone(),
            data,
            only_write: self.no_restart,
            message: self.note.message,
            request_id: request_id(),
            plan_only: false,
        };
        let written = call_with_timeout(client.control().write_value(request)).await?;
        let view = VersionedFileView::<K>::try_from(written.value.unwrap_or_default())?;
        print::status(&update_summary(&view, written.is_new, &written.services));
        if self.wait.detached() || written.services.is_empty() {
            return Ok(());
        }
        let mut goals = Vec::new();
        for service in written.services {
            let version = client.one::<ServiceView>(&service).await?.service.spec_version;
            let ended = ended.remove(&service).unwrap_or_default();
            goals.push(WaitGoal { name: service, version, floor: Some(version), ended, rollback: false, ..WaitGoal::default() });
        }
        wait(client, goals, &self.wait).await
    }
}

/// Formats the outcome as one line.
fn update_summary<K: VersionedFileResource>(view: &VersionedFileView<K>, is_new: bool, services: &[String]) -> String {
    let (noun, name, number) = (K::NOUN, &view.named.name, view.latest_version());
    let has = if is_new {
        format!("{noun} {name} updated to version {number}")
    } else {
        format!("{noun} {name} is unchanged at version {number}")
    };
    let behind: Vec<&str> = view
        .users
        .iter()
        .filter(|(service, has)| *has != number && !services.contains(service))
        .map(|(service, _)| service.as_str())
        .collect();
    let next = match (services.is_empty(), behind.is_empty()) {
        (false, _) => format!("; rolling it out to {}", services.join(", ")),
        (true, false) => format!("; still using an older version: {}", behind.join(", ")),
        (true, true) => String::new(),
    };
    format!("{has}{next}")
}
