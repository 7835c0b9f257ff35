//! Injects faults and repairs them, and tells the model which records they may cost.

use std::fs;
use std::time::Duration;

use cluster_lab::bucket::S3;

use crate::data::disks::VOLUME_DIRECTORIES;
use crate::data::run::Run;
use crate::faults::{Fault, Role};
use crate::hosts::{Host, pause, text};

/// Long enough for the leader to mark a node as down.
const DETECTION_TIME: Duration = Duration::from_secs(9);
const JOIN_TIMEOUT: Duration = Duration::from_secs(90);
const REJOIN_TIMEOUT: Duration = Duration::from_secs(30);

impl Run {
    pub(crate) fn inject(&mut self, fault: Fault) {
        use Fault::{DestroyedDisk, MissingDisk, UnreachableBucket};
        self.repair();
        let host = fault.role().map_or(S3, |role| self.host(role));
        // The loss of the only manager is a disaster, which has a step of its own.
        if matches!(fault, DestroyedDisk(_)) && self.hosts.managers == [host] || fault == UnreachableBucket && !self.setup.has_bucket {
            return;
        }
        self.permit_automatic_restore(host);
        self.hosts.begin_fault(fault, host);
        match fault {
            MissingDisk(_) => self.reboot_with_volumes_renamed(host, VOLUME_DIRECTORIES),
            DestroyedDisk(_) => self.destroy(host),
            _ => {}
        }
        pause(DETECTION_TIME);
    }

    pub(crate) fn repair(&mut self) {
        let Some((fault, host)) = self.hosts.fault else { return };
        match fault {
            Fault::MissingDisk(_) => {
                // The mount hides what was written in its place, which the cluster cannot tell from a destroyed disk.
                self.hosts.power_off(host);
                self.collect();
                let hidden = self.hosts.read_disk(host);
                self.reboot_with_volumes_renamed(host, [VOLUME_DIRECTORIES[1], VOLUME_DIRECTORIES[0]]);
                self.model.release(&(&(&hidden - &self.hosts.read_disk(host)) - &self.newest_backup));
            }
            Fault::DestroyedDisk(_) => {
                self.remove_lost_nodes();
                self.hosts.power_on(host);
                self.join(host);
            }
            _ => {}
        }
        self.hosts.end_fault();
        self.wait_for_nodes();
    }

    fn permit_automatic_restore(&mut self, lost: Host) {
        if self.setup.restores_automatically && lost == self.host(Role::Database) {
            self.permit_restore(&self.newest_backup.clone());
        }
    }

    /// Destroys a host. The records on its disk may be lost unless they are backed up.
    pub(crate) fn destroy(&mut self, host: Host) {
        self.release_disk(host);
        self.hosts.destroy(host);
    }

    pub(crate) fn release_disk(&mut self, host: Host) {
        self.hosts.power_off(host);
        // This waits for the response to a write that was in progress.
        self.collect();
        self.model.release(&(&self.hosts.read_disk(host) - &self.newest_backup));
    }

    /// Replaces one directory of volumes with another, as a mount does.
    fn reboot_with_volumes_renamed(&mut self, host: Host, names: [&str; 2]) {
        self.hosts.power_off(host);
        let [from, to] = names.map(|name| self.hosts.lab.disk(host).join(name));
        let _ = fs::remove_dir_all(&to);
        // A host that has never had a volume has no such directory.
        let _ = fs::rename(from, to);
        self.hosts.power_on(host);
    }

    pub(crate) fn restart_daemon(&mut self, host: Host) {
        if self.hosts.restart_daemon(host) {
            self.wait_for_nodes();
        }
    }

    /// Takes a host out of the cluster and adds it again, as the manual advises for a damaged node.
    pub(crate) fn leave_and_join(&mut self, host: Host) {
        if self.hosts.fault.is_some() || self.hosts.managers == [host] {
            return;
        }
        self.permit_automatic_restore(host);
        let old: Vec<String> = self.hosts.nodes().iter().filter(|node| node["Hostname"] == host).map(|node| text(node, "ID")).collect();
        self.hosts.run(host, "cluster leave --force");
        // The commands must go to another manager in the meantime.
        self.hosts.managers.sort_by_key(|manager| *manager == host);
        for id in old {
            if self.hosts.nodes().iter().any(|node| node["ID"] == id) {
                self.cluster(&format!("node rm --force {id}"));
            }
        }
        self.join(host);
        self.wait_for_nodes();
    }

    pub(crate) fn join(&mut self, host: Host) {
        let (manager, role) = (self.hosts.manager(), if self.hosts.managers.contains(&host) { "manager" } else { "worker" });
        // A host that has booted has a new MAC address, which the others need a moment to learn.
        let has_joined = self.wait_until(JOIN_TIMEOUT, |run| {
            let token = run.hosts.query(manager, 20, &format!("cluster join-token {role} --quiet --ttl 10m --uses 1")).out;
            let is_member = run.hosts.run(host, &format!("cluster join --token {} {}", token.trim(), run.hosts.lab.address(manager)));
            if run.hosts.transcript.last().is_some_and(|advice| advice.contains("cluster leave --force")) {
                run.permit_automatic_restore(host);
                run.hosts.run(host, "cluster leave --force");
            }
            is_member
        });
        assert!(has_joined, "{host} cannot join the cluster");
    }

    pub(crate) fn remove_lost_nodes(&mut self) {
        for node in self.hosts.nodes().iter().filter(|node| node["Status"] == "Down") {
            self.cluster(&format!("node rm --force {}", text(node, "ID")));
        }
    }

    pub(crate) fn wait_for_nodes(&mut self) {
        self.wait_until(REJOIN_TIMEOUT, |run| run.hosts.are_ready());
        self.wait_for_database(Duration::from_secs(5));
    }
}
