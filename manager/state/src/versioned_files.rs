//! Referential integrity for secrets and configs: a spec may only refer to versions that exist, and
//! a referenced version is never removed. Called by [`crate::apply`].

use cluster_types::{
    FileVersion, Named, NamedContent, NamedId, NamedStep, NodeId, ObjectKey, Rejection, Service, ServiceId, ServiceSpec, ServiceStep,
    UpdateConfig, VersionedFile, VolumeStep,
};

use crate::State;
use crate::table::Stamp;

impl State {
    /// Returns a version of a secret or config.
    pub(crate) fn value(&self, object: NamedId, number: u64) -> Option<&FileVersion> {
        self.named.get(object)?.content.values()?.version(number)
    }

    /// Checks that all secret and config versions in a spec exist.
    pub(crate) fn check_spec_values(&self, spec: &ServiceSpec) -> Result<(), Rejection> {
        let missing = spec.task.container.values.iter().find(|mount| self.value(mount.object, mount.number).is_none());
        missing.map_or(Ok(()), |mount| {
            Err(Rejection::Refused { key: ObjectKey::Named(mount.object), reason: format!("{mount} no longer exists") })
        })
    }

    /// Checks that the spec that results from a service step only refers to versions that exist.
    pub(crate) fn check_step_values(&self, id: ServiceId, step: &ServiceStep) -> Result<(), Rejection> {
        match step {
            ServiceStep::RollBack { to, .. } => self.revisions.get(id, *to).map_or(Ok(()), |spec| self.check_spec_values(spec)),
            ServiceStep::Renew { object, number, .. } if self.value(*object, *number).is_none() => {
                Err(Rejection::Refused { key: ObjectKey::Named(*object), reason: format!("it has no version {number}") })
            }
            _ => Ok(()),
        }
    }

    /// Checks that a named object can be removed: no service refers to it, and no container may
    /// still need it.
    pub(crate) fn check_unused_named(&self, id: NamedId) -> Result<(), Rejection> {
        let refuse = |reason| Err(Rejection::Refused { key: ObjectKey::Named(id), reason });
        if self.named.get(id).is_some_and(|named| matches!(named.content, NamedContent::Manifest(_) | NamedContent::Tag(_))) {
            return self.check_untagged(id);
        }
        if let Some(task) = self.volume_user(id) {
            return refuse(format!("it is in use by task {}", task.id.short()));
        }
        if self.is_moving(id) {
            return refuse("its data is being moved to another node".to_owned());
        }
        let uses = |service, version| self.revisions.get(service, version).is_some_and(|spec| spec.task.container.uses(id));
        // An unfinished update may still be rolled back, so its base spec counts as a reference.
        let base = |service: &Service| service.update.as_ref().filter(|update| !update.state.is_completed()).map(|update| update.base);
        let wants = |service: &Service| uses(service.id, service.spec_version) || base(service).is_some_and(|base| uses(service.id, base));
        if let Some(service) = self.services.rows().find(|service| wants(service)) {
            return refuse(format!("it is in use by service {}", service.spec.name));
        }
        match self.tasks.rows().find(|task| !task.status.state.is_terminal() && uses(task.service, task.spec_version)) {
            Some(task) => refuse(format!("task {} has not stopped yet", task.id.short())),
            None => Ok(()),
        }
    }

    /// Checks that the secrets and configs of all services and non-terminal tasks exist.
    pub(crate) fn check_values(&self, problems: &mut Vec<String>) {
        let tasks = self.tasks.rows().filter(|task| !task.status.state.is_terminal()).map(|task| (task.service, task.spec_version));
        let services = self.services.rows().map(|service| (service.id, service.spec_version));
        for (service, version) in services.chain(tasks) {
            let Some(spec) = self.revisions.get(service, version) else { continue };
            problems.extend(self.check_spec_values(spec).err().map(|missing| format!("service {service}: {missing}")));
        }
    }

    /// Returns whether any stored spec refers to a version.
    fn is_version_referenced(&self, object: NamedId, number: u64) -> bool {
        let names = |spec: &ServiceSpec| spec.task.container.values.iter().any(|mount| (mount.object, mount.number) == (object, number));
        self.revisions.iter().any(|(_, revision)| names(&revision.spec))
            || self.releases().flat_map(|release| release.specs()).any(|spec| names(spec))
    }

    /// Applies one step to a named object.
    pub(crate) fn step_named(&mut self, stamp: Stamp, id: NamedId, step: &NamedStep) -> Result<Option<cluster_types::Event>, Rejection> {
        let (number, author, data) = match step {
            NamedStep::Write { number, author, data } => (number, author, data),
            NamedStep::Place(node) => {
                self.check_volume_placement(id, *node)?;
                return self.named.change(stamp, id, |named| set_volume_node(named, *node));
            }
            NamedStep::Move(step) => {
                self.check_move(id, step)?;
                return self.named.change(stamp, id, |named| apply_move_step(named, step));
            }
            NamedStep::Written(service, writer) => {
                return self.named.change(stamp, id, |named| match &mut named.content {
                    NamedContent::Volume(volume) => {
                        volume.written_by.insert(service.clone(), writer.clone());
                        Ok(())
                    }
                    _ => Err("it is not a volume".to_owned()),
                });
            }
            NamedStep::Release(step) => return self.step_release(stamp, id, step),
            NamedStep::Repository(step) => {
                return self.named.change(stamp, id, |named| match &mut named.content {
                    NamedContent::BackupRepository(repository) => repository.step(step, stamp.at),
                    _ => Err("it is not a backup repository".to_owned()),
                });
            }
        };
        let versions = self.named.get(id).and_then(|named| named.content.values()).into_iter().flat_map(|values| &values.versions);
        let kept: Vec<u64> = versions.map(|value| value.number).filter(|number| self.is_version_referenced(id, *number)).collect();
        let value = FileVersion { number: *number, at: stamp.at, author: author.clone(), data: data.clone() };
        self.named.change(stamp, id, |named| add_version(named, value, &kept))
    }
}

fn apply_move_step(named: &mut Named, step: &VolumeStep) -> Result<(), String> {
    let NamedContent::Volume(volume) = &mut named.content else { return Err("it is not a volume".to_owned()) };
    volume.step(step)
}

/// Records which node has the data of a volume.
fn set_volume_node(named: &mut Named, node: NodeId) -> Result<(), String> {
    let NamedContent::Volume(volume) = &mut named.content else { return Err("it is not a volume".to_owned()) };
    volume.set_node(node);
    Ok(())
}

/// Adds a version and prunes older ones. The versions in `kept` stay, and so does the previous
/// version, so that a user can look at it after a mistake.
fn add_version(named: &mut Named, value: FileVersion, kept: &[u64]) -> Result<(), String> {
    let NamedContent::Value(VersionedFile { versions, .. }) = &mut named.content else {
        return Err("it has no versions".to_owned());
    };
    let newest = versions.last().map_or(0, |value| value.number);
    if value.number != newest + 1 {
        return Err(format!("its latest version is {newest}, so the next version cannot be {}", value.number));
    }
    versions.retain(|old| old.number == newest || kept.contains(&old.number));
    named.author = value.author.clone();
    versions.push(value);
    Ok(())
}

/// Returns the spec of a service with its containers switched to another version of a secret or
/// config.
pub(crate) fn spec_with_version(service: &Service, object: NamedId, number: u64) -> Result<ServiceSpec, String> {
    if !service.spec.task.container.uses(object) {
        return Err(format!("its containers do not use {}", ObjectKey::Named(object)));
    }
    let mut spec = ServiceSpec::clone(&service.spec);
    spec.task.container.set_file_version(object, number);
    // Canary analysis and traffic share settings apply to a single update, so we reset them once
    // that update is over. A canary count without those settings is kept, because earlier versions
    // kept it when they applied such log entries.
    let is_over = service.update.as_ref().is_none_or(|update| update.promoted || update.state.is_completed());
    if is_over && (spec.update.judge.is_some() || spec.update.canary_share.is_some()) {
        spec.update = spec.update.with_canaries_of(UpdateConfig::default());
    }
    Ok(spec)
}
