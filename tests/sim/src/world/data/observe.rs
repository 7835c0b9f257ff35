//! Tells the model what has happened, and passes on its verdicts.

use cluster_state::View;
use cluster_types::backup::Repository;
use cluster_types::{Event, EventKind, NamedId, NodeLossPolicy, Object};

use super::Scenario;
use super::project::{Project, Storage};
use super::statistics::{Class, classify};
use super::storage::{backups, is_current, status};
use crate::fact::{Fact, Replacement, Source};
use crate::host::Records;
use crate::invariants::records::{Start, Verdict, check_rollback};
use crate::world::World;

/// How long a leader must have led before its `status` is expected to be complete.
const SETTLING_TIME_MS: u64 = 12_000;

/// A restore whose last entry was proposed, with the records that each of its volumes must get.
pub(super) struct Restore(Replacement, Vec<Records>);

impl World {
    /// Runs a check that needs the world and the scenario.
    fn judge(&mut self, check: impl FnOnce(&Self, &mut Scenario, &View) -> Verdict) {
        let view = self.committed_view();
        let Some(mut scenario) = self.scenario.take() else { return };
        if let Err((invariant, text)) = check(self, &mut scenario, &view) {
            self.context.watch.fail(invariant, text);
        }
        self.scenario = Some(scenario);
    }

    /// Processes the facts of the last step.
    pub(in crate::world) fn observe(&mut self) {
        for fact in self.context.watch.facts.as_mut().map(std::mem::take).unwrap_or_default() {
            self.judge(|world, scenario, view| scenario.observe(world, view, fact));
        }
    }

    /// Checks that the listed backups are stored, and that they are current if `status` shows no problem.
    pub(super) fn inspect(&mut self) {
        self.judge(|world, scenario, view| {
            let (now, bucket) = (world.context.now, &world.context.bucket);
            backups(view).try_for_each(|(volume, backup)| scenario.model.check_backup(volume, &backup.id, bucket.get(&backup.id)))?;
            let mut leaders = world.managers.iter().filter(|manager| manager.is_up && manager.has_quorum_contact(now));
            let term = leaders.find_map(|manager| Some(manager.leader.as_ref()?.term)).unwrap_or_default();
            if term == 0 || term != scenario.leader.0 {
                scenario.leader = (term, now);
            }
            if now < scenario.leader.1 + SETTLING_TIME_MS || !status(view).is_empty() {
                return Ok(());
            }
            let is_protected = |volume: &str| scenario.operator.project_of(volume).is_some_and(|project| project.protects(volume));
            let (mut protected, backed_up) = (world.live_volumes(view).filter(|(it, _)| is_protected(it)), world.backed_up_records(view));
            protected.try_for_each(|(volume, live)| scenario.model.check_protected(volume, live, &backed_up, now))
        });
    }

    /// Checks that a command lists every record, once the cluster has settled.
    pub(super) fn check_all_records(&mut self) {
        self.judge(|world, scenario, view| scenario.model.check_kept(None, &world.listed_records(view), "status shows no problem"));
    }
}

impl Scenario {
    fn may_start_fresh(&self, volume: &str) -> bool {
        self.operator.project_of(volume).is_some_and(Project::may_start_fresh)
    }

    fn observe(&mut self, world: &World, view: &View, fact: Fact) -> Verdict {
        match fact {
            Fact::Started { host, volume, is_shared: true, .. } => {
                return Err(("a second writer is reported", format!("two containers on host {host} write to volume {volume}")));
            }
            Fact::Started { host, volume, records, .. } if is_current(view, &world.hosts[host], &volume) => {
                return self.started(&volume, &records, world.context.now);
            }
            Fact::Started { .. } => {}
            Fact::RefusedStart => self.counts.add(Class::RefusedStart),
            Fact::Wrote { host, volume, record } => return self.wrote(world, view, (host, &volume), record),
            Fact::Deleted { host, volume, records, asked } => return self.deleted(world, view, (host, &volume), &records, asked),
            // A volume that may start empty can lose its directory at any time.
            Fact::BackupBegan { volume, .. } if self.may_start_fresh(&volume) => {}
            Fact::BackupBegan { volume, backup } => self.model.begin_backup(&volume, &backup),
            Fact::Proposed(request, replacement) => {
                let read = |(_, source): &(String, Source)| match source {
                    Source::Backup(id) => world.context.bucket.get(id),
                    Source::Directory(node, name) => Some(&world.host_of(Some(*node))?.volumes.content(name)?.records),
                };
                let contents = replacement.volumes.iter().map(|volume| read(volume).cloned().unwrap_or_default()).collect();
                self.restores.insert(request, Restore(replacement, contents));
            }
            Fact::Applied(request, events, view) => {
                self.view.clone_from(&view);
                events.iter().try_for_each(|event| self.changed(world, &view, event))?;
                return self.restores.remove(&request).map_or(Ok(()), |restore| self.restored(world, &view, &restore));
            }
        }
        Ok(())
    }

    fn started(&mut self, volume: &str, records: &Records, now: u64) -> Verdict {
        match self.model.start(volume, records, self.may_start_fresh(volume), now)? {
            Start::Complete => {}
            Start::Fresh => self.counts.add(Class::FreshStart),
        }
        let Some(project) = self.operator.project_of(volume) else { return Ok(()) };
        match project.storage {
            _ if !project.protects(volume) => self.counts.add(Class::UnprotectedStart),
            Storage::Named => {}
            Storage::Anonymous => self.counts.add(Class::AnonymousStart),
            Storage::External => self.counts.add(Class::ExternalStart),
            Storage::Template => self.counts.add(Class::TemplateStart),
        }
        Ok(())
    }

    fn wrote(&mut self, world: &World, view: &View, (host, volume): (usize, &str), record: u64) -> Verdict {
        let is_listed = is_current(view, &world.hosts[host], volume);
        self.model.acknowledge(volume, record, is_listed, world.context.now);
        if is_listed || !world.hosts.iter().any(|other| other.index != host && other.has_writer(volume)) {
            return Ok(());
        }
        self.counts.add(Class::SecondWriter);
        // The operator has declared a removed node dead, and the policy `fresh` does the same.
        let is_given_up = view.node(world.hosts[host].node).is_none() || self.may_start_fresh(volume);
        if is_given_up { Ok(()) } else { self.model.check_second_writer(volume, host, &status(view)) }
    }

    fn deleted(&mut self, world: &World, view: &View, (host, volume): (usize, &str), records: &Records, asked: Option<NamedId>) -> Verdict {
        if asked.is_none() || view.volumes_named(volume).any(|named| Some(named.id) != asked) {
            return self.model.check_kept(Some(records), &world.surviving_records(view), &format!("host {host} deleted {volume} unasked"));
        }
        self.counts.add(Class::Deleted);
        self.model.release(records, &world.listed_records(view));
        if is_current(view, &world.hosts[host], volume) {
            self.model.give_up(volume, None);
        }
        Ok(())
    }

    fn changed(&mut self, world: &World, view: &View, event: &Event) -> Verdict {
        classify(event, view).into_iter().for_each(|class| self.counts.add(class));
        let Object::Named(named) = &event.object else { return Ok(()) };
        if let Some(before) = event.before.as_ref().and_then(Object::object).and_then(|before| before.content.repository()) {
            return self.check_expired(world, view, before);
        }
        let Some(volume) = named.content.volume() else { return Ok(()) };
        match event.kind {
            EventKind::Removed => {
                self.model.give_up(&named.name, world.host_of(volume.node).map(|host| host.index));
                self.removed.insert(named.name.clone());
            }
            EventKind::Created if self.removed.remove(&named.name) => self.counts.add(Class::Reused),
            _ => {}
        }
        Ok(())
    }

    /// Checks the backups that are no longer listed. The retention that the operator has chosen may drop
    /// one if the same volume has a later one.
    fn check_expired(&mut self, world: &World, view: &View, before: &Repository) -> Verdict {
        for gone in before.backups.iter().filter(|old| backups(view).all(|(_, listed)| listed.id != old.id)) {
            let Some(records) = world.context.bucket.get(&gone.id) else { continue };
            if backups(view).any(|(_, later)| later.volume == gone.volume && later.at >= gone.at) {
                self.model.release(records, &world.listed_records(view));
            } else {
                self.model.check_kept(Some(records), &world.surviving_records(view), &format!("backup {} expired", gone.id))?;
            }
        }
        Ok(())
    }

    /// Allows the older data of a restore that has been committed, if the operator or the files asked for it.
    fn restored(&mut self, world: &World, view: &View, Restore(replacement, contents): &Restore) -> Verdict {
        let has_policy = |project: &Project| matches!(project.on_node_lost, NodeLossPolicy::Restore { .. });
        for (volume, node) in &replacement.emptied {
            if self.operator.project_of(volume).is_some_and(|project| !project.protects(volume)) {
                self.counts.add(Class::Emptied);
                self.model.give_up(volume, world.host_of(*node).map(|host| host.index));
            }
        }
        for ((volume, source), records) in replacement.volumes.iter().zip(contents) {
            self.counts.add(match source {
                Source::Directory(..) => Class::Swapped,
                Source::Backup(_) if !replacement.is_automatic => Class::Restored,
                Source::Backup(_) if self.operator.project_of(volume).is_some_and(has_policy) => Class::RestoredByPolicy,
                Source::Backup(_) => return Err(("no start on older data", format!("volume {volume} was restored without a request"))),
            });
            if self.model.replace(volume, records, world.context.now) {
                self.counts.add(Class::Rollback);
                check_rollback(volume, &status(view))?;
            }
        }
        Ok(())
    }
}
