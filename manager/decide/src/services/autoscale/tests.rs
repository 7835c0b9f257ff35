//! The autoscaler's decisions for given loads.

use cluster_types::scaling::{AUTOSCALE_LABEL, RouterLoad};

use super::*;
use crate::testbed::{self, Testbed};

struct Run {
    scaler: Scaler,
    service: Situation,
    now: Timestamp,
    limit: Option<Limit>,
}

impl Run {
    fn new(policy: &str, replicas: u64) -> Self {
        let service = Situation {
            policy: policy.parse().unwrap(),
            replicas,
            serving: replicas,
            has_no_room: false,
            is_updating: false,
            sleep_after: None,
        };
        Self { scaler: Scaler::default(), service, now: Timestamp(0), limit: None }
    }

    /// Returns the counts that the service goes through.
    fn steps(&mut self, seconds: u64, load: impl Fn(f64) -> Load) -> Vec<u64> {
        let step = |_| {
            self.now.0 += 500;
            let Decision { replicas, limit, .. } = self.scaler.decide(&self.service, load(self.service.replicas as f64), self.now);
            (self.limit, self.service.serving) = (limit, replicas);
            (std::mem::replace(&mut self.service.replicas, replicas) != replicas).then_some(replicas)
        };
        (0..2 * seconds).filter_map(step).collect()
    }
}

const NONE: [u64; 0] = [];

fn cpu(cpu: f64) -> Load {
    Load { cpu, ..Load::default() }
}

fn requests(in_flight: f64, throughput: f64) -> Load {
    Load { in_flight, throughput, rate: throughput, is_active: true, ..Load::default() }
}

#[test]
fn the_count_grows_in_limited_steps_and_shrinks_after_a_delay() {
    let mut run = Run::new("2..20", 2);
    assert_eq!(run.steps(400, |_| cpu(150.0)), NONE);
    assert_eq!(run.steps(1, |_| cpu(1_500.0)), [6]);
    assert_eq!(run.steps(100, |_| cpu(1_600.0)), [12, 20]);
    assert_eq!(run.limit, Some(Limit::Maximum));
    assert_eq!(run.steps(240, |_| cpu(0.0)), NONE);
    assert_eq!(run.steps(60, |_| cpu(0.0)).last(), Some(&2));
}

#[test]
fn a_stalled_or_slow_database_causes_one_step() {
    for throughput in [0.0, 100.0] {
        let mut run = Run::new("2..50,requests=10", 2);
        run.steps(60, |_| requests(5.0, 100.0));
        assert_eq!(run.steps(3, |_| requests(400.0, 0.0)), [6]);
        assert_eq!((run.steps(600, |_| requests(400.0, throughput)), run.limit), (Vec::new(), Some(Limit::NoEffect)));
        assert_eq!(run.steps(1, |_| requests(200.0, 500.0)), NONE, "the backlog is answered");
        assert_eq!((run.steps(60, |_| requests(5.0, 100.0)), run.limit), (Vec::new(), None));
        assert_eq!(run.steps(90, |replicas| requests(400.0, 50.0 * replicas)), [12, 24, 40]);
    }
}

#[test]
fn a_new_leader_missing_readings_and_a_rollout_remove_no_replica() {
    let mut run = Run::new("0..20", 10);
    assert_eq!(run.steps(299, |_| cpu(0.0)), NONE);
    assert_eq!(run.steps(900, |_| Load { is_incomplete: true, ..cpu(0.0) }), NONE);
    run.service.is_updating = true;
    assert_eq!(run.steps(900, |_| cpu(0.0)), NONE);
    run.service.is_updating = false;
    assert_eq!(run.steps(900, |_| requests(0.0, 0.0)), [1], "an open WebSocket keeps the last replica");
    assert_eq!(run.steps(301, |_| cpu(0.0)), [0]);
    assert_eq!(run.steps(1, |_| requests(900.0, 0.0)), [1]);
}

#[test]
fn scaling_stops_without_room() {
    let mut run = Run::new("2..20", 3);
    run.service.has_no_room = true;
    assert_eq!((run.steps(60, |_| cpu(900.0)), run.limit), (Vec::new(), Some(Limit::NoRoom)));
}

fn autoscaled(policy: &str, replicas: u64) -> ServiceSpec {
    ServiceSpec { labels: [(AUTOSCALE_LABEL.to_owned(), policy.to_owned())].into(), ..testbed::spec("web", replicas) }
}

#[test]
fn a_deploy_keeps_the_count_within_the_new_range() {
    for (policy, expected) in [("2..50", 17), ("2..9", 9), ("20..50", 20)] {
        let mut new = autoscaled(policy, 2);
        keep_count(Some(&autoscaled("2..50", 17)), &mut new);
        assert_eq!(new.mode.tasks(), Some(expected));
    }
}

#[test]
fn a_restarted_or_silent_router_makes_a_reading_incomplete() {
    let mut bed = Testbed::new(1);
    let id = bed.create(1, autoscaled("0..5,rate=10", 0));
    let (view, mut meter) = (bed.view(), Meter::default());
    let measured = [Some((1, 10)), Some((3, 50)), None, Some((1, 5))].map(|reading| {
        let load = reading.map(|(seconds, requests)| RouterLoad { at_us: seconds * 1_000_000, requests, ..RouterLoad::default() });
        let counters = Counters { routers: routers(&view).map(|node| (node, id)).zip(load).collect(), ..Counters::default() };
        let load = meter.measure(&view, view.service(id).unwrap(), &counters, Timestamp(0));
        (load.rate.round(), load.is_incomplete)
    });
    assert_eq!(measured, [(0.0, true), (20.0, false), (0.0, true), (0.0, true)]);
}

/// Returns the seconds at which a service without requests is stopped. It is started again before each next reading.
fn stops(seconds: u64, is_serving: impl Fn(u64) -> bool) -> Vec<u64> {
    let Run { mut scaler, service, .. } = Run::new("0..2", 1);
    let is_stopped = |second: &u64| {
        let service = Situation { serving: is_serving(*second).into(), sleep_after: Some(std::time::Duration::from_secs(3)), ..service };
        scaler.decide(&service, Load::default(), Timestamp(second * 1_000)).replicas == 0
    };
    (0..=seconds).filter(is_stopped).collect()
}

#[test]
fn a_service_that_is_started_right_after_its_stop_gets_a_new_idle_period() {
    assert_eq!(stops(7, |_| true), [3, 6]);
}

#[test]
fn a_service_that_does_not_serve_is_not_idle() {
    assert_eq!(stops(24, |second| !(4..20).contains(&second)), [3, 23]);
    assert_eq!(stops(70, |second| second < 4), [3]);
    assert_eq!(stops(70, |_| false), [0; 0]);
}

#[test]
fn a_service_that_computes_is_not_idle() {
    let replicas = [0.01, 0.9].map(|cores| {
        let Run { mut scaler, service, .. } = Run::new("0..1", 1);
        let service = Situation { serving: 1, sleep_after: Some(std::time::Duration::from_secs(3)), ..service };
        (0..10).map(|second| scaler.decide(&service, Load { cores, ..Load::default() }, Timestamp(second * 1_000)).replicas).min()
    });
    assert_eq!(replicas, [Some(0), Some(1)]);
}

#[test]
fn a_task_wakes_its_dependency_and_lacks_no_room_meanwhile() {
    let mut bed = Testbed::new(1);
    let api = bed.create(1, ServiceSpec { name: "api".to_owned(), ..autoscaled("0..1", 0) });
    let depends_on = vec![cluster_types::Dependency { service: "api".to_owned(), condition: Default::default() }];
    let shop = bed.create(2, ServiceSpec { depends_on, ..autoscaled("0..1", 1) });
    bed.settle();
    let decisions = Autoscaler::default().step(&bed.view(), &Counters::default(), bed.now);
    assert_eq!((decisions[&api].replicas, decisions[&shop].limit), (1, None));
}

#[test]
fn a_broken_release_of_a_sleeping_service_is_rolled_back() {
    let (mut bed, mut spec) = (Testbed::new(1), autoscaled("0..1", 0));
    spec.update.failure_action = cluster_types::FailureAction::Rollback;
    spec.routes.extend("http://web.test,port=80".parse());
    let web = bed.create(1, spec.clone());
    bed.settle();
    bed.update(web, |new| {
        new.task.container.image = "broken".to_owned();
        keep_count(Some(&spec), new);
    });
    bed.pass();
    bed.end(bed.wanted(web)[0].id, TaskState::Failed);
    bed.settle();
    assert_eq!(bed.view().service(web).unwrap().spec.task, spec.task);
}
