//! Runs on the leader, performs the steps of each adoption that is not over, and records them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_client::adoptions::{self, AdoptionRecord};
use cluster_client::{Client, NodeView};
use cluster_types::adoption::{Adoption, Step};
use tokio_util::task::AbortOnDropHandle;

use crate::host::Operation;
use crate::hosts::{Hosts, failed};
use crate::plan::Plan;
use crate::steps::{RETRY_TIMEOUT, Work, until};

/// How often the record is checked for a change by a user, and the pause before a failed step is repeated.
const INTERVAL: Duration = Duration::from_millis(500);

/// The tasks that drive the adoptions.
pub struct Drivers {
    client: Client,
    running: BTreeMap<String, AbortOnDropHandle<()>>,
}

impl Drivers {
    /// Creates the drivers of a daemon. `client` is connected to it.
    #[must_use]
    pub fn new(client: &Client) -> Self {
        Self { client: client.clone(), running: BTreeMap::new() }
    }

    /// Drives exactly these adoptions from now on. Only the leader may name any.
    pub fn follow(&mut self, names: BTreeSet<String>) {
        self.running.retain(|name, task| names.contains(name) && !task.is_finished());
        for name in names {
            let start = |name: &String| AbortOnDropHandle::new(cluster_async::spawn(run(self.client.clone(), name.clone())));
            self.running.entry(name).or_insert_with_key(start);
        }
    }
}

async fn run(client: Client, name: String) {
    while let Err(error) = drive(&client, &name).await {
        tracing::info!(adoption = name, "reading the adoption again: {error:#}");
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Performs steps until the adoption is over. Fails if its record cannot be written, or another has changed it.
async fn drive(client: &Client, name: &str) -> Result<()> {
    let found = adoptions::list(client, name).await.map_err(failed)?.pop();
    let Some(mut record) = found.filter(|record| !record.adoption.step.is_final()) else { return Ok(()) };
    // With the new version, the hosts refuse what a former leader still sends.
    adoptions::write(client, &mut record).await.map_err(failed)?;
    while !record.adoption.step.is_final() {
        let plan = read_plan(client, &record.adoption).await?;
        let hosts = Hosts::new(client, (name.to_owned(), (record.created, record.version)), plan.hosts.clone());
        let work = Work { name, step: record.adoption.step, plan: &plan, hosts };
        let after = tokio::select! {
            after = proceed(&work, record.adoption.clone()) => after?,
            () = changed(client, &record) => anyhow::bail!("another request has changed it"),
        };
        let before = std::mem::replace(&mut record.adoption, after);
        if record.adoption.step.is_final() {
            record_for_other_stacks(client, &record).await?;
            record.adoption.stacks.retain(|stack| stack == name);
        }
        if record.adoption != before {
            adoptions::write(client, &mut record).await.map_err(failed)?;
        }
    }
    Ok(())
}

/// Stores the result under the name of each stack, where it stays until that stack is adopted again in any group.
async fn record_for_other_stacks(client: &Client, record: &AdoptionRecord) -> Result<()> {
    let known = adoptions::list(client, "").await.map_err(failed)?;
    for stack in record.adoption.stacks.iter().filter(|stack| **stack != record.name) {
        let version = known.iter().find(|it| it.name == *stack).map_or(0, |it| it.version);
        let adoption = Adoption { stacks: [stack.clone()].into(), ..record.adoption.clone() };
        adoptions::write(client, &mut AdoptionRecord { name: stack.clone(), version, adoption, ..Default::default() })
            .await
            .map_err(failed)?;
    }
    Ok(())
}

/// A host that has left the cluster and joined again has another ID, which replaces the old one everywhere.
pub(crate) async fn read_plan(client: &Client, adoption: &Adoption) -> Result<Plan> {
    let mut text = String::from_utf8_lossy(adoption.plan.bytes()).into_owned();
    let plan: Plan = serde_json::from_str(&text).context("cannot read the plan")?;
    let (nodes, hosts) = (client.all::<NodeView>().await.map_err(failed)?, Hosts::new(client, Default::default(), plan.hosts.clone()));
    for (old, name) in plan.hosts.iter().filter(|(id, _)| nodes.iter().all(|view| view.node.id != **id)) {
        let new = nodes.iter().map(|view| &view.node).find(|it| it.description.hostname == *name && !plan.hosts.contains_key(&it.id));
        if let Some(new) = new
            && hosts.ask(new.id, Operation::HasDocker).await.unwrap_or(false)
        {
            text = text.replace(&old.to_string(), &new.id.to_string());
        }
    }
    Ok(serde_json::from_str(&text)?)
}

/// Returns the adoption after its current step. While it rests, that is after Docker has started a duplicate.
async fn proceed(work: &Work<'_>, mut adoption: Adoption) -> Result<Adoption> {
    if adoption.step == Step::Switched {
        adoption.warn(work.watch_docker(&adoption.error).await);
        return Ok(adoption);
    }
    tracing::info!(adoption = work.name, step = work.step.word(), "performing a step");
    // A step that keeps failing must not leave clients waiting forever.
    let is_holding = work.step.holds_ports() && adoption.error.is_empty();
    let is_start = matches!(work.step, Step::Start | Step::StartDocker);
    let timeout = if is_start { RETRY_TIMEOUT.min(work.plan.timeout) } else { RETRY_TIMEOUT };
    let attempts = async {
        // A single attempt to copy images can outlast the timeout, and nobody waits while it is repeated.
        if matches!(work.step, Step::Prepare | Step::PrepareReturn)
            && let Ok(changed) = Box::pin(work.perform()).await
        {
            return Ok(changed);
        }
        until(timeout, || work.perform()).await
    };
    let result = tokio::select! {
        result = attempts => result,
        () = work.keep_holding(), if is_holding => return Ok(adoption),
    };
    let result = match result {
        // After a turn, no other side is left to take over.
        Ok(changed) if is_start && adoption.reversed_by.is_empty() => work.observe().await.map(|()| changed),
        other => other,
    };
    match result {
        Ok(changed) => {
            if let Some(plan) = changed {
                adoption.plan = serde_json::to_vec(&plan)?.into();
            }
            adoption.advance();
        }
        Err(error) => {
            tracing::warn!(adoption = work.name, step = work.step.word(), "a step has failed: {error:#}");
            adoption.fail(format!("{error:#}"));
            if !adoption.error.is_empty() {
                work.release().await;
            }
        }
    }
    Ok(adoption)
}

/// Completes once the stored record is newer than this one.
async fn changed(client: &Client, record: &AdoptionRecord) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if adoptions::list(client, "").await.is_ok_and(|all| all.iter().any(|it| it.name == record.name && it.version > record.version)) {
            return;
        }
    }
}
