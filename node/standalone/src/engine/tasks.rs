//! Presents the containers of tasks like standalone containers, so that `docker ps` and
//! `docker exec` work on them. They are read from the runtime on each request.

use std::sync::Arc;
use std::time::Duration;

use cluster_runtime::Runtime as _;
use cluster_runtime::record::Record;
use cluster_types::{ContainerPhase, HealthState, NodeId, ObservedContainer, RestartCondition, TaskId, TaskSpec, ViewItem, ViewKey};
use serde_json::{Map, Value, json};

use super::{StandaloneEngine, StopOptions};
use crate::{Container, Health, Phase, StandaloneError, StandaloneSpec, State, container_id, now_ns};

/// The time that the agent gets to see how a container has exited, before a client may remove it.
const EXIT_REPORT_DELAY: Duration = Duration::from_secs(1);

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
        let observed = self.runtime().observe(task).await.ok()?;
        let node = match self.config.network.view().get(&ViewKey::Own).map(|item| &**item) {
            Some(ViewItem::Own(own)) => Some(own.node),
            _ => None,
        };
        let mut container = task_container(&record, &observed, node, self.image(&record.image_id).as_ref());
        container.state.health = observed.checks.health.as_ref().and_then(|_| self.health_of(&container));
        Some(Arc::new(container))
    }

    fn health_of(&self, container: &Container) -> Option<Health> {
        let index = self.index();
        let is_new = container.state.started_ns >= index.opened_ns;
        let health = index.task_health.get(&container.task).cloned().or_else(|| is_new.then(Health::default))?;
        // As in Docker, a container that has exited is unhealthy.
        Some(if container.state.phase.is_up() { health } else { Health { state: HealthState::Unhealthy, ..health } })
    }

    /// Removes a task's container. Its service replaces one that was running.
    pub(super) async fn remove_task(&self, container: &Container, force: bool) -> Result<(), StandaloneError> {
        if container.state.phase != Phase::Exited && !force {
            let (name, advice) = (&container.desired.name, "stop the container before removing or force remove");
            return Err(StandaloneError::Conflict(format!("cannot remove container \"/{name}\": container is running: {advice}")));
        }
        self.kill_and_wait(container).await?;
        let ended_ns = self.task(container.task).await.map_or(0, |now| now.state.ended_ns);
        tokio::time::sleep(EXIT_REPORT_DELAY.saturating_sub(Duration::from_nanos(now_ns().saturating_sub(ended_ns)))).await;
        Ok(self.runtime().remove(container.task).await?)
    }

    /// Stops a task's container in such a way that its service replaces it.
    pub(super) async fn restart_task(&self, container: &Container, how: StopOptions) -> Result<(), StandaloneError> {
        if !container.state.phase.is_up() || container.desired.spec.restart.condition == RestartCondition::None {
            let name = &container.desired.name;
            return Err(StandaloneError::Conflict(format!("{name} would not be replaced: use `docker service update --force`")));
        }
        self.runtime().fail_at_exit(container.task, "restarted through the Docker API")?;
        self.stop(container, how).await?;
        self.emit(container, "restart", &[]);
        Ok(())
    }
}

fn task_container(record: &Record, observed: &ObservedContainer, node: Option<NodeId>, image: Option<&crate::Image>) -> Container {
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
    let name = format!("{}.{task}", record.config.name);
    let mut spec = spec(record, &name, node);
    for (key, value) in image.iter().flat_map(|image| &image.config.labels) {
        spec.container.labels.entry(key.clone()).or_insert_with(|| value.clone());
    }
    let exposed = image.iter().flat_map(|image| &image.config.exposed_ports);
    let exposed: Map<String, Value> =
        exposed.map(|port| (if port.contains('/') { port.clone() } else { format!("{port}/tcp") }, json!({}))).collect();
    let config = json!({ "ExposedPorts": (!exposed.is_empty()).then_some(exposed), "Healthcheck": image.and_then(|it| it.config.healthcheck.as_ref()) });
    let desired = StandaloneSpec {
        spec,
        name,
        image: record.config.spec.container.image.clone(),
        image_id: record.image_id.clone(),
        ports: record.config.ports.clone(),
        given: json!({ "Config": config }),
        ..StandaloneSpec::default()
    };
    Container { task, id: container_id(task), created_ns: at_ns, desired, state, is_task: true }
}

/// Returns the task's spec with the image's defaults and Swarm's labels applied.
fn spec(Record { config, image, hostname, .. }: &Record, name: &str, node: Option<NodeId>) -> TaskSpec {
    let mut spec = TaskSpec::clone(&config.spec);
    let container = &mut spec.container;
    if container.command.is_none() && container.args.is_empty() {
        container.args.clone_from(&image.cmd);
    }
    container.command.get_or_insert_with(|| image.entrypoint.clone());
    container.hostname = Some(hostname.clone());
    let is_inherited = |pair: &&String| container.env.iter().all(|own| own.split('=').next() != pair.split('=').next());
    let inherited: Vec<String> = image.env.iter().filter(is_inherited).cloned().collect();
    container.env.extend(inherited);
    container.user.get_or_insert_with(|| image.user.clone());
    container.dir.get_or_insert_with(|| image.workdir.clone());
    container.stop_signal.get_or_insert_with(|| image.stop_signal.clone());
    container.stop_signal.take_if(|signal| signal.is_empty());
    let service = config.name.split('.').next().unwrap_or_default().to_owned();
    let labels = [
        ("node.id", node.map(|node| node.to_string()).unwrap_or_default()),
        ("service.id", config.service.to_string()),
        ("service.name", service),
        ("task", String::new()),
        ("task.id", config.task.to_string()),
        ("task.name", name.to_owned()),
    ];
    container.labels.extend(labels.map(|(key, value)| (format!("com.docker.swarm.{key}"), value)));
    spec
}
