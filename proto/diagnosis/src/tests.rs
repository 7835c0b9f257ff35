//! Tests of the diagnosis, on snapshots that are built by hand.

use std::sync::Arc;

use cluster_types::activity::{Activity, Listeners};
use cluster_types::*;

use crate::*;

const NOW: Timestamp = Timestamp(1_000_000_000);
const JOB: ServiceMode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };

fn ago(seconds: u64) -> Timestamp {
    Timestamp(NOW.0 - seconds * 1_000)
}

fn node_id(number: u128) -> NodeId {
    NodeId::from_bits(number)
}

/// Returns a cluster with the nodes `n1` and `n2`, and the one-replica service `web`.
fn cluster() -> Snapshot {
    let mut snapshot = Snapshot { now: NOW, ..Snapshot::default() };
    for number in [1, 2] {
        let node = Node {
            meta: Meta::default(),
            id: node_id(number),
            spec: NodeSpec::default(),
            description: NodeDescription { hostname: format!("n{number}"), ..NodeDescription::default() },
            status: NodeStatus { state: NodeState::Ready, since: ago(300), ..NodeStatus::default() },
            manager: None,
            number: None,
            found_volumes: [].into(),
            network: NodeNetwork::default(),
        };
        snapshot.nodes.insert(node.id, Arc::new(node));
    }
    snapshot.add_service("web");
    snapshot.spec(0).task.container.image = "shop:1@sha256:00".to_owned();
    snapshot
}

impl Snapshot {
    fn add_service(&mut self, name: &str) -> &mut ServiceFacts {
        let spec = ServiceSpec { name: name.to_owned(), ..ServiceSpec::default() };
        let mut service = Service::new(ServiceId::from_bits(self.services.len() as u128 + 1), spec, Author::default());
        service.meta.created = NOW;
        let (tasks, counts, updated, outdated, moved, observed, activities, served) = Default::default();
        self.services.push(ServiceFacts {
            service: Arc::new(service),
            state: ServiceState::Ok,
            released_with: None,
            undone_in: None,
            tasks,
            counts,
            updated,
            outdated,
            moved,
            served,
            observed,
            activities,
        });
        self.services.last_mut().unwrap()
    }

    fn spec(&mut self, service: usize) -> &mut ServiceSpec {
        Arc::make_mut(&mut self.stored(service).spec)
    }

    fn stored(&mut self, service: usize) -> &mut Service {
        Arc::make_mut(&mut self.services[service].service)
    }

    fn node_mut(&mut self, number: u128) -> &mut Node {
        Arc::make_mut(self.nodes.get_mut(&node_id(number)).unwrap())
    }

    /// Adds a task to slot 1, on `n1` unless it is pending. Each task is newer than the last.
    fn add_task(&mut self, service: usize, state: TaskState) -> &mut Task {
        let id = self.services[service].service.id;
        let tasks = &mut self.services[service].tasks;
        let mut task = Task::new(TaskId::from_bits(tasks.len() as u128 + 1), id, Version(0), 1);
        task.node = (state >= TaskState::Assigned).then(|| node_id(1));
        task.meta.created = ago(100 - tasks.len() as u64);
        task.status = TaskStatus { state, at: ago(30), ..TaskStatus::default() };
        Arc::make_mut(tasks.push_mut(Arc::new(task)))
    }

    fn add_pending(&mut self, service: usize, cause: Cause, reason: &str) -> &mut Task {
        let task = self.add_task(service, TaskState::Pending);
        (task.status.cause, task.status.error) = (Some(cause), Some(reason.to_owned()));
        task
    }

    fn add_dependent(&mut self, service: usize, on: &str, condition: cluster_types::DependencyCondition) -> &mut Task {
        let cause = Cause::Dependency(cluster_types::Dependency { service: on.to_owned(), condition });
        self.add_pending(service, cause, "waits for a dependency")
    }

    fn add_crash(&mut self, service: usize, code: i32) -> &mut Task {
        let task = self.add_task(service, TaskState::Failed);
        task.desired = DesiredState::Shutdown;
        (task.status.cause, task.status.error) = (Some(Cause::Exit), Some(format!("exit code {code}")));
        task.status.output = Some("boom\n".to_owned());
        task.status.container = Some(ContainerStatus { exit_code: Some(code), ..ContainerStatus::default() });
        task
    }

    fn add_retry(&mut self, failures: u32) {
        let task = self.add_task(0, TaskState::Ready);
        (task.desired, task.failures, task.not_before) = (DesiredState::Ready, failures, Some(Timestamp(NOW.0 + 20_000)));
    }

    fn add_volume(&mut self, volume: Volume) {
        let (id, content) = (NamedId::from_bits(9), NamedContent::Volume(volume.clone()));
        let named = Named { meta: Meta::default(), id, name: "data".to_owned(), labels: [].into(), author: Author::default(), content };
        self.volumes.push(VolumeFacts { named: Arc::new(named), volume, last_backup: None, remedy: None });
    }

    fn end_job(&mut self, service: usize, completed: u64, next: Option<Timestamp>) {
        self.spec(service).mode = JOB;
        self.services[service].counts.completions = (completed, 1);
        self.stored(service).job = Some(JobStatus { iteration: 1, ended: Some(ago(30)), next, ..JobStatus::default() });
    }

    fn findings(&self) -> Vec<Finding> {
        self.diagnosis().findings
    }

    fn diagnosis(&self) -> Diagnosis {
        let mut counted = self.clone();
        for facts in &mut counted.services {
            facts.counts.desired = facts.spec().mode.tasks().unwrap_or_default();
            facts.state = ServiceState::of(&facts.service, facts.counts);
        }
        diagnose(&counted, &counted.services[0], &Focus::Service)
    }

    /// Checks the first finding about `web`, and returns it.
    #[track_caller]
    fn assert_cause(&self, kind: FindingKind, summary: &str) -> Finding {
        let first = self.findings().remove(0);
        assert_eq!((first.kind, first.summary.as_str()), (kind, summary));
        first
    }
}

#[track_caller]
fn assert_evidence(finding: &Finding, sentence: &str) {
    assert!(finding.evidence.iter().any(|it| it == sentence), "{:?}", finding.evidence);
}

#[test]
fn a_service_that_has_recovered_is_healthy() {
    let mut cluster = cluster();
    cluster.spec(0).mode = ServiceMode::Replicated { replicas: 2 };
    cluster.add_crash(0, 1);
    cluster.add_task(0, TaskState::Running).failures = 1;
    cluster.assert_cause(FindingKind::Starting, "web is missing 1 task, which the managers have yet to create.");
    cluster.add_task(0, TaskState::Running).slot = 2;
    cluster.assert_cause(FindingKind::Healthy, "All 2 replicas are running. No problem was found with web.");
    assert_eq!(cluster.findings().len(), 1);
    cluster.spec(0).mode = ServiceMode::Replicated { replicas: 0 };
    cluster.assert_cause(FindingKind::ScaledToZero, "web is scaled to zero, so nothing is running.");
}

#[test]
fn a_dependency_chain_is_followed_to_its_root_cause() {
    let mut cluster = cluster();
    cluster.add_dependent(0, "api", cluster_types::DependencyCondition::Healthy);
    cluster
        .assert_cause(FindingKind::Dependency, "web.1 has not started: it is waiting for api to become healthy, but api does not exist.");
    cluster.add_service("api");
    cluster.add_service("migrate");
    cluster.add_dependent(1, "migrate", cluster_types::DependencyCondition::Completed);
    cluster.end_job(2, 0, None);
    cluster.add_crash(2, 3).iteration = 1;
    let summary = "web.1 has not started: it is waiting for api to become healthy, which in turn needs migrate, but migrate has failed.";
    let finding = cluster.assert_cause(FindingKind::Dependency, summary);
    let root = finding.root_cause.unwrap();
    assert_eq!(root.summary, "The job migrate failed and will not be retried: migrate.1 ended with exit code 3 on n1.");
    assert_eq!((finding.severity, root.output.as_str(), finding.next.len()), (Severity::Failing, "boom\n", 0));
    cluster.stored(0).update = Some(UpdateStatus { state: UpdateState::Updating, base: Version(1), ..UpdateStatus::default() });
    assert_eq!(cluster.findings()[0].next[0].command, "cluster service rollback web");
}

#[test]
fn a_replica_that_has_run_is_down_while_it_waits_for_a_running_job() {
    let mut cluster = cluster();
    cluster.add_service("migrate");
    cluster.end_job(1, 0, None);
    cluster.stored(1).job.as_mut().unwrap().ended = None;
    cluster.add_task(1, TaskState::Running).iteration = 1;
    cluster.stored(0).meta.created = ago(500);
    cluster.node_mut(1).status.state = NodeState::Down;
    Arc::make_mut(&mut cluster.services[1].tasks[0]).node = Some(node_id(2));
    cluster.add_task(0, TaskState::Running).desired = DesiredState::Shutdown;
    cluster.add_dependent(0, "migrate", cluster_types::DependencyCondition::Completed);
    assert_eq!(cluster.diagnosis().health, Health::Starting);
    Arc::make_mut(&mut cluster.services[0].tasks[0]).life.ran = Some(ago(400));
    assert_eq!((cluster.diagnosis().health, cluster.findings()[0].attention), (Health::Down, Attention::Alert));
}

#[test]
fn a_sleeping_service_cannot_start_while_a_dependency_that_must_be_healthy_is_down() {
    let mut cluster = cluster();
    cluster.add_service("db");
    cluster.add_task(1, TaskState::Running);
    cluster.spec(0).set_autoscale(Some("0..2".parse().unwrap()));
    cluster.spec(0).mode = ServiceMode::Replicated { replicas: 0 };
    cluster.spec(0).depends_on = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::Healthy }];
    assert_eq!(cluster.diagnosis().health, Health::Sleeping);
    cluster.node_mut(1).status.state = NodeState::Down;
    let Diagnosis { health, findings, .. } = cluster.diagnosis();
    assert_eq!((health, findings.len(), findings[0].root().service.as_str()), (Health::Degraded, 1, "db"));
}

#[test]
fn a_dependency_cycle_ends_the_chain() {
    let mut cluster = cluster();
    cluster.add_service("api");
    cluster.add_dependent(0, "api", cluster_types::DependencyCondition::Started);
    cluster.add_dependent(1, "web", cluster_types::DependencyCondition::Started);
    assert_eq!(cluster.findings().remove(0).root_cause.unwrap().summary, "The dependencies form a cycle: web -> api -> web.");
}

#[test]
fn a_crash_loop_is_reported_while_it_waits_and_while_it_briefly_runs() {
    let mut cluster = cluster();
    cluster.add_crash(0, 1);
    cluster.add_crash(0, 127).failures = 3;
    cluster.add_retry(4);
    let summary = "web.1 keeps crashing: it ended with exit code 127 (command not found) on n1.";
    let finding = cluster.assert_cause(FindingKind::Crashing, summary);
    assert_eq!(finding.output, "boom\n");
    let history = "This has happened 4 times in a row, most recently 30 seconds ago.";
    assert_eq!(finding.evidence, [history, "The next restart is due in 20 seconds.", "No replica of web is ready."]);

    for (uptime, kind) in [(2, FindingKind::Crashing), (15, FindingKind::Healthy)] {
        let task = Arc::make_mut(&mut cluster.services[0].tasks[2]);
        (task.desired, task.not_before, task.status.state, task.status.at) = (DesiredState::Running, None, TaskState::Running, ago(uptime));
        assert_eq!(cluster.findings()[0].kind, kind);
    }
}

#[test]
fn a_task_that_is_not_restarted_names_the_policy() {
    let mut cluster = cluster();
    cluster.spec(0).task.restart.max_attempts = 3;
    cluster.add_crash(0, 2).desired = DesiredState::Running;
    let finding = cluster.assert_cause(FindingKind::Exited, "web.1 ended with exit code 2 on n1.");
    assert_evidence(&finding, "It will not be restarted, because it has reached its limit of 3 restarts.");
}

#[test]
fn running_out_of_memory_suggests_a_higher_limit() {
    let mut cluster = cluster();
    cluster.spec(0).task.limits.memory = 64 << 20;
    cluster.add_crash(0, 137).status.container.as_mut().unwrap().oom_killed = true;
    cluster.add_retry(1);
    let finding = cluster.assert_cause(FindingKind::OutOfMemory, "web.1 ran out of memory on n1: the kernel killed it with exit code 137.");
    assert_eq!(finding.next[0].command, "cluster service update --limit-memory 128m web");
    cluster.spec(0).labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
    assert_eq!(cluster.findings()[0].next[0].command, "cluster deploy");
}

#[test]
fn a_failing_check_is_reported_with_its_output() {
    for (task_state, state, kind, output) in [
        (TaskState::Running, HealthState::Unhealthy, FindingKind::Unhealthy, "503"),
        (TaskState::Running, HealthState::Healthy, FindingKind::NotReady, "503"),
        (TaskState::Running, HealthState::Starting, FindingKind::Starting, ""),
        (TaskState::Starting, HealthState::Starting, FindingKind::Starting, ""),
    ] {
        let mut cluster = cluster();
        cluster.add_task(0, task_state).status.health = Some(TaskHealth { state, ready: false, output: "503".to_owned() });
        let finding = cluster.findings().remove(0);
        assert_eq!((finding.kind, finding.check_output.as_str(), finding.log_task.is_some()), (kind, output, true));
    }
}

#[test]
fn a_rejection_comes_with_advice_for_its_kind() {
    for (cause, error, flag) in [
        (Cause::Image, "image shop:1: not found", "--image"),
        (Cause::Mount, "invalid mount: the bind source path does not exist: /data", "--mount-add"),
        (Cause::User, "unable to find user app: no matching entries in passwd file", "--user"),
    ] {
        let mut cluster = cluster();
        let status = &mut cluster.add_task(0, TaskState::Rejected).status;
        (status.cause, status.error) = (Some(cause), Some(error.to_owned()));
        let finding = cluster.assert_cause(FindingKind::Rejected, &format!("web.1 cannot start on n1: {error}."));
        assert!(finding.next[0].command.contains(flag), "{:?}", finding.next);
    }
}

#[test]
fn tasks_with_the_same_problem_share_a_finding() {
    let mut cluster = cluster();
    (1..=3).for_each(|slot| cluster.add_task(0, TaskState::Preparing).slot = slot);
    let summary = "web.1 has not started: n1 is still pulling the image shop:1 or preparing the container.";
    assert_evidence(&cluster.assert_cause(FindingKind::Starting, summary), "This also affects web.2 and web.3.");
    cluster.add_pending(0, Cause::NoNode { counts: [].into(), nodes: "n1 is drained".into() }, "no suitable node: n1 is drained").slot = 4;
    cluster.assert_cause(FindingKind::Unschedulable, "web.4 cannot be scheduled, because no node is suitable: n1 is drained.");
    assert_eq!(cluster.findings().len(), 2);
    let one = diagnose(&cluster, &cluster.services[0], &Focus::Task(TaskId::from_bits(2))).findings;
    assert!(one.len() == 1 && one[0].summary.starts_with("web.2 has not started"), "{one:?}");
}

#[test]
fn a_task_on_a_node_that_is_down_names_the_volume_that_keeps_it_there() {
    let mut cluster = cluster();
    cluster.node_mut(1).status.state = NodeState::Down;
    cluster.add_task(0, TaskState::Running).volumes = vec![NamedId::from_bits(9)];
    cluster.assert_cause(FindingKind::NodeUnavailable, "web.1 is on n1, which is down.");
    cluster.add_volume(Volume { node: Some(node_id(1)), ..Volume::default() });
    let finding = cluster.assert_cause(FindingKind::VolumeUnavailable, "web.1 is waiting for n1, which is down and has its volume data.");
    let position = |words: &str| finding.next.iter().position(|step| step.command.contains(words)).unwrap();
    assert!(position("web=0") < position("volume rm") && position("volume import") < position("web=1"));
}

#[test]
fn a_lost_or_moving_volume_is_reported_instead_of_an_old_failure() {
    let mut cluster = cluster();
    cluster.add_crash(0, 1);
    cluster.add_pending(0, Cause::Volume("data".into()), "volume data is on a node that was removed").failures = 1;
    cluster.add_volume(Volume { node: Some(node_id(7)), ..Volume::default() });
    cluster.assert_cause(FindingKind::VolumeUnavailable, "web.1 cannot start: its volume data is on a node that was removed.");
    assert_eq!(cluster.findings().len(), 1);
    let moving = Some(VolumeMove { id: RequestId::from_bits(1), to: node_id(2), is_restore: false });
    cluster.volumes[0].volume = Volume { node: Some(node_id(1)), moving, ..Volume::default() };
    cluster.assert_cause(FindingKind::VolumeMoving, "web.1 is waiting for its volume data, which is being moved from n1 to n2.");
}

#[test]
fn an_update_that_has_not_completed_is_reported() {
    let paused = format!(": web.{} failed: exit code 1", node_id(2));
    for (state, message, kind, summary, command) in [
        (UpdateState::Paused, paused.as_str(), FindingKind::UpdatePaused, "is paused: web.n2 failed: exit code 1.", "rollback"),
        (UpdateState::Paused, " by a user", FindingKind::UpdatePaused, "was paused by a user.", "resume"),
        (UpdateState::Canary, "1 of 3 tasks updated", FindingKind::Canary, "canary phase: 1 of 3 tasks updated.", "promote"),
        (UpdateState::Canary, "none is left", FindingKind::Canary, "has removed its canaries.", "scale web=2"),
        (UpdateState::Updating, "", FindingKind::Updating, "in progress for 30 seconds.", "status"),
        (UpdateState::RollbackCompleted, "", FindingKind::RolledBack, "was rolled back 30 seconds ago.", "history"),
    ] {
        let mut cluster = cluster();
        cluster.add_task(0, TaskState::Running).spec_version = Version(u64::from(command == "promote"));
        cluster.services[0].counts.running = 1;
        let failed = u64::from(message == paused);
        cluster.services[0].outdated.insert(Version(0));
        cluster.stored(0).update =
            Some(UpdateStatus { state, failed, addition: message.to_owned(), started: ago(30), ..UpdateStatus::default() });
        let finding = cluster.findings().remove(0);
        assert!(finding.kind == kind && finding.summary.ends_with(summary) && finding.next[0].command.contains(command), "{finding:?}");
    }
}

#[test]
fn a_job_is_reported_by_its_last_run() {
    let (mut cluster, next) = (cluster(), Some(Timestamp(NOW.0 + 7_200_000)));
    cluster.add_crash(0, 1);
    cluster.end_job(0, 1, None);
    cluster.assert_cause(FindingKind::Completed, "The job web completed 30 seconds ago.");
    cluster.end_job(0, 1, next);
    cluster.assert_cause(FindingKind::JobScheduled, "The job web is scheduled: its next run is due in 2 hours.");
    cluster.end_job(0, 0, next);
    cluster.assert_cause(FindingKind::JobFailed, "The last run of the job web failed, and the next one is due in 2 hours.");
}

#[test]
fn a_job_that_is_being_retried_shows_why_it_failed() {
    let mut cluster = cluster();
    cluster.end_job(0, 0, None);
    cluster.stored(0).job.as_mut().unwrap().ended = None;
    cluster.add_crash(0, 3).iteration = 1;
    cluster.add_task(0, TaskState::Running).iteration = 1;
    let finding = cluster.findings().remove(0);
    assert_eq!(finding.kind, FindingKind::JobRunning);
    assert_eq!(finding.evidence[1], "A task of this run has failed: web.1 ended with exit code 3 on n1.");
}

#[test]
fn a_service_that_the_managers_report_as_completed_is_not_a_failure() {
    let mut cluster = cluster();
    cluster.spec(0).task.restart.condition = RestartCondition::None;
    cluster.add_task(0, TaskState::Complete).status.container = Some(ContainerStatus { exit_code: Some(0), ..ContainerStatus::default() });
    assert_eq!(cluster.findings()[0].kind, FindingKind::Exited);
    cluster.services[0].counts.completions = (1, 1);
    cluster.assert_cause(FindingKind::Completed, "web has completed: it exited with code 0.");
}

#[test]
fn only_the_reports_of_live_nodes_count() {
    let mut cluster = cluster();
    cluster.add_task(0, TaskState::Running);
    let port = PublishedPort { target: 80, published: 8080, protocol: Protocol::Tcp, mode: PublishMode::Ingress, address: None };
    cluster.stored(0).endpoint.ports.push(port);
    cluster.node_mut(2).network.conflicts.push((8080, Protocol::Tcp));
    cluster.assert_cause(FindingKind::PortConflict, "The published port 8080 of web is not open on n2: another program is using it.");
    cluster.node_mut(2).status.state = NodeState::Down;
    assert_eq!(cluster.findings()[0].kind, FindingKind::Healthy);
    cluster.node_mut(1).network.last_error = Some("DNS does not respond".to_owned());
    cluster.assert_cause(FindingKind::NetworkFailure, "web runs on n1, where the network is failing: DNS does not respond.");
}

impl Snapshot {
    /// Sets the TCP ports of the first task, as its node saw them `age` seconds after its start.
    fn listen(&mut self, age: u64, open: &[u16], loopback: &[u16]) -> Diagnosis {
        let [open, loopback] = [open, loopback].map(|ports| ports.iter().map(|port| (*port, Protocol::Tcp)).collect());
        let activity = Activity { is_asleep: false, listeners: Some(Listeners { open, loopback }) };
        let service = &mut self.services[0];
        service.counts.desired = 1;
        service.activities = [(service.tasks[0].id, (ago(30 - age), Arc::new(activity)))].into();
        diagnose(self, &self.services[0], &Focus::Service)
    }
}

#[test]
fn a_closed_target_port_is_an_outage_once_the_container_has_had_time_to_start() {
    let mut cluster = cluster();
    cluster.add_task(0, TaskState::Running);
    cluster.spec(0).routes.push("https://shop.test".parse().unwrap());
    let closed = "The route https://shop.test forwards to port 80, but nothing listens on that port in web.1";

    // The ports of a new container get time to open, but the service's outage does not start again.
    for (served, health, problems) in [(29, Health::Ok, 0), (30, Health::Starting, 1)] {
        cluster.services[0].served.insert((80, Protocol::Tcp), ago(served));
        let early = cluster.listen(29, &[8000], &[]);
        assert_eq!(
            (early.health, early.findings[0].kind, early.findings[0].severity),
            (health, FindingKind::PortClosed, Severity::Waiting)
        );
        assert_eq!((early.problems().count(), early.unreachable.len()), (problems, problems));
    }
    cluster.services[0].served.clear();
    let Diagnosis { health, findings, unreachable, .. } = cluster.listen(30, &[8000], &[]);
    assert_eq!((health, findings[0].attention, unreachable.len()), (Health::Down, Attention::Alert, 1));
    assert_eq!(findings[0].summary, format!("{closed}; the container listens on port 8000."));
    assert_eq!(findings[0].next[0].command, "cluster service update --route-add 'https://shop.test,port=8000' web");
    assert_eq!(cluster.listen(30, &[], &[]).findings[0].command(), "cluster service logs --tail 50 web");
    assert_eq!([29, 30].map(|age| cluster.listen(age, &[], &[]).findings[0].blocks_success), [false, true]);
    assert!(cluster.listen(30, &[], &[80]).findings[0].summary.contains("only on its loopback address"));
    let health = TaskHealth { state: HealthState::Healthy, ready: true, ..TaskHealth::default() };
    Arc::make_mut(&mut cluster.services[0].tasks[0]).status.health = Some(health);
    for (open, loopback, health) in [(&[81][..], &[][..], Health::Down), (&[], &[80], Health::Down), (&[], &[], Health::Degraded)] {
        let found = cluster.listen(30, open, loopback);
        assert_eq!((found.health, found.findings[0].blocks_success), (health, health == Health::Down), "{open:?} {loopback:?}");
    }
    cluster.services[0].served.insert((80, Protocol::Tcp), Timestamp(0));
    let found = cluster.listen(30, &[], &[]);
    assert!(found.health == Health::Down && found.findings[0].blocks_success, "the port has been open before");
    assert_evidence(&cluster.listen(30, &[80], &[80]).findings[0], "The route https://shop.test forwards to port 80, which is open.");
}

#[test]
fn an_unused_published_port_opens_no_alert_and_a_range_may_be_idle() {
    let mut cluster = cluster();
    cluster.add_task(0, TaskState::Running);
    let publish = |target| PublishedPort { target, published: target, protocol: Protocol::Tcp, mode: PublishMode::Ingress, address: None };
    cluster.stored(0).endpoint.ports = [21, 80, 5000, 5001, 5002].map(publish).into();
    assert_eq!(cluster.listen(30, &[21, 80], &[]).health, Health::Ok);
    let Diagnosis { health, findings, .. } = cluster.listen(30, &[21], &[]);
    assert_eq!((health, findings[0].attention), (Health::Degraded, Attention::Problem));
    assert_eq!(findings[0].next[1].command, "cluster service update --publish-rm 80/tcp web");
    assert_eq!(cluster.listen(30, &[], &[]).health, Health::Down);

    cluster.listen(30, &[21, 80], &[]);
    cluster.services[0].activities.values_mut().for_each(|(_, activity)| Arc::make_mut(activity).is_asleep = true);
    assert_eq!(diagnose(&cluster, &cluster.services[0], &Focus::Service).health, Health::Sleeping);
}

#[test]
fn starting_unknown_down_degraded_stopped_and_sleeping_are_different() {
    let mut cluster = cluster();
    let mut seen = vec![cluster.diagnosis().health];
    let mut after = |change: fn(&mut Snapshot)| {
        change(&mut cluster);
        seen.push(cluster.diagnosis().health);
    };
    after(|cluster| cluster.add_task(0, TaskState::Running).slot = 2);
    after(|cluster| cluster.node_mut(1).status.state = NodeState::Disconnected);
    after(|cluster| cluster.node_mut(1).status.state = NodeState::Down);
    after(|cluster| cluster.add_task(0, TaskState::Running).node = Some(node_id(2)));
    after(|cluster| cluster.spec(0).mode = ServiceMode::Replicated { replicas: 0 });
    after(|cluster| cluster.spec(0).labels = [(scaling::AUTOSCALE_LABEL.to_owned(), "0..1".to_owned())].into());
    assert_eq!(
        Vec::from_iter(seen.into_iter().map(Health::as_str)),
        ["starting", "ok", "unknown", "down", "degraded", "stopped", "sleeping"]
    );
}

#[test]
fn every_wait_of_a_task_becomes_a_problem_and_then_an_alert() {
    let waits: [fn(&mut Snapshot) -> &mut Task; 4] = [
        |cluster| cluster.add_task(0, TaskState::Preparing),
        |cluster| cluster.add_task(0, TaskState::Starting),
        |cluster| cluster.add_pending(0, Cause::VolumeInUse, "waiting for db.1 to stop, because it uses volume data"),
        |cluster| cluster.add_dependent(0, "db", cluster_types::DependencyCondition::Started),
    ];
    for wait in waits {
        let attention = [5, 45, 700].map(|age| {
            let mut cluster = cluster();
            cluster.add_service("db");
            wait(&mut cluster).meta.created = ago(age);
            cluster.findings()[0].attention
        });
        assert_eq!(attention, [Attention::None, Attention::Problem, Attention::Alert]);
    }
}

#[test]
fn replicas_that_die_together_once_are_no_crash_loop() {
    let mut cluster = cluster();
    for slot in 1..=3 {
        cluster.add_crash(0, 137).slot = slot;
        let retry = cluster.add_task(0, TaskState::Running);
        (retry.slot, retry.failures, retry.status.at) = (slot, 1, ago(1));
    }
    assert_eq!(cluster.diagnosis().problems().count(), 0);
}

#[test]
fn the_output_of_a_hook_or_a_check_is_not_in_what_notifications_repeat() {
    for cause in [Cause::Hook, Cause::Unhealthy] {
        let mut cluster = cluster();
        let status = &mut cluster.add_crash(0, 1).status;
        (status.cause, status.error) = (Some(cause), Some("any new wording: secret".to_owned()));
        cluster.add_retry(1);
        let Finding { summary, details, reported_as, severity, .. } = cluster.findings().remove(0);
        assert!(severity == Severity::Failing && !format!("{summary}{details:?}{reported_as:?}").contains("secret"), "{summary}");
    }
}

#[test]
fn a_new_task_does_not_hide_an_outage_that_continues() {
    // A task on a node that is down keeps its last state.
    for (state, stopped, problems) in [TaskState::Shutdown, TaskState::Running].into_iter().flat_map(|it| [(it, 2, 0), (it, 60, 1)]) {
        let mut cluster = cluster();
        let old = cluster.add_task(0, state);
        (old.desired, old.life.ran, old.status.at, old.node) = (DesiredState::Shutdown, Some(ago(90)), ago(stopped), Some(node_id(2)));
        let node = &mut cluster.node_mut(2).status;
        (node.state, node.since) = (NodeState::Down, ago(stopped));
        cluster.add_task(0, TaskState::Preparing).meta.created = ago(1);
        assert_eq!(cluster.diagnosis().problems().count(), problems);
    }
}

#[test]
fn neither_a_brief_run_nor_a_deleted_task_restarts_the_clock_of_an_outage() {
    // The managers hear of each exit 2 seconds ago, which is late if they had no leader.
    let cases = [(3, 2, Cause::Exit, 1), (60, 2, Cause::Exit, 0), (60, 40, Cause::Exit, 1), (60, 2, Cause::HostRestarted, 1)];
    for (ran, exited, cause, problems) in cases {
        let mut cluster = cluster();
        let crash = cluster.add_crash(0, 1);
        (crash.life.ran, crash.life.ended, crash.status.at, crash.status.cause) = (Some(ago(ran)), Some(ago(2)), ago(exited), Some(cause));
        cluster.add_pending(0, Cause::VolumeInUse, "waiting for db.1 to stop, because it uses volume data").meta.created = ago(1);
        assert_eq!(cluster.diagnosis().problems().count(), problems);
    }
    for (scaled, problems) in [(None, 1), (Some(ago(1)), 0)] {
        let mut cluster = cluster();
        cluster.add_task(0, TaskState::Preparing).meta.created = ago(1);
        let scaled = scaled.map(|at| Scaling { tasks: 1, at, author: Author::default() });
        let revision = Revision { number: 1, spec_version: Version(0), at: ago(300), author: Author::default(), restores: None, scaled };
        (cluster.stored(0).meta.created, cluster.stored(0).history) = (ago(300), vec![revision]);
        assert_eq!(cluster.diagnosis().problems().count(), problems);
    }
}

#[test]
fn a_replica_that_is_not_ready_opens_an_alert_before_its_deadline_only_if_no_other_serves() {
    let mut cluster = cluster();
    let health = TaskHealth { state: HealthState::Healthy, ready: false, ..TaskHealth::default() };
    cluster.add_task(0, TaskState::Running).status.health = Some(health);
    assert_eq!(cluster.findings()[0].attention, Attention::Alert);
    cluster.add_task(0, TaskState::Running).slot = 2;
    assert_eq!(cluster.findings()[0].attention, Attention::Problem);
}

#[test]
fn the_advice_undoes_the_update_of_the_containers_and_not_a_later_change() {
    let mut cluster = cluster();
    let revision =
        |number| Revision { number, spec_version: Version(number), at: ago(60), author: Author::default(), restores: None, scaled: None };
    cluster.stored(0).update = Some(UpdateStatus { base: Version(1), ..UpdateStatus::default() });
    for (revisions, command) in [(2, "cluster service rollback web"), (3, "cluster service rollback --to 1 web")] {
        cluster.stored(0).history = (1..=revisions).map(revision).collect();
        assert_eq!(cluster.services[0].rollback_command(), command);
    }
}
