//! Tests of deploys whose replicas are observed at the same time.

use std::cell::RefCell;
use std::collections::BTreeSet;

use cluster_types::Availability;

use super::*;
use crate::base::measurements::MemoryUse;
use crate::networking::network_view::{self, tests::Watcher};
use crate::testbed::{host_port, ingress_port, node_id};

const GIB: u64 = 1 << 30;
const STEP: Duration = Duration::from_millis(50);
const MONITOR: Duration = Duration::from_secs(5);

/// A site on three nodes with 4 CPUs and 8 GiB each.
struct Site {
    bed: Testbed,
    stack: StackSpec,
    /// The memory that each replica uses, and that other programs use on each node.
    replica_memory: u64,
    other_memory: u64,
    /// The highest number of containers that one node and all nodes have had.
    peak: (usize, usize),
    /// The slot and the image whose tasks crash.
    doomed: Option<(u64, String)>,
    /// The image whose containers all listen, also in a comparison.
    listening: Option<&'static str>,
}

impl Site {
    fn new(replicas: u64, change: impl FnOnce(&mut StackSpec)) -> Self {
        let mut bed = cluster();
        for number in [2, 3] {
            let mut node = node(number);
            node.description.format = FormatVersion::CURRENT;
            bed.apply(vec![Change::Create(Object::Node(Arc::new(node)))]);
        }
        let mut stack = stack_of_images("shop", &[("web", "web:1")]);
        let spec = &mut stack.services[0].spec;
        (spec.mode, spec.ports) = (ServiceMode::Replicated { replicas }, vec![ingress_port(8080)]);
        spec.task.container.compose = Some(Box::default());
        change(&mut stack);
        begin_deploy(&mut bed, &stack);
        finish(&mut bed);
        assert_eq!(results(&bed), [Succeeded]);
        Self { bed, stack, replica_memory: 1 << 20, other_memory: GIB, peak: (0, 0), doomed: None, listening: None }
    }

    fn deploy(&mut self, image: &str) {
        image.clone_into(&mut self.stack.services[0].spec.task.container.image);
        begin_deploy(&mut self.bed, &self.stack);
    }

    fn id(&self) -> ServiceId {
        self.bed.view().service_by_name("shop-web").unwrap().id
    }

    /// Returns the tasks of an image that run and should keep running, oldest first.
    fn tasks(&self, image: &str) -> Vec<Arc<Task>> {
        let view = self.bed.view();
        let runs = |task: &Arc<Task>| task.status.is_serving() && view.spec_of(task).unwrap().task.container.image == image;
        let mut tasks = Vec::from_iter(self.bed.wanted(self.id()).into_iter().filter(runs));
        tasks.sort_by_key(|task| task.meta.created);
        tasks
    }

    fn counts(&self) -> [usize; 2] {
        ["web:1", "web:2"].map(|image| self.tasks(image).len())
    }

    /// Returns the target of the published port, and the number of tasks to which a node sends its traffic.
    fn traffic(&self) -> (u16, usize) {
        let items = network_view::build(&self.bed.view(), node_id(1));
        let service = items.values().find_map(|item| if let ViewItem::Service(service) = &**item { Some(service) } else { None }).unwrap();
        (service.ports[0].target, service.networks[0].endpoints.len())
    }

    fn listen(&mut self, task: &Task) {
        let container = Some(cluster_types::ContainerStatus { is_listening: true, ..task.status.container.clone().unwrap_or_default() });
        let status = cluster_types::TaskStatus { container, ..task.status.clone() };
        self.bed.apply(vec![Change::Task(task.id, cluster_types::TaskStep::Report(task.node.unwrap(), status))]);
    }

    /// Ends a task, and makes every later attempt in its slot fail too.
    fn crash(&mut self, task: &Task) {
        self.bed.end(task.id, TaskState::Failed);
        self.doomed = Some((task.slot, self.bed.view().spec_of(task).unwrap().task.container.image.clone()));
    }

    fn control(&mut self, action: RolloutAction) {
        let target = self.bed.view().service(self.id()).unwrap().spec_version;
        self.bed.apply(vec![Change::Service(self.id(), ServiceStep::Control(target, action))]);
    }

    fn set_availability(&mut self, task: &Task, availability: Availability) {
        let number = (1..=3).find(|number| task.node == Some(node_id(*number))).unwrap();
        self.bed.update_node(number, |node| node.availability = availability);
    }

    /// Returns a site whose only replica is being drained, and that replica. Its replacement runs, but does not listen.
    fn moving() -> (Self, Arc<Task>) {
        let mut site = Self::new(1, |_| ());
        site.listen(&site.tasks("web:1")[0]);
        let old = site.tasks("web:1").remove(0);
        site.set_availability(&old, Availability::Drain);
        site.run_for(2 * MONITOR);
        assert_eq!((site.counts(), site.traffic().1), ([2, 0], 1));
        (site, old)
    }

    fn measure(&mut self) {
        let view = self.bed.view();
        let running = Vec::from_iter(view.tasks_of_service(self.id()).filter(|task| task.status.state == TaskState::Running));
        let on = |node| running.iter().filter(|task| task.node == Some(node)).count();
        let fullest = view.nodes().map(|node| on(node.id)).max().unwrap();
        self.peak = (self.peak.0.max(fullest), self.peak.1.max(running.len()));
        self.bed.measurements.memory = Some(Arc::new(MemoryUse {
            nodes: view.nodes().map(|node| (node.id, self.other_memory + self.replica_memory * on(node.id) as u64)).collect(),
            tasks: running.iter().map(|task| (task.id, self.replica_memory)).collect(),
        }));
    }

    /// Runs the cluster until a condition holds, and returns the simulated time that this took.
    fn run_until(&mut self, condition: impl Fn(&Self) -> bool) -> Duration {
        let start = self.bed.now;
        while !condition(self) {
            assert!(
                self.bed.now.since(start) < 100 * MONITOR,
                "the condition never holds: {:?}",
                self.bed.view().service(self.id()).unwrap().judgment
            );
            self.measure();
            let doomed = self.doomed.as_ref().and_then(|(slot, image)| self.tasks(image).into_iter().find(|task| task.slot == *slot));
            let view = self.bed.view();
            let is_silent =
                |task: &&Arc<Task>| task.status.is_serving() && !task.status.container.as_ref().is_some_and(|it| it.is_listening);
            let listening = self.listening;
            let will_listen = |task: &&Arc<Task>| Some(view.spec_of(task).unwrap().task.container.image.as_str()) == listening;
            view.tasks().filter(is_silent).filter(will_listen).for_each(|task| self.listen(task));
            let bed = &mut self.bed;
            doomed.into_iter().for_each(|task| bed.end(task.id, TaskState::Failed));
            bed.pass();
            bed.agents();
            bed.advance(STEP);
        }
        self.bed.now.since(start)
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.bed.now.plus(time);
        self.run_until(|site| site.bed.now >= end);
    }

    /// Runs until the release has a result. No replica may be missing or lack a node meanwhile.
    fn complete(&mut self, replicas: usize) -> Duration {
        self.run_until(|site| {
            let wanted = site.bed.wanted(site.id());
            assert_eq!(BTreeSet::from_iter(wanted.iter().filter(|it| it.status.is_serving()).map(|it| it.slot)).len(), replicas);
            assert!(wanted.iter().all(|task| task.node.is_some()));
            !site.result().is_open()
        })
    }

    fn result(&self) -> ReleaseState {
        *results(&self.bed).last().unwrap()
    }

    /// Returns a site with six replicas, all of whose successors are on probation.
    fn on_probation() -> Self {
        let mut site = Self::new(6, |_| ());
        site.deploy("web:2");
        site.run_until(|site| site.counts() == [6, 6]);
        site
    }
}

#[test]
fn all_replicas_share_one_monitor_period_and_stay_spread() {
    for replicas in [6, 51] {
        let mut site = Site::new(replicas as u64, |_| ());
        site.deploy("web:2");
        assert!(site.complete(replicas) < 2 * MONITOR);
        assert_eq!((site.result(), site.counts()), (Succeeded, [0, replicas]));
        assert_eq!(Vec::from_iter(site.bed.running(site.id()).into_values()), [replicas / 3; 3]);
    }
}

#[test]
fn a_release_that_cannot_start_is_tried_once() {
    let mut site = Site::new(6, |_| ());
    site.bed.missing.insert("web:2".to_owned());
    site.deploy("web:2");
    site.run_until(|site| {
        assert!(site.bed.wanted(site.id()).len() <= 7);
        !site.result().is_open()
    });
    assert_eq!((site.result(), site.counts()), (Undone, [6, 0]));
}

#[test]
fn a_crash_of_any_replica_during_its_probation_stops_no_old_task_of_its_slot() {
    for (victim, delay) in [(0, Duration::ZERO), (5, Duration::ZERO), (3, MONITOR / 2)] {
        let mut site = Site::on_probation();
        let old = site.tasks("web:1");
        site.run_for(delay);
        site.crash(&site.tasks("web:2")[victim]);
        site.complete(6);
        assert_eq!((site.result(), site.tasks("web:1"), site.counts()), (Undone, old, [6, 0]));
    }
}

#[test]
fn a_crash_at_the_first_request_costs_one_replica() {
    let mut site = Site::on_probation();
    site.run_until(|site| site.counts()[0] < 6);
    site.run_for(MONITOR / 10);
    assert_eq!(site.counts(), [5, 6]);
    let old = site.tasks("web:1");
    site.crash(&site.tasks("web:2")[0]);
    site.run_until(|site| !site.result().is_open());
    assert_eq!((site.result(), &site.tasks("web:1")[..5]), (Undone, &old[..]));
}

#[test]
fn a_late_report_of_a_crash_precedes_the_handover_of_the_other_replicas() {
    let mut site = Site::on_probation();
    let old = site.tasks("web:1");
    site.bed.advance(2 * MONITOR);
    site.crash(&site.tasks("web:2")[2]);
    site.complete(6);
    assert_eq!((site.result(), site.tasks("web:1")), (Undone, old));
}

#[test]
fn time_without_a_leader_or_a_session_is_no_observation() {
    let mut site = Site::on_probation();
    site.bed.advance(2 * MONITOR);
    site.bed.measurements.since = site.bed.now;
    site.run_for(MONITOR / 2);
    assert_eq!(site.counts(), [6, 6]);
    site.bed.set_node(2, NodeState::Disconnected);
    site.run_for(2 * MONITOR);
    assert_eq!(site.counts(), [2, 6]);
    site.bed.set_node(2, NodeState::Ready);
    site.complete(6);
    assert_eq!((site.result(), site.counts()), (Succeeded, [0, 6]));
}

#[test]
fn a_pause_lets_only_one_replica_take_over() {
    let mut site = Site::on_probation();
    site.control(RolloutAction::Pause);
    site.run_for(3 * MONITOR);
    assert_eq!(site.counts(), [5, 1]);
    site.control(RolloutAction::Resume);
    site.complete(6);
    assert_eq!((site.result(), site.counts()), (Succeeded, [0, 6]));
}

#[test]
fn the_next_deploy_stops_all_replicas_on_probation() {
    let mut site = Site::on_probation();
    site.deploy("web:3");
    site.run_for(STEP);
    assert_eq!(site.counts(), [6, 0]);
    site.complete(6);
    assert_eq!((site.result(), site.tasks("web:3").len()), (Succeeded, 6));
}

#[test]
fn extra_replicas_leave_a_quarter_of_each_nodes_memory() {
    // Three replicas and the other programs use 4 of the 6 GiB that a node may use for more.
    for (other_memory, peak) in [(GIB, 5), (4 * GIB, 4)] {
        let mut site = Site { replica_memory: GIB, other_memory, ..Site::new(9, |_| ()) };
        site.deploy("web:2");
        site.complete(9);
        assert_eq!((site.result(), site.peak.0), (Succeeded, peak));
    }
}

#[test]
fn extra_replicas_respect_reservations_and_the_limit_per_node() {
    let changes: [fn(&mut TaskSpec); 3] = [
        |task| task.reservation.nano_cpus = 600_000_000,
        |task| task.reservation.memory = 6 * GIB / 5,
        |task| task.placement.max_per_node = 5,
    ];
    for change in changes {
        let mut site = Site::new(9, |stack| change(&mut stack.services[0].spec.task));
        site.deploy("web:2");
        site.complete(9);
        assert!(site.peak.0 == 5 && site.peak.1 > 11, "{:?}", site.peak);
        assert_eq!((site.result(), Vec::from_iter(site.bed.running(site.id()).into_values())), (Succeeded, vec![3; 3]));
    }
}

#[test]
fn extra_replicas_never_lack_an_address() {
    let mut site = Site::new(60, |stack| stack.networks[0].subnet = Some("192.168.77.0/25".parse().unwrap()));
    site.deploy("web:2");
    site.complete(60);
    assert_eq!((site.result(), site.counts()), (Succeeded, [0, 60]));
    assert!(site.peak.1 < 120, "{:?}", site.peak);
}

#[test]
fn a_node_without_a_measurement_allows_no_extra_replica() {
    let mut site = Site::new(6, |_| ());
    site.deploy("web:2");
    site.bed.pass();
    for _ in 0..40 {
        site.measure();
        Arc::make_mut(site.bed.measurements.memory.as_mut().unwrap()).nodes.remove(&node_id(3));
        assert!(site.bed.pass().wants_memory);
        site.bed.agents();
        site.bed.advance(STEP);
    }
    assert_eq!(site.counts(), [6, 1]);
}

#[test]
fn settings_of_a_user_and_host_ports_replace_one_replica_at_a_time() {
    let mut own = Site::new(3, |stack| {
        stack.services[0].spec.release_policy_mut().has_own_parallelism = true;
    });
    own.deploy("web:2");
    let mut bound = Site::new(3, |stack| stack.services[0].spec.ports = vec![host_port(80)]);
    bound.deploy("web:2");
    for mut site in [own, bound] {
        site.run_until(|site| {
            assert!(site.bed.wanted(site.id()).len() <= 4);
            site.counts() == [0, 3]
        });
    }
}

#[test]
fn a_rollback_observes_only_its_first_replica_without_traffic() {
    let mut site = Site::new(6, |_| ());
    site.deploy("web:2");
    site.complete(6);
    let planned = rollback::plan(&site.bed.view(), "shop", &Rollback::default(), &Author::default(), seed(&site.bed)).unwrap();
    begin(&mut site.bed, "shop", planned);
    assert!(site.complete(6) < 3 * MONITOR);
    assert_eq!(site.counts(), [6, 0]);
}

#[test]
fn added_replicas_get_no_traffic_until_the_first_handover() {
    let mut site = Site::new(3, |_| ());
    let watcher = RefCell::new(Watcher::new(&site.bed));
    site.stack.services[0].spec.mode = ServiceMode::Replicated { replicas: 8 };
    site.deploy("web:2");
    let time = site.run_until(|site| {
        watcher.borrow_mut().follow(&site.bed);
        assert_eq!(site.traffic().1, if site.counts()[0] == 3 { 3 } else { 8 });
        !site.result().is_open()
    });
    assert!(time > MONITOR);
    assert_eq!((site.result(), site.counts()), (Succeeded, [0, 8]));
}

#[test]
fn old_tasks_keep_their_target_port_throughout_an_undoing() {
    let mut site = Site::new(3, |_| ());
    let (watcher, before) = (RefCell::new(Watcher::new(&site.bed)), site.traffic());
    site.stack.services[0].spec.ports[0].target += 1;
    site.deploy("web:2");
    site.run_until(|site| site.counts() == [3, 3]);
    site.crash(&site.tasks("web:2")[0]);
    site.run_until(|site| {
        watcher.borrow_mut().follow(&site.bed);
        assert_eq!(site.traffic(), before);
        !site.result().is_open()
    });
    assert_eq!(site.result(), Undone);
}

#[test]
fn scaling_down_during_the_probation_keeps_the_old_tasks() {
    let mut site = Site::on_probation();
    for (replicas, old) in [(9, 6), (6, 6), (9, 6), (2, 2)] {
        site.bed.update(site.id(), |spec| spec.mode = ServiceMode::Replicated { replicas });
        site.run_for(MONITOR / 10);
        assert_eq!((site.counts()[0], site.traffic().1), (old, old));
    }
}

#[test]
fn added_replicas_get_no_traffic_when_their_update_ends_unproven() {
    let endings: [fn(&mut Site); 3] = [
        |site| site.crash(&site.tasks("web:2")[0]),
        |site| site.deploy("web:3"),
        |site| {
            let planned = rollback::plan(&site.bed.view(), "shop", &Rollback::default(), &Author::default(), seed(&site.bed)).unwrap();
            begin(&mut site.bed, "shop", planned);
        },
    ];
    for end in endings {
        let mut site = Site::on_probation();
        let watcher = RefCell::new(Watcher::new(&site.bed));
        site.bed.update(site.id(), |spec| spec.mode = ServiceMode::Replicated { replicas: 9 });
        site.run_until(|site| site.counts() == [6, 9]);
        end(&mut site);
        site.run_until(|site| {
            watcher.borrow_mut().follow(&site.bed);
            assert!(site.traffic().1 <= site.counts()[0] || site.counts()[1] == 0);
            !site.result().is_open()
        });
        assert_eq!(site.counts()[1], 0);
    }
}

#[test]
fn the_observation_begins_when_the_new_task_listens() {
    let mut site = Site::new(1, |_| ());
    let old = site.tasks("web:1").remove(0);
    site.listen(&old);
    site.deploy("web:2");
    site.run_for(2 * MONITOR);
    let new = site.tasks("web:2").remove(0);
    site.listen(&new);
    site.run_for(MONITOR * 9 / 10);
    assert_eq!(site.counts(), [1, 1]);
    site.complete(1);
    assert_eq!((site.result(), site.counts()), (Succeeded, [0, 1]));
}

#[test]
fn a_drain_during_the_probation_keeps_the_old_task_until_a_new_one_has_passed() {
    for is_broken in [true, false] {
        let mut site = Site::new(1, |_| ());
        let old = site.tasks("web:1");
        site.deploy("web:2");
        site.run_until(|site| site.counts() == [1, 1]);
        let drained = Vec::from_iter(site.bed.wanted(site.id()).iter().map(|task| task.node));
        for number in (1..=3).filter(|number| drained.contains(&Some(node_id(*number)))) {
            site.bed.update_node(number, |node| node.availability = Availability::Drain);
        }
        site.run_for(MONITOR / 2);
        assert_eq!((site.tasks("web:1"), site.counts(), site.traffic().1), (old, [1, 1], 1));
        if is_broken {
            site.crash(&site.tasks("web:2")[0]);
        }
        site.run_until(|site| {
            assert!(site.traffic().1 > 0);
            !site.result().is_open() && site.bed.wanted(site.id()).iter().all(|task| !drained.contains(&task.node))
        });
        assert_eq!((site.result(), site.counts()), if is_broken { (Undone, [1, 0]) } else { (Succeeded, [0, 1]) });
    }
}

#[test]
fn a_manual_count_survives_the_undoing_of_two_unproven_releases() {
    let mut site = Site::on_probation();
    site.bed.update(site.id(), |spec| spec.mode = ServiceMode::Replicated { replicas: 8 });
    site.run_for(STEP);
    site.deploy("web:3");
    site.run_until(|site| !site.tasks("web:3").is_empty());
    site.crash(&site.tasks("web:3")[0]);
    site.run_until(|site| !site.result().is_open());
    assert_eq!((site.result(), site.counts()), (Undone, [8, 0]));
}

#[test]
fn a_drain_waits_until_the_replacement_listens() {
    let (mut site, old) = Site::moving();
    let mut watcher = Watcher::new(&site.bed);
    site.listen(&site.tasks("web:1")[1]);
    site.run_for(STEP);
    watcher.follow(&site.bed);
    assert_eq!((site.counts(), site.traffic().1), ([1, 0], 1));
    assert_ne!(site.tasks("web:1")[0].id, old.id);
}

#[test]
fn a_task_that_listens_outlasts_its_replacement_when_a_move_is_interrupted() {
    let interruptions: [fn(&mut Site); 3] = [
        |site| site.set_availability(&site.tasks("web:1")[0], Availability::Active),
        |site| site.set_availability(&site.tasks("web:1")[1], Availability::Drain),
        |site| site.deploy("web:2"),
    ];
    for interrupt in interruptions {
        let (mut site, old) = Site::moving();
        let replacement = site.tasks("web:1")[1].id;
        interrupt(&mut site);
        site.run_for(2 * MONITOR);
        assert_eq!((site.tasks("web:1")[0].id, site.traffic().1), (old.id, 1));
        assert!(site.bed.wanted(site.id()).iter().all(|task| task.id != replacement));
    }
}

#[test]
fn added_replicas_do_not_prove_a_release_that_was_paused() {
    let mut site = Site::new(3, |_| ());
    site.tasks("web:1").iter().for_each(|old| site.listen(old));
    site.stack.services[0].spec.mode = ServiceMode::Replicated { replicas: 6 };
    site.deploy("web:2");
    site.run_until(|site| site.counts()[1] > 3);
    site.control(RolloutAction::Pause);
    site.run_for(STEP);
    site.tasks("web:2").iter().filter(|task| task.slot <= 3).for_each(|successor| site.bed.end(successor.id, TaskState::Failed));
    site.run_for(2 * MONITOR);
    site.control(RolloutAction::Resume);
    site.listening = Some("web:1");
    site.run_until(|site| {
        assert_eq!((site.counts()[0], site.traffic().1), (3, 3));
        !site.result().is_open()
    });
    assert_eq!(site.result(), Undone);
}

#[test]
fn a_release_is_observed_even_if_the_old_task_is_lost() {
    for (listens, crashes, result) in [(true, false, Succeeded), (true, true, Undone), (false, true, Undone)] {
        let mut site = Site::new(1, |_| ());
        site.listen(&site.tasks("web:1")[0]);
        site.deploy("web:2");
        site.run_until(|site| site.counts() == [1, 1]);
        let old = site.tasks("web:1").remove(0);
        let status = cluster_types::TaskStatus { state: TaskState::Failed, ..old.status.clone() };
        site.bed.apply(vec![Change::Task(old.id, cluster_types::TaskStep::Report(old.node.unwrap(), status))]);
        site.run_for(3 * MONITOR);
        if listens {
            site.listen(&site.tasks("web:2")[0]);
        }
        site.run_for(MONITOR * 9 / 10);
        assert_eq!((site.result().is_open(), site.traffic().1), (true, 1));
        if crashes {
            site.crash(&site.tasks("web:2")[0]);
        }
        let took = site.run_until(|site| !site.result().is_open());
        assert!(took < 4 * MONITOR, "{took:?} {listens} {crashes}");
        assert_eq!((site.result(), site.counts()), (result, if crashes { [1, 0] } else { [0, 1] }));
    }
}

#[test]
fn no_task_takes_over_while_the_node_of_the_first_one_is_silent() {
    for (crashes, result) in [(true, Undone), (false, Succeeded)] {
        let mut site = Site::on_probation();
        let first = site.tasks("web:2").into_iter().min_by_key(|task| (task.life.ran, task.id)).unwrap();
        let (silent, never) = (first.node.unwrap(), site.bed.now.plus(100 * MONITOR));
        let heard = (1..=3).map(node_id).map(|node| (node, if node == silent { site.bed.now } else { never }));
        site.bed.measurements.heard = Some(Arc::new(heard.collect()));
        site.run_for(3 * MONITOR);
        assert_eq!((site.counts(), site.bed.pass().pings), ([6, 6], [silent].into()));
        if crashes {
            site.crash(&first);
        }
        site.bed.measurements.heard = None;
        site.complete(6);
        assert_eq!(site.result(), result);
    }
}

#[test]
fn a_release_without_room_beside_the_old_tasks_stops_one_at_a_time() {
    let mut site = Site::new(3, |stack| stack.services[0].spec.task.reservation.nano_cpus = 3_000_000_000);
    site.deploy("web:2");
    site.run_until(|site| {
        assert!(site.traffic().1 >= 2);
        !site.result().is_open()
    });
    assert_eq!((site.result(), site.counts()), (Succeeded, [0, 3]));
}

#[test]
fn a_single_crash_before_the_handover_costs_only_a_second_attempt() {
    let mut site = Site::on_probation();
    site.bed.end(site.tasks("web:2")[0].id, TaskState::Failed);
    site.complete(6);
    assert_eq!((site.result(), site.counts()), (Succeeded, [0, 6]));
}
