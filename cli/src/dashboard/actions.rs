//! The changes that a page can request. The managers decide whether the user may make them.

use std::collections::BTreeMap;

use cluster_api::pb;
use cluster_client::deploy::{DeployPlan, PlanOptions};
use cluster_client::update::{self, UpdateOptions};
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use serde::Deserialize;
use serde_json::json;
use tonic::Streaming;

use super::PastedProject;
use super::socket::Output;
use crate::render;
use crate::spec::edit::forced;

/// The message in the history of a service.
const MESSAGE: &str = "from the dashboard";

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Action {
    Scale {
        service: String,
        replicas: u64,
    },
    Restart {
        service: String,
    },
    RollBack {
        service: String,
        revision: Option<u64>,
    },
    Promote {
        service: String,
    },
    Resume {
        service: String,
    },
    Drain {
        node: String,
    },
    Activate {
        node: String,
    },
    BackUp {
        volume: String,
    },
    Restore {
        volume: String,
        backup: String,
        preview: bool,
    },
    /// Sends the plan, or applies it if it equals the plan that the user has `approved`.
    Deploy {
        project: PastedProject,
        approved: Option<String>,
    },
    Silence {
        target: String,
        hours: u32,
    },
    Unsilence {
        id: String,
    },
}

impl Action {
    /// Returns once a backup or restore has finished, or the managers have accepted another change.
    pub(super) async fn run(self, client: &Client, output: &Output) -> Result<(), Failure> {
        let (mut control, mut alerting) = (client.control(), client.alerting());
        let options = UpdateOptions { message: MESSAGE, check: None, resolve: pb::Resolve::Changed };
        match self {
            Self::Scale { service, replicas } => {
                send_lines(output, update::scale(client, &service, replicas, MESSAGE, None).await?.warnings).await
            }
            Self::Restart { service } => {
                send_lines(output, update::update_spec(client, &service, options, |old| Ok(forced(old))).await?.warnings).await
            }
            Self::RollBack { service, revision } => drop(update::roll_back(client, &service, revision, MESSAGE.to_owned()).await?),
            Self::Promote { service } => drop(update::control_update(client, &service, pb::Steer::Promote).await?),
            Self::Resume { service } => drop(update::control_update(client, &service, pb::Steer::Resume).await?),
            Self::Drain { node } => set_availability(client, node, pb::Availability::Drain).await?,
            Self::Activate { node } => set_availability(client, node, pb::Availability::Active).await?,
            Self::BackUp { volume } => {
                follow(control.back_up_volume(pb::BackUpVolumeRequest { volume, ..Default::default() }).await?.into_inner(), output)
                    .await?;
            }
            Self::Restore { volume, backup, preview } => {
                let backup =
                    Some(pb::BackupSelector { volume, target: String::new(), choice: Some(pb::backup_selector::Choice::Id(backup)) });
                let request = pb::RestoreVolumeRequest { backup, dry_run: preview, ..pb::RestoreVolumeRequest::default() };
                follow(control.restore_volume(request).await?.into_inner(), output).await?;
            }
            Self::Deploy { project, approved } => deploy(client, &project, approved, output).await?,
            Self::Silence { target, hours } => {
                let (duration_ms, message) = (u64::from(hours) * 3_600_000, MESSAGE.to_owned());
                let request = pb::AddSilenceRequest { request_id: request_id(), target, rule: String::new(), duration_ms, message };
                call_with_timeout(alerting.add_silence(request)).await?;
            }
            Self::Unsilence { id } => {
                call_with_timeout(alerting.remove_silence(pb::RemoveNamedRequest { reference: id, request_id: request_id() })).await?;
            }
        }
        Ok(())
    }
}

async fn send_lines(output: &Output, lines: Vec<String>) {
    for line in lines {
        if !line.is_empty() {
            output.json(json!({ "Line": line })).await;
        }
    }
}

async fn set_availability(client: &Client, reference: String, availability: pb::Availability) -> Result<(), Failure> {
    // The deadline of an earlier drain must not apply.
    let drain = (availability == pb::Availability::Drain).then_some(pb::DrainSpec { max_unavailable: 1, deadline_ms: None });
    let request =
        pb::UpdateNodeRequest { reference, availability: Some(availability.into()), drain, request_id: request_id(), ..Default::default() };
    call_with_timeout(client.control().update_node(request)).await.map(drop)
}

async fn follow(mut messages: Streaming<pb::BackupProgress>, output: &Output) -> Result<(), Failure> {
    while let Some(progress) = messages.message().await? {
        output.json(json!({ "Activity": progress.activity })).await;
        send_lines(output, vec![progress.warning, progress.outcome]).await;
        if progress.is_done {
            return Ok(());
        }
    }
    Err(Failure::new("E0503", "lost the connection to the leader during the operation").fix("check the volume before you repeat it"))
}

async fn deploy(client: &Client, project: &PastedProject, approved: Option<String>, output: &Output) -> Result<(), Failure> {
    let stack = project.load(BTreeMap::new())?;
    let plan =
        DeployPlan::new(client, &stack, PlanOptions { prune: true, resolve: pb::Resolve::Always, is_rollback: false }, &|_| ()).await?;
    let response = plan.response(|_, _| true);
    let text = render::stack::plan(&stack.name, &response);
    match approved {
        None => {
            let lines = [text].into_iter().chain(response.warnings).chain(stack.notes.iter().map(ToString::to_string)).collect();
            send_lines(output, lines).await;
            Ok(())
        }
        Some(approved) if approved == text => plan.apply(MESSAGE, &|_| ()).await?.detach(&|_| ()).await,
        Some(_) => Err(Failure::usage("the plan has changed since you saw it, so nothing was deployed").fix("show the plan again")),
    }
}
