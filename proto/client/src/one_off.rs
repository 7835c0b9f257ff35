//! One-off containers, which run a single command with the configuration of a service.
//!
//! A one-off container is a job with one task. It does not have its stack's label, so a deploy
//! leaves it alone. Its node holds the command back until a client attaches.

use std::time::{Duration, UNIX_EPOCH};

use cluster_api::pb;
use cluster_types::stack::ONE_OFF_STACK_LABEL;
use cluster_types::{
    Cause, HealthSpec, HealthTest, MountKind, NodeLossPolicy, ONE_OFF_LABEL, RestartCondition, RestartPolicy, ServiceMode, ServiceSpec,
    TaskState, VolumeMount, limits,
};
use tokio::time::Instant;

use crate::diagnose::{Finding, FindingKind, Severity, findings_of};
use crate::wait::{ChangeWatcher, POLL_INTERVAL};
use crate::{Client, Exit, Failure, ServiceView, TaskView, call_with_timeout, request_id, service_from_response};

/// The label of a one-off job that is not needed once it has ended.
const REMOVE_LABEL: &str = "cluster.one-off.remove";
/// How long the task may stay unschedulable for a reason other than its dependencies.
const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an ended job is left to the client that started it.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// Derives the spec of a one-off container. `suffix` makes its name unique.
pub fn spec(service: &ServiceSpec, stack: Option<&str>, suffix: &str, auto_remove: bool) -> ServiceSpec {
    let suffix = format!("-run-{suffix}");
    let name = service.name.chars().take(limits::MAX_NAME_LENGTH - suffix.len()).collect::<String>() + &suffix;
    let mut task = service.task.clone();
    task.restart = RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() };
    task.on_node_lost = NodeLossPolicy::Keep;
    task.placement.auto_rebalance = false;
    for attachment in &mut task.networks {
        (attachment.aliases, attachment.address) = (Vec::new(), None);
    }
    let container = &mut task.container;
    container.stay_awake();
    (container.health, container.readiness) = (HealthSpec { test: HealthTest::None, ..HealthSpec::default() }, None);
    container.hostname = Some(name.clone());
    if let Some(compose) = &mut container.compose {
        // With the service's prefix, the container would answer to the name of its first replica.
        compose.container_prefix.clone_from(&name);
        compose.traffic_ports.clear();
        compose.post_start.clear();
        compose.pre_stop.clear();
    }
    container.labels.retain(|key, _| !key.to_lowercase().starts_with("traefik."));
    container.labels.insert(ONE_OFF_LABEL.to_owned(), service.name.clone());
    for mount in &mut container.mounts {
        // As in Compose, the container does not share the anonymous volumes of the replicas.
        if let MountKind::Volume(volume) = &mut mount.kind
            && volume.is_anonymous()
        {
            *volume = VolumeMount { no_copy: volume.no_copy, ..VolumeMount::default() };
        }
    }
    let labels =
        [(ONE_OFF_LABEL, Some(service.name.as_str())), (ONE_OFF_STACK_LABEL, stack), (REMOVE_LABEL, auto_remove.then_some("true"))];
    ServiceSpec {
        name,
        labels: labels.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?.to_owned()))).collect(),
        task,
        mode: ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 },
        depends_on: service.depends_on.clone(),
        ..ServiceSpec::default()
    }
}

/// Returns the stack that a one-off job was started from.
pub fn stack_of(view: &ServiceView) -> Option<&str> {
    view.spec().labels.get(ONE_OFF_STACK_LABEL).map(String::as_str)
}

/// Creates the job, and removes the ended ones that their clients have left behind.
pub async fn create(client: &Client, spec: &ServiceSpec) -> Result<(ServiceView, Vec<String>), Failure> {
    let now = cluster_types::Timestamp::from_unix(UNIX_EPOCH.elapsed().unwrap_or_default());
    for view in client.all::<ServiceView>().await? {
        let ended = view.service.job.as_ref().and_then(|job| job.ended);
        if view.spec().labels.contains_key(REMOVE_LABEL) && ended.is_some_and(|ended| now.since(ended) > ABANDONED_AFTER) {
            remove(client, view.name()).await?;
        }
    }
    let request = pb::CreateServiceRequest { spec: Some(spec.into()), request_id: request_id(), ..Default::default() };
    let created = call_with_timeout(client.control().create_service(request)).await?;
    Ok((service_from_response(created.service)?, created.warnings))
}

/// Waits until a client can attach. `on_pending` receives each new reason for waiting.
pub async fn wait_for_container(
    client: &Client,
    job: &ServiceView,
    timeout: Option<Duration>,
    on_pending: impl Fn(&str),
) -> Result<TaskView, Failure> {
    let (name, started) = (job.name(), Instant::now());
    let mut changes = ChangeWatcher::new(client.clone(), name.to_owned());
    let (mut reason, mut since) = (String::new(), started);
    loop {
        let tasks = match client.tasks_of(job).await {
            Err(failure) if failure.exit == Exit::Unavailable => Vec::new(),
            tasks => tasks?,
        };
        let newest = tasks.into_iter().max_by_key(|view| view.task.meta.created);
        let current = newest.as_ref().map(TaskView::error).unwrap_or_default();
        let cause = newest.as_ref().and_then(|view| view.task.status.cause());
        let lacks_node = cause.as_ref().is_some_and(|cause| !cause.is_wait());
        match newest {
            Some(view) if view.task.status.state == TaskState::Running => return Ok(view),
            Some(view) if view.task.status.state > TaskState::Running => {
                return Err(Failure::new("E0301", format!("{name} could not start")).exit(Exit::Tasks).cause(view.task.status.reason()));
            }
            Some(_) | None => {}
        }
        if current != reason {
            (reason, since) = (current, Instant::now());
            if !reason.is_empty() {
                on_pending(&reason);
            }
        }
        if lacks_node && since.elapsed() >= SCHEDULING_TIMEOUT {
            return Err(Failure::new("E0302", format!("{name} cannot be scheduled on any node")).exit(Exit::Placement).cause(reason));
        }
        if matches!(cause, Some(Cause::Dependency(_))) {
            check_dependencies(client, name).await?;
        }
        if timeout.is_some_and(|timeout| started.elapsed() >= timeout) {
            let failure = Failure::new("E0303", format!("timed out: {name} has not started")).exit(Exit::Timeout);
            return Err(failure.fix("wait longer with --timeout, or ignore the dependencies with --no-deps"));
        }
        changes.next(Instant::now() + POLL_INTERVAL).await;
    }
}

/// Fails if the job waits for a dependency that nothing will start again.
async fn check_dependencies(client: &Client, name: &str) -> Result<(), Failure> {
    use FindingKind::{JobFailed, Missing, ScaledToZero};
    let findings = findings_of(&client.for_supplementary_reads(), name).await.unwrap_or_default();
    let is_final = |it: &&Finding| it.severity == Severity::Failing && matches!(it.root().kind, JobFailed | Missing | ScaledToZero);
    let Some(root) = findings.iter().filter(|it| it.kind == FindingKind::Dependency).find(is_final).map(Finding::root) else {
        return Ok(());
    };
    // A job is reported as failed until its next run has succeeded.
    if root.kind == JobFailed
        && !client.one::<ServiceView>(&root.service).await.is_ok_and(|view| view.service.job.is_some_and(|job| !job.is_running()))
    {
        return Ok(());
    }
    let failure = Failure::new("E0301", format!("{name} cannot start: it needs {}, which {}", root.service, root.kind.predicate()));
    let fix = format!("find out what to do: cluster why {}     or ignore the dependencies with --no-deps", root.service);
    Err(failure.exit(Exit::Tasks).cause(root.summary.clone()).fix(fix))
}

/// Returns a warning if the container has another copy of a writable file than its service's tasks.
pub async fn copy_warning(client: &Client, spec: &ServiceSpec, own: &TaskView) -> Option<String> {
    let (volume, name) = (spec.task.container.volumes().find(|volume| volume.is_copy())?, spec.labels.get(ONE_OFF_LABEL)?);
    let service = client.all::<ServiceView>().await.ok()?.into_iter().find(|view| view.name() == name)?;
    let tasks = client.tasks_of(&service).await.ok()?;
    let nodes: Vec<_> = tasks.iter().filter(|view| view.task.should_run()).filter_map(|view| view.task.node).collect();
    (!nodes.is_empty() && !nodes.contains(&own.task.node?))
        .then(|| format!("this container runs on another node than {name}, so it uses another copy of volume {}", volume.name))
}

/// Removes a one-off job, if it exists.
pub async fn remove(client: &Client, name: &str) -> Result<(), Failure> {
    let request = pb::RemoveServiceRequest { reference: name.to_owned(), request_id: request_id() };
    match call_with_timeout(client.control().remove_service(request)).await {
        Err(failure) if failure.exit != Exit::NotFound => Err(failure),
        Ok(_) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{ComposeOptions, NetworkAttachment, NetworkId};

    use super::*;

    #[test]
    fn a_one_off_container_has_none_of_the_names_and_routes_of_its_service() {
        let mut service = ServiceSpec { name: "w".repeat(63), routes: vec!["http://shop.test".parse().unwrap()], ..ServiceSpec::default() };
        service.labels.insert(cluster_types::STACK_LABEL.to_owned(), "shop".to_owned());
        service.task.networks.push(NetworkAttachment { network: NetworkId::from_bits(1), aliases: vec!["web".to_owned()], address: None });
        service.task.container.labels.insert("traefik.enable".to_owned(), "true".to_owned());
        service.task.container.compose = Some(Box::new(ComposeOptions { container_prefix: "shop-web".to_owned(), ..Default::default() }));
        let job = spec(&service, Some("shop"), "abc", true);
        assert!(job.name.len() == 63 && job.name.ends_with("-run-abc") && job.compose().unwrap().container_prefix == job.name);
        assert!(job.routes.is_empty() && job.task.networks[0].aliases.is_empty() && cluster_types::stack_of(&job.labels).is_none());
        assert_eq!(job.task.container.labels.keys().collect::<Vec<_>>(), [ONE_OFF_LABEL]);
    }
}
