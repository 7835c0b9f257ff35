//! Destroys managers or a whole site, and follows the manual's instructions for the recovery.

use std::time::Duration;

use serde_json::Value;

use crate::data::plan::Disaster;
use crate::data::run::Run;
use crate::faults::Role;
use crate::hosts::{ALL, Host, text};

/// The recovery waits for the old hosts before it restores their volumes.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(60);

impl Run {
    pub(crate) fn recover(&mut self, disaster: Disaster) {
        let has_three_managers = self.hosts.managers.len() == 3;
        if !(self.setup.has_bucket || has_three_managers && disaster != Disaster::Site) {
            return;
        }
        self.repair();
        let lost: Vec<Host> = match disaster {
            Disaster::Site => self.hosts.members.clone(),
            Disaster::Managers | Disaster::ManagerAndAddress => self.hosts.managers.iter().copied().take(2).collect(),
        };
        let is_database_lost = lost.contains(&self.host(Role::Database));
        if is_database_lost {
            self.permit_restore(&self.newest_backup.clone());
        }
        self.hosts.transcript.push(format!("# {lost:?} are lost"));
        match disaster {
            Disaster::Site => self.replace_site(),
            _ if has_three_managers => self.restore_quorum(&lost),
            Disaster::Managers => self.replace_manager(lost[0], lost[0]),
            Disaster::ManagerAndAddress => {
                let spare = self.clear_spare_hosts()[0];
                self.replace_manager(lost[0], spare);
            }
        }
        self.client.keep_writing(self.hosts.entries());
        self.wait_for_nodes();
        self.wait_for_database(if is_database_lost { RESTORE_TIMEOUT } else { Duration::ZERO });
    }

    fn clear_spare_hosts(&mut self) -> Vec<Host> {
        let spare: Vec<Host> = ALL.into_iter().filter(|host| !self.hosts.members.contains(host)).collect();
        spare.iter().for_each(|host| self.hosts.destroy(host));
        self.old_cluster.clear();
        spare
    }

    fn recover_from_bucket(&mut self, host: Host) {
        self.hosts.power_on(host);
        let line = format!("cluster recover --yes --from {} --passphrase-file {}", self.location(), self.hosts.lab.passphrase_file());
        self.hosts.run(host, &line);
    }

    fn replace_manager(&mut self, old: Host, new: Host) {
        let before = self.hosts.nodes();
        self.destroy(old);
        self.hosts.members.retain(|host| *host != old);
        self.hosts.members.insert(0, new);
        self.hosts.managers = vec![new];
        self.recover_from_bucket(new);
        // At the old address, only the hosts that are newer than the recovered state must join. It may
        // list one that has left and joined again under its former ID.
        let nodes = self.hosts.nodes();
        let is_current = |node: &&Value| before.iter().any(|other| other["ID"] == node["ID"] && other["Status"] != "Down");
        let must_join = |host: &Host| new != old || nodes.iter().filter(is_current).all(|node| node["Hostname"] != *host);
        self.hosts.members.clone().into_iter().skip(1).filter(must_join).for_each(|host| self.join(host));
    }

    fn restore_quorum(&mut self, lost: &[Host]) {
        let old: Vec<String> =
            self.hosts.nodes().iter().filter(|node| lost.contains(&&*text(node, "Hostname"))).map(|it| text(it, "ID")).collect();
        lost.iter().for_each(|host| self.destroy(host));
        if !self.setup.has_bucket {
            // The two hosts may have had the only copies of the backups.
            self.model.release(&self.only_in_backups());
            self.model.permit_empty_start();
        }
        // The survivor comes first, so that it gets the commands.
        self.hosts.managers.sort_by_key(|host| lost.contains(host));
        self.wait_until(RESTORE_TIMEOUT, |run| run.cluster("recover --yes"));
        self.cluster(&format!("node rm --force {}", old.join(" ")));
        for host in lost {
            self.hosts.power_on(host);
            self.join(host);
        }
        if !self.setup.has_bucket {
            // The manual says that only a bucket protects the images from the loss of two hosts.
            self.cluster(&format!("image import {}", self.hosts.lab.image().display()));
        }
    }

    fn replace_site(&mut self) {
        let new = self.clear_spare_hosts();
        self.old_cluster = std::mem::replace(&mut self.hosts.members, new.clone());
        self.old_cluster.clone().into_iter().for_each(|host| self.release_disk(host));
        self.hosts.managers = new[..self.hosts.managers.len()].into();
        self.client.keep_writing(Vec::new());
        self.importer = None;
        self.recover_from_bucket(new[0]);
        for host in &new[1..] {
            self.hosts.power_on(host);
            self.join(host);
        }
    }

    pub(crate) fn start_old_cluster(&mut self) {
        for host in std::mem::take(&mut self.old_cluster) {
            self.hosts.transcript.push(format!("# {host} gets its power back"));
            self.hosts.power_on(host);
        }
    }
}
