//! The faults of hosts. There is one at a time.

use std::fs;
use std::process::Command;

use crate::hosts::{Host, Hosts};

/// Selects a host by its role, because the scheduler's choices differ between runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Database,
    Leader,
    /// A host without the database, and preferably a worker.
    Other,
}

/// A fault that lasts until its repair, or until the next fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    PowerCut(Role),
    Partition(Role),
    StoppedDaemon(Role),
    /// The host boots without the directory of its volumes.
    MissingDisk(Role),
    FullDisk(Role),
    /// The repair replaces the host.
    DestroyedDisk(Role),
    UnreachableBucket,
}

impl Fault {
    /// Returns the role of the member that the fault affects.
    pub(crate) fn role(self) -> Option<Role> {
        use Fault::{DestroyedDisk, FullDisk, MissingDisk, Partition, PowerCut, StoppedDaemon, UnreachableBucket};
        match self {
            PowerCut(role) | Partition(role) | StoppedDaemon(role) | MissingDisk(role) | FullDisk(role) | DestroyedDisk(role) => Some(role),
            UnreachableBucket => None,
        }
    }
}

impl Hosts {
    /// Begins a fault. The caller removes a missing or destroyed disk, because it must account for the data.
    pub(crate) fn begin_fault(&mut self, fault: Fault, host: Host) {
        self.transcript.push(format!("# {fault:?} on {host}"));
        match fault {
            Fault::PowerCut(_) => self.power_off(host),
            Fault::Partition(_) | Fault::UnreachableBucket => self.lab.unplug(host),
            Fault::StoppedDaemon(_) => self.lab.kill_daemon(host, "KILL"),
            // The command fails, but keeps all the space that it could get.
            Fault::FullDisk(_) => drop(Command::new("fallocate").args(["--length", "100G"]).arg(self.filler(host)).output()),
            Fault::MissingDisk(_) | Fault::DestroyedDisk(_) => {}
        }
        self.fault = Some((fault, host));
    }

    /// Undoes what [`Hosts::begin_fault`] has done.
    pub(crate) fn end_fault(&mut self) {
        let Some((fault, host)) = self.fault.take() else { return };
        self.transcript.push(format!("# The end of {fault:?} on {host}"));
        match fault {
            Fault::PowerCut(_) => self.power_on(host),
            Fault::Partition(_) | Fault::UnreachableBucket => self.lab.plug(host),
            Fault::StoppedDaemon(_) => self.lab.start(host),
            Fault::FullDisk(_) => fs::remove_file(self.filler(host)).expect("the file that fills the disk"),
            Fault::MissingDisk(_) | Fault::DestroyedDisk(_) => {}
        }
    }

    pub(crate) fn is_faulty(&self, host: Host) -> bool {
        self.fault.is_some_and(|(_, faulty)| faulty == host)
    }

    /// Kills and restarts a daemon unless its host has a fault, and returns whether it did.
    pub(crate) fn restart_daemon(&mut self, host: Host) -> bool {
        if self.is_faulty(host) {
            return false;
        }
        self.transcript.push(format!("# The daemon of {host} is killed and restarted"));
        self.lab.kill_daemon(host, "KILL");
        self.lab.start(host);
        true
    }
}
