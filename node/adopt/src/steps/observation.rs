//! Watches the side that has just started, because a container can pass every check and fail a moment later.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use cluster_types::adoption::Step;
use cluster_types::{TaskId, TaskState};
use futures::future::try_join_all;
use serde_json::Value;
use tokio::time::Instant;

use super::duplicates::SERVICE_NAME_LABEL;
use super::{Work, until};
use crate::host::Operation;
use crate::hosts::failed;
use crate::json::text;

/// How long the services must run without a failure. A deploy observes them for as long.
const PERIOD: Duration = Duration::from_secs(5);

impl Work<'_> {
    /// Completes a step that has started one side, while clients are already served. A failure begins the period again,
    /// since a container may have started before its database.
    pub(crate) async fn observe(&self) -> Result<()> {
        self.release().await;
        let attempt = || async { if self.step == Step::Start { self.observe_cluster().await } else { self.observe_docker().await } };
        let result = until(self.plan.timeout, attempt).await;
        if result.is_err() {
            // The next step stops the services at once.
            self.hold().await.unwrap_or_else(|error| tracing::warn!(adoption = self.name, "failed to hold the ports: {error:#}"));
        }
        result.context("the services did not keep running")
    }

    async fn observe_cluster(&self) -> Result<()> {
        let before = self.failed_tasks().await?;
        self.check_serving().await?;
        tokio::time::sleep(PERIOD).await;
        match self.failed_tasks().await?.into_iter().find(|(id, _)| !before.contains_key(id)) {
            Some((_, failure)) => bail!(failure),
            None => Ok(()),
        }
    }

    /// Describes the failed tasks of the services that Docker ran.
    async fn failed_tasks(&self) -> Result<BTreeMap<TaskId, String>> {
        let mut failures = BTreeMap::new();
        for view in self.services().await?.iter().filter(|view| self.plan.goals.get(view.name()).is_some_and(|goal| goal.running > 0)) {
            for task in self.hosts.client.tasks_of(view).await.map_err(failed)?.into_iter().map(|view| view.task) {
                if task.status.state == TaskState::Failed {
                    failures.insert(task.id, format!("{} has failed: {}", view.name(), task.status.error.as_deref().unwrap_or_default()));
                }
            }
        }
        Ok(failures)
    }

    async fn observe_docker(&self) -> Result<()> {
        let (began, check) = (Instant::now(), || futures::future::try_join(self.check_services(), self.check_containers()));
        check().await?;
        // On a slow host, a container can fail while the others are still being checked.
        let watch = |node| async move {
            let crashes: Vec<Value> = self.hosts.ask(node, Operation::WatchCrashes { earlier: began.elapsed(), period: PERIOD }).await?;
            let services = || self.servers().filter(|it| it.goal.running > 0);
            let containers = || self.plan.containers.iter().filter(|it| it.node == node && it.goal.running > 0);
            let is_own = |crash: &&Value| {
                services().any(|it| it.spec["Name"] == crash[SERVICE_NAME_LABEL]) || containers().any(|it| crash["name"] == it.name)
            };
            match crashes.iter().find(is_own) {
                Some(crash) => bail!("{} has exited in Docker with code {}", text(&crash["name"]), text(&crash["exitCode"])),
                None => Ok(()),
            }
        };
        try_join_all(self.participants().await?.into_iter().map(watch)).await?;
        check().await.map(drop)
    }
}
