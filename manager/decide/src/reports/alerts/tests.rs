//! Tests of the rules and the life cycle together, by the messages that a channel receives.

use std::time::Duration;

use cluster_types::alert::*;
use cluster_types::route::ResponseStats;
use cluster_types::*;

use super::*;
use crate::testbed::{Testbed, node_id, spec};

const TICK: Duration = Duration::from_secs(10);
const NOTHING: [&str; 0] = [];

/// A cluster of three nodes with one channel.
struct Watched {
    bed: Testbed,
    alerter: Alerter,
    readings: Readings,
    /// The used bytes of the first node's disk, of one billion, and their growth per tick.
    disk: (u64, u64),
    /// The server errors among 100 requests per tick to `http://web.test`.
    errors: u64,
    failure: Option<DeliveryError>,
    attempts: usize,
}

impl Watched {
    fn new() -> Self {
        let (bed, alerter, readings) = (Testbed::new(3), Alerter::default(), Readings::default());
        let mut watched = Self { bed, alerter, readings, disk: (0, 0), errors: 0, failure: None, attempts: 0 };
        watched.add(1, NamedContent::Channel(Box::default()));
        watched
    }

    fn add(&mut self, number: u128, content: NamedContent) {
        let (id, name) = (NamedId::from_bits(number), format!("n{number}"));
        let named = Named { meta: Meta::default(), id, name, labels: [].into(), author: Author::default(), content };
        self.bed.apply(vec![Change::Create(Object::Named(Arc::new(named)))]);
    }

    fn deploy(&mut self, number: u128, name: &str, edit: impl FnOnce(&mut ServiceSpec)) -> ServiceId {
        let mut spec = spec(name, 1);
        edit(&mut spec);
        let id = self.bed.create(number, spec);
        assert_eq!(self.run(1), NOTHING);
        id
    }

    fn crash(&mut self, service: ServiceId, oom_killed: bool) {
        let task = self.bed.wanted(service).remove(0);
        let container = Some(ContainerStatus { exit_code: Some(137), oom_killed, ..ContainerStatus::default() });
        self.bed.apply(vec![Change::Task(task.id, TaskStep::report(task.node.unwrap(), TaskState::Failed, self.bed.now, "", container))]);
    }

    fn change_leader(&mut self) {
        (self.alerter, self.readings) = Default::default();
    }

    /// Runs for some minutes, and returns the messages as `STATE: SUMMARY`.
    fn run(&mut self, minutes: u64) -> Vec<String> {
        (0..minutes * 6).flat_map(|_| self.tick()).collect()
    }

    fn tick(&mut self) -> Vec<String> {
        self.bed.advance(TICK);
        while !self.bed.pass().changes.is_empty() | self.bed.agents() {}
        let (now, mut messages) = (self.bed.now, Vec::new());
        self.disk.0 += self.disk.1;
        self.readings.expire(now);
        if self.bed.view().nodes_down().next() != Some(node_id(1)) {
            self.readings.add_node(now, node_id(1), NodeReading { disk: (self.disk.0, 1_000_000_000), ..NodeReading::default() });
        }
        self.readings.add_responses(
            now,
            "http://web.test",
            ResponseStats { statuses: [0, 100 - self.errors, 0, 0, self.errors], ..Default::default() },
        );
        self.bed.apply(self.alerter.step(&self.bed.view(), &self.readings, now, now.0.into()));
        for delivery in self.alerter.outbox.start(&self.bed.view(), now) {
            self.attempts += 1;
            self.alerter.outbox.finish(&delivery, self.failure.clone().map_or(Ok(()), Err), now);
            messages.extend(self.failure.is_none().then(|| describe(&delivery)));
        }
        self.bed.apply(self.alerter.step(&self.bed.view(), &self.readings, now, now.0.into()));
        messages
    }

    fn problems(&self) -> Vec<Problem> {
        overview(&self.bed.view(), &self.readings, self.bed.now).into_iter().map(|(problem, _)| problem).collect()
    }
}

fn describe(delivery: &Delivery) -> String {
    match delivery.notification.alerts.as_slice() {
        [(_, alert)] => {
            format!("{}: {}", if alert.resolved.is_some() { "resolved" } else { alert.problem.severity.word() }, alert.problem.summary)
        }
        alerts => format!("{} alerts", alerts.len()),
    }
}

fn on_node(spec: &mut ServiceSpec, number: u32) {
    spec.task.placement.constraints = vec![format!("node.hostname==node-{number}").parse().unwrap()];
}

fn with_route(spec: &mut ServiceSpec) {
    spec.routes = vec!["http://web.test".parse().unwrap()];
}

#[test]
fn a_lost_host_is_one_message_with_its_consequences() {
    let mut cluster = Watched::new();
    cluster.deploy(1, "db", |spec| on_node(spec, 1));
    let web = cluster.deploy(2, "web", |spec| {
        spec.depends_on = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::default() }];
        on_node(spec, 2);
        with_route(spec);
    });
    cluster.bed.set_node(1, NodeState::Down);
    cluster.errors = 100;
    assert_eq!(cluster.run(2), ["critical: node node-1 is down"]);
    cluster.crash(web, false);
    cluster.change_leader();
    assert_eq!(cluster.run(20), NOTHING);
    let details = cluster.problems().remove(0).details.join("\n");
    assert!(["it was running db", "service db is down", "100% of the requests"].iter().all(|line| details.contains(line)), "{details}");
    cluster.bed.set_node(1, NodeState::Ready);
    cluster.errors = 0;
    assert_eq!(cluster.run(20), ["resolved: node node-1 is down"]);
}

#[test]
fn one_crash_is_no_alert_but_three_or_an_out_of_memory_kill_are() {
    let mut cluster = Watched::new();
    let web = cluster.deploy(1, "web", |_| {});
    let messages = [false; 4].map(|oom_killed| {
        cluster.crash(web, oom_killed);
        cluster.run(1).concat()
    });
    assert_eq!(messages, ["", "", "warning: service web keeps crashing", ""]);
    assert_eq!(cluster.run(15), ["resolved: service web keeps crashing"]);
    cluster.crash(web, true);
    assert_eq!(cluster.run(1), ["warning: service web ran out of memory"]);
}

#[test]
fn a_disk_alert_escalates_is_repeated_and_needs_a_reading_to_be_resolved() {
    let mut cluster = Watched::new();
    cluster.disk.0 = 900_000_000;
    assert_eq!([cluster.run(9), cluster.run(2)], [vec![], vec!["warning: the disk of node node-1 is 90% full"]]);
    cluster.disk.0 = 970_000_000;
    assert_eq!(cluster.run(250), ["critical: the disk of node node-1 is 97% full"; 2]);
    cluster.bed.set_node(1, NodeState::Down);
    assert_eq!(cluster.run(10), ["warning: node node-1 is down"]);
    cluster.disk.0 = 0;
    cluster.bed.set_node(1, NodeState::Ready);
    assert_eq!(cluster.run(5).iter().filter(|message| message.starts_with("resolved")).count(), 2);
}

#[test]
fn a_wrong_clock_is_an_alert_until_it_is_corrected() {
    let mut cluster = Watched::new();
    cluster.readings.clocks = [(node_id(1), ClockOffset(-180_000)), (node_id(2), ClockOffset(9_000))].into();
    assert_eq!(cluster.run(1), ["warning: the clock of node node-1 is 3 minutes behind the cluster's time"]);
    cluster.readings.clocks.insert(node_id(1), ClockOffset(0));
    assert_eq!(cluster.run(3), ["resolved: the clock of node node-1 is 3 minutes behind the cluster's time"]);
}

#[test]
fn steady_growth_is_a_trend_and_one_jump_is_not() {
    let mut cluster = Watched::new();
    cluster.run(35);
    cluster.disk.0 = 400_000_000;
    assert_eq!(cluster.run(40), NOTHING);
    cluster.disk.1 = 500_000;
    assert_eq!(cluster.run(50), ["critical: the disk of node node-1 will be full in about 2 hours"]);
    cluster.change_leader();
    assert_eq!(cluster.run(50), NOTHING);
}

#[test]
fn errors_must_last_and_a_service_can_set_its_own_thresholds() {
    let mut cluster = Watched::new();
    let web = cluster.deploy(1, "web", with_route);
    for (errors, minutes) in [(100, 3), (3, 20)] {
        cluster.errors = errors;
        assert_eq!(cluster.run(minutes), NOTHING);
    }
    let policy = r#"{"error_rate": "2%", "memory": "1g", "for": "30s", "log_patterns": ["panic"]}"#;
    cluster.bed.update(web, |spec| spec.settings.alerts = serde_json::from_str(policy).unwrap());
    assert_eq!(cluster.run(1), ["critical: 3% of the requests to http://web.test fail"]);
    cluster.readings.add_replica(cluster.bed.now, "web.1", ReplicaReading { cpus: 4.0, memory: 2 << 30 });
    cluster.readings.add_log_match(cluster.bed.now, "web", "panic: secret".to_owned());
    assert_eq!(cluster.run(1).len(), 2);
    assert_eq!(Vec::from_iter(cluster.problems().iter().map(|problem| problem.rule)), [Rule::RouteErrors, Rule::Memory, Rule::LogPattern]);
}

#[test]
fn a_silence_postpones_the_message_and_a_muted_service_sends_none() {
    let mut cluster = Watched::new();
    let until = cluster.bed.now.plus(Duration::from_secs(600));
    cluster.add(2, NamedContent::Silence(Silence { target: Some("shop".to_owned()), rule: None, until }));
    for (number, name, stack, off) in [(1, "web", "shop", false), (2, "test", "other", true)] {
        cluster.deploy(number, name, |spec| {
            on_node(spec, 9);
            spec.labels = [(STACK_LABEL.to_owned(), stack.to_owned())].into();
            spec.settings.alerts.off = off;
        });
    }
    assert_eq!((cluster.run(7).len(), cluster.problems().len()), (0, 2));
    assert_eq!(cluster.run(5), ["critical: service web is down"]);
    assert_eq!(cluster.bed.view().named_of(NamedKind::Silence, "").count(), 0);
}

#[test]
fn a_failing_channel_is_retried_when_it_allows_and_gets_a_digest() {
    let mut cluster = Watched::new();
    cluster.failure =
        Some(DeliveryError { reason: "status 429".to_owned(), retry_after: Some(Duration::from_secs(900)), is_partial: false });
    for number in 1..=8 {
        cluster.deploy(number, &format!("s{number}"), |spec| on_node(spec, 9));
    }
    assert_eq!((cluster.attempts, cluster.problems().pop().unwrap().rule), (1, Rule::ChannelFailing));
    cluster.failure = None;
    assert_eq!(cluster.run(20), ["8 alerts"]);
    assert!(cluster.problems().iter().all(|problem| problem.rule == Rule::ServiceDown));
}

#[test]
fn a_message_that_some_recipients_got_is_a_problem_but_is_not_repeated() {
    let mut cluster = Watched::new();
    cluster.failure = Some(DeliveryError { is_partial: true, ..DeliveryError::from("bob was refused".to_owned()) });
    cluster.deploy(1, "web", |spec| on_node(spec, 9));
    cluster.run(20);
    assert_eq!((cluster.attempts, cluster.problems().pop().unwrap().rule), (1, Rule::ChannelFailing));
}

#[test]
fn one_manager_reports_a_missing_leader_and_its_return() {
    let view = Watched::new().bed.view();
    for (is_responsible, expected) in [(true, vec![(6, "critical"), (30, "resolved")]), (false, vec![])] {
        let outage = Outage { observer: "m1".to_owned(), unreachable: vec!["m2".to_owned()], is_disk_full: false, is_responsible };
        let (mut watchdog, mut messages) = (Watchdog::default(), Vec::new());
        for tick in 0..40 {
            for delivery in watchdog.step(&view, Some(&outage).filter(|_| tick < 30), Timestamp(tick * 10_000), NamedId::from_bits(9)) {
                watchdog.delivered(delivery.channel_id);
                messages.push((tick, describe(&delivery)));
            }
        }
        assert_eq!(
            messages,
            Vec::from_iter(expected.into_iter().map(|(tick, state)| (tick, format!("{state}: manager m1 has no leader"))))
        );
    }
}

#[test]
fn only_a_majority_of_abandoned_requests_is_a_problem() {
    for (answered, status, seconds, problems) in [(0, 499, 14, 1), (0, 404, 0, 0), (20, 499, 30, 0)] {
        let (mut cluster, mut responses) = (Watched::new(), ResponseStats::default());
        cluster.deploy(1, "web", with_route);
        cluster.change_leader();
        (0..answered + 5).for_each(|number| responses.record(if number < answered { 200 } else { status }, seconds * 1_000_000));
        cluster.readings.add_responses(cluster.bed.now, "http://web.test", responses);
        assert_eq!(cluster.problems().len(), problems, "{responses:?}");
    }
}

#[test]
fn a_route_names_the_service_that_should_authenticate_its_requests() {
    let mut cluster = Watched::new();
    let auth = cluster.deploy(1, "auth", |spec| spec.routes.push("http://auth,internal".parse().unwrap()));
    cluster.deploy(2, "web", |spec| spec.routes.push("http://web.test,forward-auth=http://auth:80/".parse().unwrap()));
    assert_eq!(cluster.problems().len(), 0);
    cluster.bed.update(auth, |spec| spec.mode = spec.mode.scaled(0).unwrap());
    cluster.run(1);
    assert_eq!(Vec::from_iter(cluster.problems().into_iter().map(|problem| problem.next)), ["cluster why auth"]);
}

#[test]
fn a_quiet_route_that_always_fails_stays_a_problem() {
    let mut cluster = Watched::new();
    cluster.deploy(1, "web", with_route);
    cluster.change_leader();
    let counts = (0..6).map(|_| {
        cluster.bed.advance(Duration::from_secs(40));
        cluster.readings.add_responses(
            cluster.bed.now,
            "http://web.test",
            ResponseStats { statuses: [0, 0, 0, 0, 1], ..Default::default() },
        );
        cluster.problems().len()
    });
    assert_eq!(Vec::from_iter(counts), [0, 0, 1, 1, 1, 1]);
}

/// Returns a stack of the services `web`, which has a route, and `db`.
fn shop() -> (Watched, ServiceId, ServiceId) {
    let mut cluster = Watched::new();
    let labels = || [(STACK_LABEL.to_owned(), "shop".to_owned()), (stack::DEPLOY_LABEL.to_owned(), "1".to_owned())].into();
    let db = cluster.deploy(2, "db", |spec| spec.labels = labels());
    let web = cluster.deploy(1, "web", |spec| {
        spec.labels = labels();
        with_route(spec);
    });
    cluster.run(3);
    (cluster, web, db)
}

impl Watched {
    fn release(&mut self, service: ServiceId, deploy: u64) {
        use crate::planning::release::{NewRelease, record};
        let (view, author) = (self.bed.view(), Author::default());
        for node in view.nodes() {
            let description = NodeDescription { format: FormatVersion::CURRENT, ..node.description.clone() };
            self.bed.apply(vec![Change::Node(node.id, NodeStep::Describe(description))]);
        }
        let mut changed = Service::clone(view.service(service).unwrap());
        let spec = std::sync::Arc::make_mut(&mut changed.spec);
        spec.task.container.image = format!("app:{deploy}");
        spec.labels.insert(stack::DEPLOY_LABEL.to_owned(), deploy.to_string());
        let update = Change::Update { expect: changed.meta.version, object: Object::Service(changed.into()) };
        let mut plan = crate::planning::stack::Plan { changes: vec![update], ..Default::default() };
        record(&self.bed.view(), "shop", &mut plan, &NewRelease::default(), &author, u128::from(view.index().0) << 64);
        self.bed.apply(plan.changes);
    }

    fn advice(&mut self) -> String {
        self.run(1);
        self.problems().remove(0).next
    }
}

#[test]
fn the_advice_undoes_the_release_with_which_the_errors_began() {
    let (mut cluster, web, db) = shop();
    cluster.release(web, 2);
    cluster.errors = 50;
    assert_eq!(cluster.advice(), "cluster rollback -p shop");
    cluster.release(db, 3);
    assert_eq!(cluster.advice(), "cluster service rollback web", "the last deploy has changed another service");
    cluster.release(web, 4);
    assert_eq!(cluster.advice(), "cluster service rollback --to 1 web", "a fix has not helped");
    cluster.release(web, 2);
    assert_eq!(cluster.advice(), "cluster service rollback --to 1 web", "the rollback has not gone far enough");
    let first = cluster.bed.view().service(web).unwrap().history[0].spec_version;
    let first = ServiceSpec::clone(cluster.bed.view().spec(web, first).unwrap());
    cluster.bed.update(web, |spec| *spec = first);
    assert_eq!(cluster.advice(), "cluster requests --status 5xx web", "the errors have another cause");
}

#[test]
fn a_release_that_has_worked_is_not_the_first_suspect() {
    let (mut cluster, web, db) = shop();
    cluster.release(web, 2);
    cluster.run(2);
    cluster.errors = 50;
    assert_eq!(cluster.advice(), "cluster requests --status 5xx web");
    cluster.bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    assert_eq!(cluster.advice(), "cluster service scale db=1");
}

#[test]
fn a_release_is_not_blamed_for_errors_that_follow_a_later_change_of_its_dependency() {
    let (mut cluster, web, db) = shop();
    cluster
        .bed
        .update(web, |spec| spec.depends_on = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::Started }]);
    cluster.release(web, 2);
    cluster.tick();
    cluster.release(db, 3);
    cluster.errors = 50;
    assert_eq!(cluster.advice(), "cluster requests --status 5xx web");
}

#[test]
fn an_avoided_replica_is_a_problem_only_while_clients_see_errors() {
    let (mut cluster, ..) = shop();
    cluster.readings.ejections.insert("web".to_owned(), [("n1".to_owned(), "web.1".to_owned())].into());
    assert!(cluster.problems().is_empty());
    cluster.errors = 1;
    assert_eq!(cluster.advice(), "cluster requests --status 5xx --group-by replica web");
}

#[test]
fn a_deploy_is_not_blamed_for_the_errors_during_a_restart_of_the_database() {
    let mut cluster = Watched::new();
    let [web, db] = [(1, "web"), (2, "db")]
        .map(|(number, name)| cluster.deploy(number, name, |spec| spec.labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into()));
    cluster.run(1);
    cluster.bed.update(web, with_route);
    cluster.crash(db, false);
    cluster.errors = 50;
    for (minutes, next) in [(1, "cluster requests --status 5xx web"), (2, "cluster service rollback web")] {
        cluster.run(minutes);
        assert_eq!(cluster.problems()[0].next, next);
    }
}

#[test]
fn a_global_service_that_has_lost_its_last_node_is_down() {
    let mut cluster = Watched::new();
    cluster.deploy(1, "edge", |spec| {
        spec.mode = ServiceMode::Global;
        on_node(spec, 1);
    });
    cluster.bed.update_node(1, |node| node.availability = Availability::Drain);
    assert_eq!(cluster.run(2), ["critical: service edge is down"]);
}

#[test]
fn a_sleeping_service_without_a_node_to_start_on_is_a_problem() {
    let mut cluster = Watched::new();
    cluster.deploy(1, "web", |spec| {
        on_node(spec, 2);
        with_route(spec);
        spec.set_autoscale(Some("0..2".parse().unwrap()));
        spec.mode = ServiceMode::Replicated { replicas: 0 };
    });
    assert_eq!(cluster.problems(), []);
    cluster.bed.update_node(2, |node| node.availability = Availability::Drain);
    let problems = cluster.problems();
    assert!(format!("{problems:?}").contains("web is asleep and cannot start"), "{problems:?}");
}

#[test]
fn a_scheduled_job_whose_volume_is_on_an_unsuitable_node_is_a_problem_before_its_next_run() {
    let mut bed = Testbed::new(2);
    let mut spec = crate::testbed::with_volume("report", "data");
    spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
    spec.schedule = Some(Schedule { cron: "0 23 * * *".to_owned(), time_zone: "UTC".to_owned(), overlap: OverlapPolicy::Forbid });
    bed.create_volume(1, "data", 1);
    let job = bed.create(1, spec);
    bed.settle();
    assert_eq!(bed.problems(bed.now), []);
    bed.update(job, |spec| on_node(spec, 2));
    bed.settle();
    let problems = bed.problems(bed.now);
    assert!(
        problems[0].details[0].starts_with("The next run of the job report cannot start: its volume data is on node-1"),
        "{problems:?}"
    );
    assert_eq!(problems[0].next, "cluster volume move --to node-2 data");
}

#[test]
fn an_open_alert_says_when_its_problem_has_ended() {
    let mut bed = Testbed::new(2);
    bed.set_node(2, NodeState::Down);
    let during = overview(&bed.view(), &Readings::default(), bed.now);
    assert_eq!(as_of_now(&during[0].0, &during), during[0].0);
    assert!(as_of_now(&during[0].0, &[]).details[0].starts_with("This problem is no longer detected"));
}

#[test]
fn a_sleeping_service_with_a_volume_on_a_paused_node_or_a_stopped_dependency_is_a_problem() {
    let (mut bed, mut web) = (Testbed::new(2), crate::testbed::with_volume("web", "data"));
    with_route(&mut web);
    web.set_autoscale(Some("0..2".parse().unwrap()));
    web.mode = ServiceMode::Replicated { replicas: 0 };
    web.depends_on = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::Started }];
    bed.create_volume(1, "data", 1);
    let (_, db) = (bed.create(1, web), bed.create(2, spec("db", 1)));
    bed.settle();
    assert_eq!(bed.problems(bed.now), []);
    bed.update_node(1, |node| node.availability = Availability::Pause);
    assert_eq!(bed.problems(bed.now)[0].next, "cluster node update --availability active node-1");
    bed.update_node(1, |node| node.availability = Availability::Active);
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    bed.settle();
    assert_eq!(bed.problems(bed.now)[0].next, "cluster service scale db=1");
}
