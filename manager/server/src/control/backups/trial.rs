//! Runs a trial: an isolated copy of a service's container, on scratch volumes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb::backup_job::What;
use cluster_api::{ApiError, pb};
use cluster_backup_store::Access;
use cluster_decide::storage::backup::{TrialState, trial, trial_state};
use cluster_types::backup::FailureReason;
use cluster_types::{Author, Change, NodeId, Object, ObjectKey, Service, ServiceId, TaskId};
use tokio::time::timeout;

use super::failed;
use super::repository::{self, Opened};
use super::run::Run;

/// How long the image may take to download, and the container to become healthy.
const START_TIMEOUT: Duration = Duration::from_secs(1_800);
/// How long a container must keep running to count as started, if a health check does not prove that.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// A trial whose container is running, and is healthy if it has a health check.
pub(super) struct RunningTrial<'r> {
    run: &'r Run,
    service: ServiceId,
    node: NodeId,
    task: TaskId,
    pub(super) has_health_check: bool,
}

impl<'r> RunningTrial<'r> {
    /// Starts a copy of `original`. `scratch` has the scratch volume for each real volume, by name.
    pub(super) async fn start(
        run: &'r Run,
        original: &Service,
        node: NodeId,
        scratch: &BTreeMap<String, String>,
    ) -> Result<Self, ApiError> {
        run.activity(format!("starting an isolated copy of service {}", original.spec.name));
        let planned = trial(&run.view(), original, run.id(), node, scratch).map_err(failed)?;
        let (service, author) = (ServiceId::from_bits(rand::random()), Author { by: "restore".to_owned(), message: String::new() });
        let created = Object::Service(Arc::new(Service::new(service, planned.spec, author)));
        run.propose(planned.empty_volumes.into_iter().map(Object::Named).chain([created]).map(Change::Create).collect()).await?;
        let started = run.wait_for(|view| match trial_state(view, service, run.control.core.clock.now()) {
            TrialState::Starting => None,
            TrialState::Ready { task, has_health_check } => Some(Ok(Self { run, service, node, task, has_health_check })),
            TrialState::Failed(reason) => Some(Err(reason)),
        });
        let outcome = timeout(START_TIMEOUT, started).await.unwrap_or_else(|_| Err("it did not become healthy in time".into()));
        outcome.map_err(|reason| trial_failed(&format!("service {}", original.spec.name), &reason))
    }

    /// Checks that the container keeps running. Database images also restart their server once
    /// after they have initialized an empty volume.
    pub(super) async fn settle(&self) -> Result<(), ApiError> {
        let ended = self.run.wait_for(|view| match trial_state(view, self.service, self.run.control.core.clock.now()) {
            TrialState::Failed(reason) => Some(reason),
            TrialState::Starting | TrialState::Ready { .. } => None,
        });
        timeout(SETTLE_TIME, ended).await.map_or(Ok(()), |reason| Err(trial_failed("the service", &reason)))
    }

    /// Runs a command in the container. The dump in `input`, if there is one, is its standard input.
    pub(super) async fn execute(&self, command: Vec<String>, input: &[(&Opened, &str)]) -> Result<(), ApiError> {
        let what = What::Command(pb::CommandJob { task: self.task.to_string(), command });
        self.run.finish(&mut repository::start(self.run, self.node, what, input, Access::Read).await?).await.map(drop)
    }

    /// Stops the container, and waits until it has exited.
    pub(super) async fn stop(self) -> Result<(), ApiError> {
        let volumes = self.run.view().task(self.task).map(|task| task.volumes.clone()).unwrap_or_default();
        self.run.propose(vec![Change::Remove { key: ObjectKey::Service(self.service), expect: None }]).await?;
        self.run.wait_for(|view| volumes.iter().all(|volume| view.volume_user(*volume).is_none()).then_some(())).await;
        Ok(())
    }
}

fn trial_failed(service: &str, reason: &FailureReason) -> ApiError {
    failed(format!("an isolated copy of {service} failed: {}", reason.text)).output(&reason.output)
}
