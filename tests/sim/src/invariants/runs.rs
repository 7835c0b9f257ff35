//! Invariant: a task's container is started at most once, whatever happens to its agent or host.
//! Also, no two running containers have the same address.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use cluster_types::{TaskAssignment, TaskId};

use super::CheckResult;

/// The host of each started task, and the addresses in use.
#[derive(Default)]
pub(super) struct Runs {
    addresses: BTreeMap<Ipv4Addr, (usize, TaskId)>,
    hosts: BTreeMap<TaskId, usize>,
}

impl Runs {
    pub(super) fn started(&mut self, host: usize, assignment: &TaskAssignment, starts: u64) -> CheckResult {
        let task = assignment.task;
        if starts > 1 {
            return Err(format!("host {host} started the container of task {} {starts} times", task.short()));
        }
        match self.hosts.insert(task, host) {
            Some(other) if other != host => Err(format!("hosts {other} and {host} both ran task {}", task.short())),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns whether the task's container was ever started.
    pub(super) fn has_run(&self, task: TaskId) -> bool {
        self.hosts.contains_key(&task)
    }

    /// Records a container's addresses. Only members count, because the addresses of a removed host
    /// may be reallocated.
    pub(super) fn takes_addresses(&mut self, host: usize, assignment: &TaskAssignment, is_member: bool) -> CheckResult {
        for has in assignment.addresses.iter().filter(|_| is_member) {
            let before = self.addresses.insert(has.address, (host, assignment.task));
            if let Some((other, task)) = before.filter(|(_, task)| *task != assignment.task) {
                let (task, own) = (task.short(), assignment.task.short());
                return Err(format!("{} is in use on host {other} by task {task} and on host {host} by {own}", has.address));
            }
        }
        Ok(())
    }

    pub(super) fn stopped(&mut self, host: usize, task: TaskId) {
        self.addresses.retain(|_, holder| *holder != (host, task));
    }

    /// Forgets the addresses of a removed host, whose containers no longer belong to the cluster.
    pub(super) fn removed(&mut self, host: usize) {
        self.addresses.retain(|_, holder| holder.0 != host);
    }
}
