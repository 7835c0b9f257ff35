//! A simulated container runtime. Containers keep running without the agent, and stop when the
//! machine loses power.
//!
//! The image name determines a container's behavior: `crash` exits with code 1 after a while,
//! `done` exits with 0, `bad` fails to start, and `lost` is not in any registry. Other images run
//! until they are stopped. A container's checks fail briefly after it starts, and while a fault
//! makes it unhealthy. Once fault injection ends, all images work and all containers are healthy.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_seeds::SeededRng;
use cluster_task::{Outcome, ProbeResult};
use cluster_types::{Checks, ContainerPhase, ContainerSpec, ContainerStatus, ObservedContainer, TaskAssignment, TaskId, Timestamp};

/// The containers of one machine.
#[derive(Debug, Default)]
pub(crate) struct Runtime {
    containers: BTreeMap<TaskId, Container>,
    /// The total number of times that each task's container was started.
    starts: BTreeMap<TaskId, u64>,
    /// Whether all registries are unreachable.
    pub(crate) has_no_images: bool,
}

/// One container.
#[derive(Debug, Clone)]
pub(crate) struct Container {
    pub(crate) assignment: Arc<TaskAssignment>,
    pub(crate) observed: ObservedContainer,
    pub(crate) is_stopping: bool,
    /// The virtual time until which the container fails its checks.
    ill_until: u64,
}

/// The behavior of a running container that is not stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Behavior {
    Runs,
    /// Exits after this many milliseconds, with this code.
    Exits(u64, i32),
}

impl Runtime {
    pub(crate) fn tasks(&self) -> impl Iterator<Item = TaskId> + '_ {
        self.containers.keys().copied()
    }

    pub(crate) fn get(&self, task: TaskId) -> Option<&Container> {
        self.containers.get(&task)
    }

    pub(crate) fn observe(&self, task: TaskId) -> ObservedContainer {
        self.containers.get(&task).map(|container| container.observed.clone()).unwrap_or_default()
    }

    /// Returns the running containers.
    pub(crate) fn running(&self) -> impl Iterator<Item = (TaskId, &Container)> {
        let runs = |(_, container): &(&TaskId, &Container)| container.observed.phase == ContainerPhase::Running;
        self.containers.iter().filter(runs).map(|(task, container)| (*task, container))
    }

    pub(crate) fn starts(&self, task: TaskId) -> u64 {
        self.starts.get(&task).copied().unwrap_or_default()
    }

    /// Simulates pulling the image and creating the root file system.
    pub(crate) fn prepare(&mut self, assignment: Option<&Arc<TaskAssignment>>, all_good: bool) -> (Outcome, bool) {
        let Some(assignment) = assignment else { return (Outcome::Done, false) };
        if self.containers.contains_key(&assignment.task) {
            return (Outcome::Done, false);
        }
        if !self.is_network_parent_running(assignment) {
            return (Outcome::Failed(cluster_types::Cause::Other, "the container whose network it shares has ended".to_owned()), false);
        }
        let image = &assignment.spec.container.image;
        if !all_good && (image.starts_with("lost") || self.has_no_images) {
            return (Outcome::Rejected(cluster_types::Cause::Other, format!("there is no image {image}")), self.has_no_images);
        }
        let observed = ObservedContainer { phase: ContainerPhase::Prepared, at: Timestamp(1), ..ObservedContainer::default() };
        self.containers.insert(assignment.task, Container { assignment: assignment.clone(), observed, is_stopping: false, ill_until: 0 });
        (Outcome::Done, false)
    }

    /// Returns whether the container's network parent is running, or `true` if it has none.
    fn is_network_parent_running(&self, assignment: &TaskAssignment) -> bool {
        assignment.network_parent.is_none_or(|other| self.observe(other).phase == ContainerPhase::Running)
    }

    /// Starts a prepared container. Also returns its behavior if this call started it.
    pub(crate) fn start(&mut self, task: TaskId, all_good: bool, now: Timestamp, chance: &mut SeededRng) -> (Outcome, Option<Behavior>) {
        let Some(container) = self.containers.get_mut(&task) else {
            return (Outcome::Failed(cluster_types::Cause::Other, "there is no container".to_owned()), None);
        };
        if container.observed.phase != ContainerPhase::Prepared {
            return (Outcome::Done, None);
        }
        let image = container.assignment.spec.container.image.clone();
        if !all_good && image.starts_with("bad") {
            return (Outcome::Failed(cluster_types::Cause::Other, "it cannot be started".to_owned()), None);
        }
        let status = ContainerStatus { pid: Some(1), ..ContainerStatus::default() };
        let open_ports = container.assignment.is_autoscaled.into();
        let checks = checks(&container.assignment.spec.container);
        container.observed = ObservedContainer {
            phase: ContainerPhase::Running,
            container: status,
            at: now,
            checks,
            open_ports,
            ..ObservedContainer::default()
        };
        *self.starts.entry(task).or_default() += 1;
        let fate = match image.split(':').next() {
            Some("crash") if !all_good => Behavior::Exits(chance.within(1..=6_000), 1),
            Some("done") => Behavior::Exits(chance.within(1..=20_000), 0),
            Some(_) | None => Behavior::Runs,
        };
        (Outcome::Done, Some(fate))
    }

    /// Returns the current result of a container's check.
    pub(crate) fn probe(&self, task: TaskId, now: u64) -> ProbeResult {
        match self.containers.get(&task).filter(|container| container.observed.phase == ContainerPhase::Running) {
            Some(container) if now < container.ill_until => ProbeResult::Failed("it is ill".to_owned()),
            Some(_) => ProbeResult::Passed(String::new()),
            None => ProbeResult::Unknown,
        }
    }

    /// Returns the running containers that have a check.
    pub(crate) fn checked(&self) -> Vec<TaskId> {
        self.running().filter(|(_, container)| *container.observed.checks != Checks::default()).map(|(task, _)| task).collect()
    }

    /// Makes a container fail its checks until the given time.
    pub(crate) fn make_unhealthy(&mut self, task: TaskId, until: u64) {
        if let Some(container) = self.containers.get_mut(&task) {
            container.ill_until = until;
        }
    }

    /// Makes all containers pass their checks.
    pub(crate) fn make_all_healthy(&mut self) {
        self.containers.values_mut().for_each(|container| container.ill_until = 0);
    }

    /// Asks a container to stop. Returns whether it is running.
    pub(crate) fn stop(&mut self, task: TaskId) -> bool {
        let Some(container) = self.containers.get_mut(&task) else { return false };
        container.is_stopping = true;
        container.observed.phase == ContainerPhase::Running
    }

    pub(crate) fn remove(&mut self, task: TaskId) -> bool {
        let runs = self.containers.get(&task).is_some_and(|container| container.observed.phase == ContainerPhase::Running);
        self.containers.remove(&task);
        runs
    }

    /// Marks a container as exited. Returns whether it was running.
    pub(crate) fn exit(&mut self, task: TaskId, code: i32, now: Timestamp) -> bool {
        let Some(container) = self.containers.get_mut(&task) else { return false };
        if container.observed.phase != ContainerPhase::Running {
            return false;
        }
        let status = ContainerStatus { exit_code: Some(code), ..ContainerStatus::default() };
        container.observed =
            ObservedContainer { phase: ContainerPhase::Exited, container: status, at: now, ..ObservedContainer::default() };
        true
    }

    /// Simulates a power loss, after which some containers have no exit status and others have
    /// disappeared. Returns the tasks that were running.
    pub(crate) fn lose_power(&mut self, chance: &mut SeededRng) -> Vec<TaskId> {
        let running: Vec<TaskId> = self.running().map(|(task, _)| task).collect();
        for task in &running {
            let Some(container) = self.containers.get_mut(task) else { continue };
            match chance.below(4) {
                0 => drop(self.containers.remove(task)),
                1 => {
                    container.observed =
                        ObservedContainer { phase: ContainerPhase::Prepared, at: Timestamp(1), ..ObservedContainer::default() }
                }
                _ => container.observed = ObservedContainer { phase: ContainerPhase::Exited, ..ObservedContainer::default() },
            }
        }
        running
    }

    /// Removes all containers, as on a new disk.
    pub(crate) fn clear(&mut self) {
        self.containers.clear();
    }
}

fn checks(spec: &ContainerSpec) -> Arc<Checks> {
    Arc::new(Checks::of(spec, None))
}
