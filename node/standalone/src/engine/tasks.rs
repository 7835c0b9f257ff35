//! Presents the containers of tasks like standalone containers, so that `docker ps` and
//! `docker exec` work on them. They are read from the runtime on each request.

use std::sync::Arc;

use cluster_runtime::Runtime as _;
use cluster_runtime::record::Record;
use cluster_types::{ContainerPhase, ObservedContainer, TaskId, TaskSpec};

use super::StandaloneEngine;
use crate::{Container, Phase, StandaloneSpec, State, container_id};

impl StandaloneEngine {
    pub(super) async fn tasks(&self) -> Vec<Arc<Container>> {
        let mut all = Vec::new();
        for task in self.runtime().list().await.unwrap_or_default() {
            all.extend(self.task(task).await);
        }
        all
    }

    /// Returns the container of a task, or `None` if it does not exist or is standalone.
    pub(super) async fn task(&self, task: TaskId) -> Option<Arc<Container>> {
        let record = self.runtime().record(task).ok().filter(|record| record.config.standalone.is_none())?;
        Some(Arc::new(task_container(record, &self.runtime().observe(task).await.ok()?)))
    }
}

fn task_container(record: Record, observed: &ObservedContainer) -> Container {
    let (task, at_ns) = (record.config.task, observed.at.0.saturating_mul(1_000_000));
    let (pid, code) = (observed.container.pid.unwrap_or_default(), observed.container.exit_code.unwrap_or_default());
    let (addresses, ports) = (record.config.addresses.clone(), record.ports.clone());
    let state = match observed.phase {
        ContainerPhase::Absent | ContainerPhase::Prepared => State::default(),
        ContainerPhase::Running => State { phase: Phase::Running, pid, started_ns: at_ns, addresses, ports, ..State::default() },
        ContainerPhase::Exited => {
            State { phase: Phase::Exited, code, ended_ns: at_ns, is_out_of_memory: observed.container.oom_killed, ..State::default() }
        }
    };
    let (name, image) = (format!("{}.{task}", record.config.name), record.config.spec.container.image.clone());
    let desired = StandaloneSpec {
        spec: spec(&record, &name),
        name,
        image,
        image_id: record.image_id,
        ports: record.config.ports,
        ..StandaloneSpec::default()
    };
    Container { task, id: container_id(task), created_ns: at_ns, desired, state, is_task: true }
}

/// Returns the task's spec with the image's defaults and Swarm's labels applied.
fn spec(Record { config, image, hostname, .. }: &Record, name: &str) -> TaskSpec {
    let mut spec = TaskSpec::clone(&config.spec);
    let container = &mut spec.container;
    if container.command.is_none() && container.args.is_empty() {
        container.args.clone_from(&image.cmd);
    }
    container.command.get_or_insert_with(|| image.entrypoint.clone());
    container.hostname = Some(hostname.clone());
    let service = config.name.split('.').next().unwrap_or_default().to_owned();
    let labels = [
        ("service.id", config.service.to_string()),
        ("service.name", service),
        ("task.id", config.task.to_string()),
        ("task.name", name.to_owned()),
    ];
    container.labels.extend(labels.map(|(key, value)| (format!("com.docker.swarm.{key}"), value)));
    spec
}
