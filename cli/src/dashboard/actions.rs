//! The changes that a page can request. The managers decide whether the user may make them.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use cluster_api::pb;
use cluster_client::alerts::ChannelView;
use cluster_client::deploy::{DeployPlan, PlanOptions};
use cluster_client::releases::{self, Derivation};
use cluster_client::update::{self, UpdateOptions};
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::alert::{ChannelKind, Severity};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Streaming;

use super::socket::Output;
use super::{PastedProject, plan, revisions, stacks};
use crate::spec::edit::forced;

/// The message in the history of a service or stack.
pub(super) const MESSAGE: &str = "from the dashboard";

/// An action with the field `approved` first sends its plan. It changes something only if the page returns that plan.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Action {
    Scale { service: String, replicas: u64 },
    Restart { service: String },
    RollBack { service: String, revision: Option<u64>, approved: Option<Value> },
    RollBackStack { stack: String, to: Option<u64>, approved: Option<Value> },
    PromoteStack { stack: String, from: String, approved: Option<Value> },
    SetVariable { stack: String, name: String, value: String, plain: bool },
    RemoveVariable { stack: String, name: String },
    ClosePreview { stack: String },
    RotateSecret { secret: String, value: String },
    AddChannel { name: String, url: String },
    TestChannel { channel: String },
    RemoveChannel { channel: String },
    PredictDrain { node: String },
    Promote { service: String },
    Resume { service: String },
    Drain { node: String },
    Activate { node: String },
    BackUp { volume: String },
    Restore { volume: String, backup: Option<String>, preview: bool },
    Deploy { project: PastedProject, approved: Option<Value> },
    Silence { target: String, hours: u32 },
    Unsilence { id: String },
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
            Self::RollBack { service, revision, approved } => roll_back(client, &service, revision, approved, output).await?,
            Self::RollBackStack { stack, to, approved } => {
                let rollback = Derivation::Rollback { to, restores_secrets: false, runs_jobs: false, overwrite: Vec::new() };
                stacks::derive(client, &stack, rollback, approved, output).await?;
            }
            Self::PromoteStack { stack, from, approved } => {
                let promotion = Derivation::Promotion(pb::ReleaseSource { stack: from, number: 0 });
                stacks::derive(client, &stack, promotion, approved, output).await?;
            }
            Self::SetVariable { stack, name, value, plain } => {
                let (plain, values) = (Vec::from_iter(plain.then(|| name.clone())), [(name, value)].into());
                stacks::set_variables(client, pb::SetVariablesRequest { stack, values, plain, ..Default::default() }, output).await?;
            }
            Self::RemoveVariable { stack, name } => {
                stacks::set_variables(client, pb::SetVariablesRequest { stack, removed: vec![name], ..Default::default() }, output).await?;
            }
            Self::ClosePreview { stack } => releases::close_preview(client, &stack, false).await?,
            Self::RotateSecret { secret, value } => rotate_secret(client, secret, value).await?,
            Self::AddChannel { name, url } => add_channel(client, name, url, output).await?,
            Self::TestChannel { channel } => {
                call_with_timeout(alerting.test_channel(pb::TestChannelRequest { reference: channel, request_id: request_id() })).await?;
                send_lines(output, vec!["The channel accepted the message.".to_owned()]).await;
            }
            Self::RemoveChannel { channel } => drop(call_with_timeout(alerting.remove_channel(removal(channel))).await?),
            Self::PredictDrain { node } => send_lines(output, immovable(client, node).await?).await,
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
                    Some(pb::BackupSelector { volume, target: String::new(), choice: backup.map(pb::backup_selector::Choice::Id) });
                let request = pb::RestoreVolumeRequest { backup, dry_run: preview, ..pb::RestoreVolumeRequest::default() };
                follow(control.restore_volume(request).await?.into_inner(), output).await?;
            }
            Self::Deploy { project, approved } => deploy(client, &project, approved, output).await?,
            Self::Silence { target, hours } => {
                let (duration_ms, message) = (u64::from(hours) * 3_600_000, MESSAGE.to_owned());
                let request = pb::AddSilenceRequest { request_id: request_id(), target, rule: String::new(), duration_ms, message };
                call_with_timeout(alerting.add_silence(request)).await?;
            }
            Self::Unsilence { id } => drop(call_with_timeout(alerting.remove_silence(removal(id))).await?),
        }
        Ok(())
    }
}

fn removal(reference: String) -> pb::RemoveNamedRequest {
    pb::RemoveNamedRequest { reference, request_id: request_id() }
}

async fn roll_back(client: &Client, service: &str, to: Option<u64>, approved: Option<Value>, output: &Output) -> Result<(), Failure> {
    let (target, planned) = revisions::rollback_plan(client, service, to).await?;
    if plan::is_approved(&planned, approved, output).await? {
        update::roll_back(client, service, Some(target), MESSAGE.to_owned()).await?;
    }
    Ok(())
}

async fn rotate_secret(client: &Client, reference: String, value: String) -> Result<(), Failure> {
    let (kind, data, message) = (pb::ValueKind::from(cluster_types::FileKind::Secret).into(), value.into_bytes(), MESSAGE.to_owned());
    let request = pb::WriteValueRequest { kind, reference, data, message, request_id: request_id(), ..Default::default() };
    call_with_timeout(client.control().write_value(request)).await.map(drop)
}

async fn add_channel(client: &Client, name: String, url: String, output: &Output) -> Result<(), Failure> {
    let (signing_key, min_severity) = (rand::random::<[u8; 32]>().to_vec(), Severity::Warning.word().to_owned());
    let secret = format!("The signing secret is shown only once: whsec_{}", BASE64_STANDARD.encode(&signing_key));
    let request = pb::AddChannelRequest { name, url, signing_key, min_severity, request_id: request_id(), ..Default::default() };
    let ChannelView { content, .. } = call_with_timeout(client.alerting().add_channel(request)).await?.try_into()?;
    let secret = if content.kind == ChannelKind::Webhook.word() { secret } else { String::new() };
    send_lines(output, vec![format!("{} accepted a test message.", content.host), secret]).await;
    Ok(())
}

/// Names what a drain would leave on a node: that which the other nodes could not take over if the node were lost.
async fn immovable(client: &Client, node: String) -> Result<Vec<String>, Failure> {
    let prediction = client.read(client.control().what_if(pb::WhatIfRequest { lose: vec![node], ..Default::default() })).await?;
    let is_here = |service: &&pb::ServiceOutcome| prediction.lost.iter().any(|host| service.before.contains_key(host));
    let stuck = prediction.services.iter().filter(is_here).filter(|service| !service.waiting.is_empty());
    let services = stuck.map(|service| format!("{} cannot move, because no other node can run it.", service.name));
    Ok(services
        .chain(prediction.volumes.iter().map(|volume| format!("The volume {} stays on {}.", volume.name, volume.hostname)))
        .collect())
}

pub(super) async fn send_lines(output: &Output, lines: Vec<String>) {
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

async fn deploy(client: &Client, project: &PastedProject, approved: Option<Value>, output: &Output) -> Result<(), Failure> {
    let stack = project.load(BTreeMap::new(), cluster_client::variables::for_loading(client).await?)?;
    let release = pb::ReleaseOptions { may_undo: true, ..pb::ReleaseOptions::default() };
    let planned = DeployPlan::new(client, &stack, PlanOptions { release, ..PlanOptions::new(true, pb::Resolve::Always) }, &|_| ()).await?;
    let mut response = planned.response(|_, _| true);
    response.notes.extend(stack.notes.iter().map(ToString::to_string));
    if plan::is_approved(&response, approved, output).await? {
        planned.apply(MESSAGE, &|_| ()).await?.detach(&|_| ()).await?;
    }
    Ok(())
}
