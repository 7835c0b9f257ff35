//! Finds the data of each mount, and the name that its volume has in the cluster.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_types::host_use::host_path;
use cluster_types::volume::{ANONYMOUS_LABEL, plugin};
use cluster_types::{Mount, MountKind, STACK_LABEL, VolumeMount};
use serde_json::{Value, json};

use super::draft::{Planner, Subject, declare, user_labels};
use super::render::{self, compact};
use super::{ADOPTION_LABEL, VolumeMove};
use crate::host::VolumePaths;
use crate::json::{container_name, is_up, items, push, text, text_map};
use crate::survey::{Host, directory_of, is_plain};
use crate::units::{Unit, owns};

const SLOT: &str = "{{.Task.Slot}}";

/// A volume of Docker that a mount stands for.
struct Found<'s> {
    host: &'s Host,
    volume: &'s Value,
    /// Its name in the cluster.
    name: String,
}

impl<'s> Planner<'s> {
    /// Adds all mounts to the service. Returns the mounts with which Swarm would find its anonymous volumes again.
    pub(super) fn add_volumes(&mut self, subject: &mut Subject<'s>) -> Vec<Value> {
        let (mut mounts, mut anonymous) = (std::mem::take(&mut subject.spec.task.container.mounts), Vec::new());
        // The image declares these.
        for mount in subject.member.newest().iter().flat_map(|(_, it)| items(&it["Mounts"])).filter(|mount| mount["Type"] == "volume") {
            let target = text(&mount["Destination"]).to_owned();
            if mounts.iter().all(|known| Path::new(&known.target) != Path::new(&target)) {
                mounts.push(Mount {
                    kind: MountKind::Volume(VolumeMount::default()),
                    target,
                    read_only: false,
                    sharing: Default::default(),
                });
            }
        }
        for mount in &mut mounts {
            let mut key = String::new();
            if let MountKind::Volume(volume) = &mut mount.kind {
                let is_anonymous = volume.name.is_empty();
                key = self.add_volume(subject, &mount.target, volume);
                let named = json!({ "Type": "volume", "Source": volume.name, "Target": mount.target, "ReadOnly": mount.read_only,
                    "VolumeOptions": { "Labels": { ADOPTION_LABEL: "anonymous" } } });
                anonymous.extend((is_anonymous && volume.options.is_empty()).then_some(named));
            }
            push(&mut subject.keys["volumes"], render::mount(mount, &key));
        }
        subject.spec.task.container.mounts = mounts;
        anonymous
    }

    /// Plans the move of a mount's volumes, and returns their key in the file.
    fn add_volume(&mut self, subject: &Subject<'s>, target: &str, mount: &mut VolumeMount) -> String {
        let is_anonymous = mount.name.is_empty();
        if is_anonymous {
            mount.name = self.anonymous_name(subject, target);
        }
        let found = self.find(subject, target, &mount.name, is_anonymous);
        // One that a return has named must also survive a deploy of the user's own file.
        let is_anonymous = is_anonymous || mount.labels.contains_key(ADOPTION_LABEL);
        let sample = found.first().map_or(&Value::Null, |found| found.volume);
        if !sample.is_null() {
            (mount.options, mount.labels) = (text_map(&sample["Options"]), user_labels(&sample["Labels"]));
        }
        if is_plain(sample) && !std::mem::take(&mut mount.options).is_empty() {
            self.note(subject, format!("the cluster does not limit the size of the volume at {target}"));
        }
        if let Some(driver) = sample["Driver"].as_str().or(plugin(&mount.options)).filter(|driver| *driver != "local") {
            self.refuse(subject, format!("the volume at {target} belongs to the plugin {driver}, which Docker runs"));
        }
        mount.labels = user_labels(&json!(mount.labels));
        mount.labels.extend(is_anonymous.then(|| (ANONYMOUS_LABEL.to_owned(), String::new())));
        let is_own = is_anonymous || sample.is_null() || !mount.options.is_empty() || owns(subject.unit, &sample["Labels"]);
        let entry = if is_own {
            json!({ "name": mount.name, "labels": mount.labels, "driver_opts": mount.options })
        } else {
            json!({ "name": mount.name, "external": true })
        };
        let mut labels = mount.labels.clone();
        labels.extend(is_own.then(|| (STACK_LABEL.to_owned(), subject.unit.stack())));
        for found in &found {
            if is_plain(found.volume) { self.add_move(subject, found, labels.clone()) } else { self.add_mounted(subject, found) }
        }
        declare(&mut self.file["volumes"], subject.unit, compact(entry))
    }

    fn anonymous_name(&self, subject: &Subject<'_>, target: &str) -> String {
        // With `volumes_from`, another service may have named it.
        let shared = subject.member.newest().and_then(|(host, container)| {
            let docker = directory_of(mounted_volume(host, container, target)?);
            self.draft.plan.volumes.iter().find(|known| (known.node, &known.paths.docker) == (host.node, &docker))
        });
        let directory: String = target.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
        let directory = directory.trim_matches('-');
        let owner = format!("{:.32}", format!("{}_{}", subject.unit.stack(), subject.key));
        let start = format!("{owner}_{}", directory[directory.len().saturating_sub(24)..].trim_start_matches('-'));
        // A return has left volumes with such names, which a later deploy to Swarm has abandoned.
        let in_docker = self.survey.hosts.iter().flat_map(|host| &host.volumes).map(|volume| text(&volume["Name"]));
        let taken = Vec::from_iter(in_docker.chain(self.survey.volumes.iter().map(String::as_str)));
        let is_free = |start: &String| !taken.iter().any(|name| name == start || *name == format!("{start}-1"));
        let start = [start.clone()].into_iter().chain((2..usize::MAX).map(|n| format!("{start}{n}"))).find(is_free).unwrap_or_default();
        match shared {
            Some(known) => known.paths.name.clone(),
            None if subject.spec.mode.is_global() => start,
            None => format!("{start}-{SLOT}"),
        }
    }

    /// Returns the volumes that the containers have at a path, or else those that have the name.
    fn find(&mut self, subject: &Subject<'s>, target: &str, name: &str, is_anonymous: bool) -> Vec<Found<'s>> {
        let mut containers = Vec::from_iter(subject.member.running());
        containers.extend(subject.member.newest().filter(|_| subject.member.running().next().is_none()));
        let mut found = Vec::new();
        for (index, (host, container)) in containers.into_iter().enumerate() {
            let Some(volume) = mounted_volume(host, container, target) else { continue };
            let expanded = name.replace(SLOT, &(index + 1).to_string()).replace("{{.Node.Hostname}}", &host.name);
            if !is_anonymous && is_plain(volume) && volume["Name"] != expanded {
                self.refuse(subject, format!("in the cluster, the template {name} would not lead to the volume {}", text(&volume["Name"])));
            }
            found.push(Found { host, volume, name: expanded });
        }
        for Found { host, name, .. } in found.iter().filter(|it| it.name != name && subject.member.service.is_some()) {
            let has_rival = |other: &&Host| other.node != host.node && other.placements.get(name).is_some_and(|it| !it.is_empty);
            for other in self.survey.hosts.iter().filter(has_rival) {
                self.note(subject, format!("{} has an unused volume {name} with other data, which stays in Docker", other.name));
            }
        }
        let is_unused = |host: &&Host| found.iter().all(|found: &Found<'_>| found.host.node != host.node);
        let has_data = |host: &&Host| host.placements.get(name).is_none_or(|placement| !placement.is_empty);
        let others = self.survey.hosts.iter().filter(is_unused).filter(has_data);
        let others = Vec::from_iter(others.filter_map(|host| Some(Found { host, volume: host.volume(name)?, name: name.to_owned() })));
        if subject.member.service.is_some() && (found.is_empty() || subject.spec.mode.is_global()) {
            found.extend(others);
        } else if subject.member.service.is_some() {
            for other in others.iter().filter(|other| is_plain(other.volume)) {
                self.note(subject, format!("{} has an unused volume {name} with other data, which stays in Docker", other.host.name));
            }
        }
        if subject.member.service.is_some() && name.contains("{{") && !is_anonymous {
            self.note(subject, format!("only the volumes {name} of the running replicas move; those of others stay in Docker"));
        }
        found
    }

    fn add_mounted(&mut self, subject: &Subject<'_>, Found { host, volume, name }: &Found<'_>) {
        let known = Vec::from_iter(self.draft.plan.mounted_volumes.iter().filter(|(_, it)| it["Name"] == volume["Name"]).map(|it| it.0));
        if known.contains(&host.node) {
            return;
        }
        if let Some(path) = host_path(&text_map(&volume["Options"])) {
            self.note(subject, format!("its volume {name} stays at {path} on {}, where Docker can still reach it", host.name));
            if !known.is_empty() && !subject.spec.mode.is_global() && subject.hosts().contains_key(&*host.name) {
                let fix = format!("in the cluster, a volume is on one host, so give the service {path} as a bind mount");
                self.refuse(subject, format!("the volume {name} is in use on several hosts; {fix}"));
            }
        }
        let creation = Value::from_iter(["Name", "Options", "Labels"].map(|key| (key, volume[key].clone())));
        self.draft.plan.mounted_volumes.push((host.node, creation));
    }

    fn add_move(&mut self, subject: &Subject<'_>, Found { host, volume, name }: &Found<'_>, labels: BTreeMap<String, String>) {
        let (docker, is_per_node) = (directory_of(volume), subject.spec.mode.is_global());
        let returned = if subject.member.service.is_some() { docker.with_file_name(name) } else { docker.clone() };
        let moves = &self.draft.plan.volumes;
        if moves.iter().any(|known| (known.node, &known.paths.docker) == (host.node, &docker)) {
            return;
        }
        let is_rival = |known: &&VolumeMove| known.paths.name == *name && (known.node == host.node || !known.is_per_node || !is_per_node);
        if let Some(other) = moves.iter().find(is_rival).map(|known| self.draft.plan.hosts[&known.node].clone()) {
            let fix = "in the cluster, a name stands for one volume, so keep the service on one host and remove the other volume";
            return self.refuse(subject, format!("there are different volumes {name} on {other} and on {}; {fix}", host.name));
        }
        let placement = host.placements.get(text(&volume["Name"])).cloned().unwrap_or_default();
        if placement.obstacle.is_none() && (self.survey.volumes.contains(name) || returned != docker && host.volume(name).is_some()) {
            let side = if self.survey.volumes.contains(name) { "the cluster" } else { "Docker" };
            self.refuse(subject, format!("the name of its volume {name} is taken in {side}; save what the other one has, and remove it"));
        }
        placement.obstacle.iter().for_each(|why| self.refuse(subject, format!("its volume {name} on {} cannot move: {why}", host.name)));
        if let Some(directory) = &placement.external {
            let why = "because the cluster's own directory is on another file system";
            self.draft.notes.push(format!("on {}, the volumes are kept in {}, {why}", host.name, directory.display()));
        }
        let paths = VolumePaths { name: name.clone(), docker, returned };
        self.draft.plan.volumes.push(VolumeMove { node: host.node, paths, labels, is_per_node });
    }

    /// Reports the volumes of a unit that no container or service has, such as those of a profile that is not active.
    pub(super) fn note_unmounted_volumes(&mut self, unit: &Unit<'_>) {
        for host in &self.survey.hosts {
            let mounts = || host.containers.iter().flat_map(|container| items(&container["Mounts"]));
            for name in host.volumes.iter().filter(|volume| owns(unit, &volume["Labels"])).map(|volume| &volume["Name"]) {
                if mounts().all(|mount| mount["Name"] != *name) && self.draft.plan.volumes.iter().all(|it| *name != it.paths.name) {
                    let fix = "to take it along, first create a container of its service there";
                    self.draft.notes.push(format!(
                        "nothing mounts the volume {} on {}, so it stays in Docker; {fix}",
                        text(name),
                        host.name
                    ));
                }
            }
        }
    }

    /// Reports the containers that reach a moved volume through Docker's directory, as backup tools do.
    pub(super) fn note_outsiders(&mut self) {
        for host in &self.survey.hosts {
            let moved =
                Vec::from_iter(self.draft.plan.volumes.iter().filter(|volume| volume.node == host.node).map(|volume| &volume.paths));
            for container in host.containers.iter().filter(|container| is_up(container)) {
                let binds = items(&container["Mounts"]).iter().filter(|mount| mount["Type"] == "bind");
                for source in binds.map(|mount| Path::new(text(&mount["Source"]))) {
                    let name = container_name(container);
                    if let Some(paths) = moved.iter().find(|paths| source.starts_with(&paths.docker)) {
                        self.draft
                            .refusals
                            .push(format!("{name} mounts the volume {} by its path in Docker; mount it by its name", paths.name));
                    } else if moved.iter().any(|paths| paths.docker.parent() == Some(source)) {
                        self.draft
                            .notes
                            .push(format!("{name} mounts {}, where it will no longer find the moved volumes", source.display()));
                    }
                }
            }
        }
    }
}

fn mounted_volume<'h>(host: &'h Host, container: &Value, target: &str) -> Option<&'h Value> {
    let mount = items(&container["Mounts"]).iter().find(|mount| Path::new(text(&mount["Destination"])) == Path::new(target))?;
    host.volume(mount["Name"].as_str()?)
}
