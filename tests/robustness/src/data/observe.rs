//! Asks the cluster which volumes, backups and problems it has.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::data::database::{self, ROWS, TABLE, UPLOADED_FILE};
use crate::data::disks::VOLUME_DIRECTORIES;
use crate::data::model::{Observation, Records};
use crate::data::plan::Storage;
use crate::data::run::Run;
use crate::faults::{Fault, Role};
use crate::hosts::{ALL, Host, text};

pub(crate) struct Volume {
    pub(crate) name: String,
    pub(crate) host: String,
    /// Whether the database's service mounts it.
    pub(crate) is_live: bool,
    pub(crate) records: Records,
}

pub(crate) struct Backup {
    volume: String,
    pub(crate) id: String,
    created_at: String,
}

pub(crate) struct Problem {
    pub(crate) text: String,
    pub(crate) advice: String,
}

impl Run {
    pub(crate) fn host(&self, role: Role) -> Host {
        let named = |name: String| self.hosts.member(&name);
        let found = match role {
            Role::Database => {
                self.live_volume().map(|volume| volume.host).or_else(|| Some(self.model.latest()?.host.clone())).and_then(named)
            }
            Role::Leader => self.hosts.leader(),
            Role::Other => {
                let database = self.host(Role::Database);
                self.hosts.members.iter().copied().rfind(|host| *host != database)
            }
        };
        found.unwrap_or(self.hosts.managers[0])
    }

    /// Returns the listed volumes that are named after the database's.
    pub(crate) fn volumes(&self) -> Option<Vec<Volume>> {
        let volume = |listed: &Value| {
            let (name, host) = (text(listed, "Name"), text(listed, "Node"));
            // The host of a node that was removed is not listed.
            let hosts = ALL.iter().filter(|other| **other == host || !ALL.contains(&host.as_str()));
            let records = hosts.flat_map(|host| self.hosts.read_volume(host, &name)).collect();
            let is_live = listed["Services"].as_array().is_some_and(|services| services.contains(&"app-db".into()));
            Volume { name, host, is_live, records }
        };
        Some(
            self.hosts
                .list(self.hosts.manager(), "volume ls")?
                .iter()
                .filter(|it| database::is_related(&text(it, "Name")))
                .map(volume)
                .collect(),
        )
    }

    pub(crate) fn live_volume(&self) -> Option<Volume> {
        self.volumes()?.into_iter().filter(|volume| volume.is_live).max_by_key(|volume| volume.records.last().copied())
    }

    /// Returns the listed backups of all volumes that the database has had, the newest first.
    pub(crate) fn backups(&self) -> Vec<Backup> {
        let listed =
            self.volume_names.iter().flat_map(|name| self.hosts.list(self.hosts.manager(), &format!("volume backups {name}"))).flatten();
        let mut backups: Vec<Backup> =
            listed.map(|it| Backup { volume: text(&it, "Volume"), id: text(&it, "ID"), created_at: text(&it, "CreatedAt") }).collect();
        backups.sort_by(|one, other| other.created_at.cmp(&one.created_at));
        backups
    }

    /// Restores the files of a backup. An earlier result is reused, because a backup never changes.
    pub(crate) fn read_backup(&mut self, Backup { volume, id, .. }: &Backup) -> Result<Records, String> {
        if let Some(records) = self.backup_contents.get(id) {
            return Ok(records.clone());
        }
        let mut records = Records::new();
        let rows = if self.setup.storage == Storage::UploadedFile { UPLOADED_FILE } else { ROWS };
        for file in [rows].into_iter().chain((self.setup.storage == Storage::UploadedDirectory).then_some(TABLE.0)) {
            let output = self.hosts.query(self.hosts.manager(), 10, &format!("cluster volume restore --at {id} --file {file} {volume}"));
            if output.code != 0 && !output.err.contains("has no file") {
                return Err(format!("backup {id} of {volume}: exit code {}: {}", output.code, output.err.trim()));
            }
            records.extend(database::decode(&output.out));
        }
        self.backup_contents.insert(id.clone(), records.clone());
        Ok(records)
    }

    pub(crate) fn problems(&self) -> Option<Vec<Problem>> {
        let status = self.hosts.list(self.hosts.manager(), "status")?.pop()?;
        let problems = |key: &str, summary: &'static str, advice: &'static str| {
            let problem = move |it: &Value| Problem { text: format!("{} {}", text(it, summary), it["Details"]), advice: text(it, advice) };
            status["Cluster"][key].as_array().into_iter().flatten().map(problem).collect::<Vec<_>>()
        };
        let all = problems("Problems", "Summary", "Next").into_iter().chain(problems("BackupProblems", "Problem", "Fix"));
        status["Cluster"].is_object().then(|| all.collect())
    }

    /// Returns `None` if the managers do not respond.
    pub(crate) fn observe(&mut self) -> Option<Observation> {
        let writers: BTreeSet<String> = self.write_once().into_iter().collect();
        let (volumes, problems) = (self.volumes()?, self.problems()?);
        let live = || volumes.iter().filter(|volume| volume.is_live);
        self.volume_names.extend(live().map(|volume| volume.name.clone()));
        let mut seen = Observation {
            at: self.client.now(),
            volume: live().next().map(|volume| volume.name.clone()),
            live: live().flat_map(|volume| &volume.records).copied().collect(),
            stored: volumes.iter().flat_map(|volume| &volume.records).copied().collect(),
            problems: problems.into_iter().map(|problem| problem.text).collect(),
            writers,
            has_fault: self.hosts.fault.is_some(),
            ..Observation::default()
        };
        if let Some((Fault::MissingDisk(_), host)) = self.hosts.fault {
            // No command can list a disk that is not mounted. Its records must be listed when it is back.
            seen.stored.extend(self.hosts.read_directory(host, VOLUME_DIRECTORIES[1]));
        }
        for (index, backup) in self.backups().iter().enumerate() {
            let is_needed = index == 0 || !self.model.lost(&seen).is_empty() || !self.model.unprotected(&seen).is_empty();
            if !is_needed || seen.has_fault && !seen.unreadable.is_empty() {
                break;
            }
            match self.read_backup(backup) {
                Ok(records) => {
                    seen.backed_up.extend(&records);
                    seen.stored.extend(&records);
                    if index == 0 {
                        self.newest_backup = records;
                    }
                }
                Err(error) => seen.unreadable.push(error),
            }
        }
        Some(seen)
    }
}
