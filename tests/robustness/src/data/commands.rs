//! Performs the operator's steps, and tells the model what each one allows.

use std::time::Duration;

use crate::data::database::{self, NEIGHBOR, OPEN};
use crate::data::model::{BACKUP_INTERVAL, Records};
use crate::data::observe::Volume;
use crate::data::plan::{Edit, Step, Storage};
use crate::data::run::Run;
use crate::faults::Role;
use crate::hosts::{ALL, pause};

/// How long the database gets to respond after a command that may have restarted it.
const START_TIMEOUT: Duration = Duration::from_secs(5);

impl Run {
    pub(crate) fn perform(&mut self, step: Step) {
        match step {
            Step::Deploy(edit) => {
                self.checkout.edit(edit);
                self.cluster("deploy --yes");
            }
            Step::Overwrite => self.overwrite(),
            Step::DeployNeighbor => {
                self.checkout.write("../neighbor/compose.yaml", NEIGHBOR);
                self.cluster("deploy --yes --file ../neighbor/compose.yaml");
            }
            Step::DeployPreview => drop(self.cluster("deploy --yes --detach --preview pr-1 --ttl 10s")),
            Step::Rollback => drop(self.cluster("stack rollback --yes app")),
            Step::Down => self.down(false),
            Step::DownWithVolumes => self.down(true),
            // Each replica would have a database of its own.
            Step::Scale(2..) if self.setup.storage == Storage::Anonymous => {}
            Step::Scale(replicas) => drop(self.cluster(&format!("service scale app-db={replicas}"))),
            Step::Idle => pause(Duration::from_secs(8)),
            Step::Work => pause(BACKUP_INTERVAL),
            Step::Drain(role) => drop(self.cluster(&format!("node drain --timeout 8s {}", self.host(role)))),
            Step::DrainWithVolumes(role) => drop(self.cluster(&format!("node drain --move-volumes {}", self.host(role)))),
            Step::ActivateNodes => drop(self.hosts.activate_nodes()),
            Step::Move => self.on_volume(&format!("move --to {}", self.host(Role::Other))),
            Step::Backup => self.on_volume("backup"),
            Step::Verify => self.on_volume("verify"),
            Step::RestoreNewest => self.restore(false),
            Step::RestoreOldest => self.restore(true),
            Step::SwapBack => self.swap_back(),
            Step::RemoveUnusedVolumes => self.remove_unused_volumes(),
            Step::LeaveAndJoin(role) => self.leave_and_join(self.host(role)),
            Step::RunOneOff => self.run_one_off(),
            Step::ToggleImporter => self.toggle_importer(),
            Step::FollowAdvice => self.follow_advice(),
            Step::RestartDaemon(role) => self.restart_daemon(self.host(role)),
            Step::Inject(fault) => self.inject(fault),
            Step::Repair => self.repair(),
            Step::Recover(disaster) => self.recover(disaster),
            Step::ConfirmRecovery => drop(self.cluster("recover --confirm")),
            Step::OldClusterReturns => self.start_old_cluster(),
        }
    }

    /// Runs a command on a manager, and returns whether it succeeded.
    pub(crate) fn cluster(&mut self, words: &str) -> bool {
        self.hosts.run(self.hosts.manager(), &format!("cluster {words}"))
    }

    /// Returns the name of the database's volume, or of its last one if the stack is down.
    fn volume_name(&self) -> Option<String> {
        self.live_volume().map(|volume| volume.name).or_else(|| self.volume_names.first().cloned())
    }

    fn on_volume(&mut self, words: &str) {
        if let Some(name) = self.volume_name() {
            self.cluster(&format!("volume {words} {name}"));
            self.wait_for_database(START_TIMEOUT);
        }
    }

    fn down(&mut self, with_volumes: bool) {
        self.collect();
        // As in Compose, the next deploy gets new anonymous volumes.
        if self.setup.storage == Storage::Anonymous {
            self.model.permit_empty_start();
        }
        if with_volumes && !self.checkout.is_external {
            let is_of_stack = |volume: &Volume| !volume.name.contains("-replaced-");
            let deleted: Records = self.volumes().into_iter().flatten().filter(is_of_stack).flat_map(|volume| volume.records).collect();
            // The manual promises that the backups of a removed volume do not expire.
            self.model.release(&(&deleted - &self.newest_backup));
            self.model.permit_empty_start();
            self.remove_importer();
        }
        self.cluster(if with_volumes { "down --yes --volumes" } else { "down --yes" });
    }

    fn restore(&mut self, is_oldest: bool) {
        let backups = self.backups();
        let Some(backup) = (if is_oldest { backups.last() } else { backups.first() }) else { return };
        let Ok(records) = self.read_backup(backup) else { return };
        self.permit_restore(&records);
        self.on_volume(&if is_oldest { format!("restore --yes --at {}", backup.id) } else { "restore --yes".to_owned() });
    }

    fn swap_back(&mut self) {
        let Some(kept) = self.volumes().into_iter().flatten().rfind(|volume| volume.name.contains("-replaced-")) else { return };
        self.permit_restore(&kept.records);
        self.on_volume(&format!("restore --yes --from {}", kept.name));
    }

    /// The operator names the path, which confirms the loss of the records in it and in its backups.
    fn overwrite(&mut self) {
        let path = match self.setup.storage {
            Storage::UploadedDirectory => "data",
            Storage::UploadedFile => "rows",
            Storage::Named | Storage::Anonymous => return,
        };
        // The loss would come at an unknown later time if the new task could not start now.
        let is_drained = self.hosts.nodes().iter().any(|node| node["Availability"] != "Active");
        if self.hosts.fault.is_some() || is_drained || self.write_once().is_empty() {
            return;
        }
        self.remove_importer();
        self.checkout.edit(Edit::LocalRun);
        self.model.permit_empty_start();
        self.model.release_all();
        self.cluster(&format!("deploy --yes --overwrite {path}"));
    }

    /// Allows a start on a backup. Records that only newer backups have may then expire with those.
    pub(crate) fn permit_restore(&mut self, backup: &Records) {
        self.collect();
        self.model.permit_restore(backup);
        self.model.release(&(&self.only_in_backups() - backup));
    }

    pub(crate) fn only_in_backups(&self) -> Records {
        let backed_up: Records = self.backup_contents.values().flatten().copied().collect();
        self.hosts.members.iter().fold(backed_up, |records, host| &records - &self.hosts.read_disk(host))
    }

    fn remove_unused_volumes(&mut self) {
        for volume in self
            .volumes()
            .into_iter()
            .flatten()
            .filter(|volume| !volume.is_live && !self.volume_names.contains(&volume.name))
            .collect::<Vec<_>>()
        {
            self.remove_volume(&format!("volume rm --yes {}", volume.name));
        }
    }

    /// Runs a command that names volumes to remove, which confirms the loss of their records.
    pub(crate) fn remove_volume(&mut self, words: &str) {
        self.remove_importer();
        self.collect();
        let (named, kept): (Vec<_>, Vec<_>) =
            self.volumes().into_iter().flatten().partition(|volume| words.split([' ', '@']).any(|word| word == volume.name));
        if named.iter().any(|volume| volume.is_live || self.volume_names.contains(&volume.name)) {
            self.model.permit_empty_start();
        }
        if self.cluster(words) {
            let records = |volumes: Vec<Volume>| volumes.into_iter().flat_map(|volume| volume.records).collect::<Records>();
            // The records of a volume on a removed node are a guess, which can include those of a named one.
            let kept = kept.into_iter().filter(|volume| ALL.contains(&volume.host.as_str())).collect();
            self.model.release(&(&records(named) - &records(kept)));
        }
    }

    /// Runs a command that appends a record. Its success is the acknowledgment.
    fn append_with(&mut self, host: &'static str, command: &str) -> bool {
        let record = self.client.next_record();
        let is_written = self.hosts.run(host, &format!("{command} sh -c '{OPEN}; echo {} >>/data/rows'", database::encode(record)));
        if is_written {
            self.model.promise(record, self.client.now());
        }
        is_written
    }

    fn run_one_off(&mut self) {
        // As in Compose, a one-off container does not share anonymous volumes.
        if self.setup.storage != Storage::Anonymous {
            self.append_with(self.hosts.manager(), "cluster run --rm db");
        }
    }

    fn toggle_importer(&mut self) {
        if self.importer.is_some() || self.setup.storage == Storage::UploadedFile {
            return self.remove_importer();
        }
        let (host, Some(volume)) = (self.host(Role::Database), self.live_volume()) else { return };
        let line = format!("docker run --detach --name importer --volume {}:/data web sleep 9999", volume.name);
        self.importer = (volume.host == host && self.hosts.run(host, &line)).then_some(host);
    }

    pub(crate) fn remove_importer(&mut self) {
        if let Some(host) = self.importer.take() {
            self.hosts.run(host, "docker rm --force importer");
        }
    }

    pub(crate) fn import_record(&mut self) {
        if self.importer.is_some_and(|host| !self.append_with(host, "docker exec importer")) {
            self.remove_importer();
        }
    }
}
