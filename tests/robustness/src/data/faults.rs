//! Injects faults and repairs them. There is one fault at a time.

use std::fs;
use std::process::Command;
use std::time::Duration;

use cluster_lab::bucket::S3;

use crate::data::client::pause;
use crate::data::observe::text;
use crate::data::plan::{Fault, Role};
use crate::data::run::Run;
use crate::hosts::{Host, VOLUME_DIRECTORIES};

/// Long enough for the leader to mark a node as down.
const DETECTION_TIME: Duration = Duration::from_secs(9);
const JOIN_TIMEOUT: Duration = Duration::from_secs(90);
const REJOIN_TIMEOUT: Duration = Duration::from_secs(30);

impl Run {
    pub(crate) fn inject(&mut self, fault: Fault) {
        use Fault::{DestroyedDisk, FullDisk, MissingDisk, Partition, PowerCut, StoppedDaemon, UnreachableBucket};
        self.repair();
        let host = match fault {
            PowerCut(role) | Partition(role) | StoppedDaemon(role) | MissingDisk(role) | FullDisk(role) | DestroyedDisk(role) => {
                self.host(role)
            }
            UnreachableBucket => S3,
        };
        // The loss of the only manager is a disaster, which has a step of its own.
        if matches!(fault, DestroyedDisk(_)) && self.hosts.managers == [host] || fault == UnreachableBucket && !self.setup.has_bucket {
            return;
        }
        self.permit_automatic_restore(host);
        self.hosts.transcript.push(format!("# {fault:?} on {host}"));
        match fault {
            PowerCut(_) => self.hosts.power_off(host),
            Partition(_) | UnreachableBucket => self.hosts.lab.unplug(host),
            StoppedDaemon(_) => self.hosts.lab.kill_daemon(host, "KILL"),
            MissingDisk(_) => self.reboot_with_volumes_renamed(host, VOLUME_DIRECTORIES),
            FullDisk(_) => self.fill_disk(host),
            DestroyedDisk(_) => self.destroy(host),
        }
        self.fault = Some((fault, host));
        pause(DETECTION_TIME);
    }

    pub(crate) fn repair(&mut self) {
        let Some((fault, host)) = self.fault else { return };
        self.hosts.transcript.push(format!("# The end of {fault:?} on {host}"));
        match fault {
            Fault::PowerCut(_) => self.hosts.power_on(host),
            Fault::Partition(_) | Fault::UnreachableBucket => self.hosts.lab.plug(host),
            Fault::StoppedDaemon(_) => self.hosts.lab.start(host),
            Fault::MissingDisk(_) => {
                // The mount hides what was written in its place, which the cluster cannot tell from a destroyed disk.
                self.hosts.power_off(host);
                self.collect();
                let hidden = self.hosts.read_disk(host);
                self.reboot_with_volumes_renamed(host, [VOLUME_DIRECTORIES[1], VOLUME_DIRECTORIES[0]]);
                self.model.release(&(&(&hidden - &self.hosts.read_disk(host)) - &self.newest_backup));
            }
            Fault::FullDisk(_) => fs::remove_file(self.hosts.filler(host)).expect("the file that fills the disk"),
            Fault::DestroyedDisk(_) => {
                self.remove_lost_nodes();
                self.hosts.power_on(host);
                self.join(host);
            }
        }
        self.fault = None;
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

    fn fill_disk(&self, host: Host) {
        // The command fails, but keeps all the space that it could get.
        let _ = Command::new("fallocate").args(["--length", "100G"]).arg(self.hosts.filler(host)).output();
    }

    pub(crate) fn restart_daemon(&mut self, host: Host) {
        if self.fault.is_none_or(|(_, faulty)| faulty != host) {
            self.hosts.transcript.push(format!("# The daemon of {host} is killed and restarted"));
            self.hosts.lab.kill_daemon(host, "KILL");
            self.hosts.lab.start(host);
            self.wait_for_nodes();
        }
    }

    /// Takes a host out of the cluster and adds it again, as the manual advises for a damaged node.
    pub(crate) fn leave_and_join(&mut self, host: Host) {
        if self.fault.is_some() || self.hosts.managers == [host] {
            return;
        }
        self.permit_automatic_restore(host);
        let old: Vec<String> = self.nodes().iter().filter(|node| node["Hostname"] == host).map(|node| text(node, "ID")).collect();
        self.hosts.run(host, "cluster leave --force");
        // The commands must go to another manager in the meantime.
        self.hosts.managers.sort_by_key(|manager| *manager == host);
        for id in old {
            if self.nodes().iter().any(|node| node["ID"] == id) {
                self.cluster(&format!("node rm --force {id}"));
            }
        }
        self.join(host);
        self.wait_for_nodes();
    }

    pub(crate) fn join(&mut self, host: Host) {
        let (manager, role) = (self.manager(), if self.hosts.managers.contains(&host) { "manager" } else { "worker" });
        // A host that has booted has a new MAC address, which the others need a moment to learn.
        let has_joined = self.wait_until(JOIN_TIMEOUT, |run| {
            let token = run.hosts.query(manager, 20, &format!("cluster join-token {role} --quiet")).out;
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
        for node in self.nodes().iter().filter(|node| node["Status"] == "Down") {
            self.cluster(&format!("node rm --force {}", text(node, "ID")));
        }
    }

    pub(crate) fn wait_for_nodes(&mut self) {
        self.wait_until(REJOIN_TIMEOUT, |run| {
            let nodes = run.nodes();
            let is_ready = |host: &Host| nodes.iter().any(|node| node["Hostname"] == *host && node["Status"] == "Ready");
            run.hosts.members.iter().all(|host| is_ready(host) || run.fault.is_some_and(|(_, faulty)| faulty == *host))
        });
        self.wait_for_database(Duration::from_secs(5));
    }
}
