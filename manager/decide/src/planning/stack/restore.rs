//! The one way back: plans the return of services to earlier specs, for the judge and for users. Their networks and
//! configs are created again if they have been removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::release::Release;
use cluster_types::stack::DEPLOY_LABEL;
use cluster_types::{
    Author, Change, FileKind, FileMount, IdStream, Meta, Named, NamedContent, NamedStep, NetworkAttachment, OBSOLETE_LABEL, Object,
    ObjectKey, STACK_LABEL, Service, ServiceSpec, ServiceStep, UpdateConfig, VersionedFile, obsolete_in, stack_of,
};

use super::{Plan, StackDraft, StepAction, is_recreated, mode, obsolete};
use crate::base::stack_objects::{belongs_to, candidates, labels, uses};
use crate::base::stale::needs_restart;
use crate::services::autoscale::keep_count;
use crate::validate::Problem;

/// The versions of their secrets that restored services get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SecretVersions {
    /// The current ones.
    Current,
    /// The ones in the restored specs.
    Earlier,
    /// The ones in the restored specs, unless a secret has been updated since the release.
    Unrotated,
}

/// A return to earlier specs.
pub(crate) struct Restoration<'r> {
    /// The stack of the services, or the empty text if they belong to none.
    pub(crate) stack: &'r str,
    /// The releases that hold the specs, and the networks and configs that those refer to.
    pub(crate) releases: Vec<&'r Release>,
    /// The spec for each affected service, or `None` if the service is removed.
    pub(crate) specs: BTreeMap<String, Option<Arc<ServiceSpec>>>,
    pub(crate) secrets: SecretVersions,
    /// The jobs that run again if their specs change.
    pub(crate) runs: BTreeSet<String>,
    /// The services whose replica count a reverted release has changed. The others keep their manual scaling.
    pub(crate) rescaled: BTreeSet<String>,
    /// Whether this undoes a failed release, so that the rollback settings apply.
    pub(crate) is_undo: bool,
    /// The revision that a single service gets exactly, even if only a restart sets it apart.
    pub(crate) revision: Option<u64>,
}

/// Plans a restoration. `author` returns the author of the change to a service.
pub(crate) fn restore(view: &View, wanted: &Restoration<'_>, author: impl Fn(&str) -> Author, seed: u128) -> Result<Plan, Vec<Problem>> {
    let stack = wanted.stack;
    let mut draft = StackDraft::new(view, stack, IdStream::new(0, seed));
    for (name, spec) in &wanted.specs {
        match view.service_by_name(name) {
            Some(other) if stack_of(&other.spec.labels).unwrap_or_default() != stack => {
                draft.problem(name, "a service outside the stack has this name now".to_owned())
            }
            Some(old) if spec.as_ref().is_none_or(|spec| is_recreated(&old.spec, spec)) => {
                draft.push(Change::Remove { key: ObjectKey::Service(old.id), expect: None }, name.clone(), StepAction::Remove);
            }
            _ => {}
        }
    }
    for spec in wanted.specs.values().flatten() {
        draft.restore_service(wanted, spec, &author(&spec.name));
    }
    if draft.problems.is_empty() {
        draft.validate_references();
    }
    if !draft.problems.is_empty() {
        return Err(draft.problems);
    }
    let (after, restored) = (draft.state.view(), Vec::from_iter(draft.plan.services().cloned()));
    let is_needed = |object: &Object| restored.iter().any(|service| uses(&service.spec, object.key()));
    let marked = candidates(&after).filter(|object| labels(object).and_then(obsolete_in) == Some(stack) && is_needed(object));
    draft.plan.changes.extend(marked.filter_map(|object| obsolete::relabel(&object, false)));
    let mark = |it: &Arc<Service>| {
        Change::Service(
            it.id,
            ServiceStep::Restored { is_undo: wanted.is_undo, runs: wanted.runs.contains(&it.spec.name), revision: wanted.revision },
        )
    };
    draft.plan.changes.extend(restored.iter().map(mark));
    let replaced = restored.iter().filter_map(|it| view.service(it.id));
    draft.plan.changes.extend(replaced.flat_map(|old| crate::queries::unproven::stop_tasks(view, old)));
    Ok(draft.plan)
}

impl StackDraft<'_> {
    fn restore_service(&mut self, wanted: &Restoration<'_>, earlier: &ServiceSpec, author: &Author) {
        let (old, mut spec) = (self.state.view().service_by_name(&earlier.name).cloned(), earlier.clone());
        for attachment in &mut spec.task.networks {
            self.restore_network(&wanted.releases, attachment);
        }
        for mount in &mut spec.task.container.values {
            let found = match mount.kind {
                FileKind::Config => self.restore_config(&wanted.releases, mount, author),
                FileKind::Secret => self.choose_secret(wanted, &earlier.name, mount),
            };
            if found.is_none() {
                self.problem(&earlier.name, missing_file_reason(mount));
            }
        }
        if let Some(old) = old.as_ref().filter(|_| wanted.revision.is_none()) {
            if !wanted.rescaled.contains(&spec.name) {
                spec.mode = mode(&old.spec, &spec);
            }
            if is_equivalent(&old.spec, &spec) {
                return;
            }
            adapt(&old.spec, &mut spec, wanted.is_undo);
        }
        keep_count(old.as_ref().map(|old| &*old.spec), &mut spec);
        if self.problems.is_empty() {
            self.write_service(old, spec, author);
        }
    }

    /// Leaves the attachment unchanged if its network is unknown, which the validation reports.
    fn restore_network(&mut self, releases: &[&Release], attachment: &mut NetworkAttachment) {
        let is_removed = self.state.view().network(attachment.network).is_none();
        let Some((_, spec)) = releases.iter().flat_map(|it| &it.networks).find(|(id, _)| is_removed && *id == attachment.network) else {
            return;
        };
        let mut spec = spec.clone();
        spec.labels.remove(OBSOLETE_LABEL);
        self.network(&spec);
        attachment.network = self.state.view().network_by_name(&spec.name).map_or(attachment.network, |network| network.id);
    }

    fn restore_config(&mut self, releases: &[&Release], mount: &mut FileMount, author: &Author) -> Option<()> {
        let view = self.state.view();
        if view.named(mount.object).and_then(|named| named.content.values()?.version(mount.number)).is_some() {
            return Some(());
        }
        let kept = releases.iter().flat_map(|it| &it.configs).find(|kept| (kept.object, kept.number) == (mount.object, mount.number))?;
        let known = view.named_by_name(FileKind::Config.into(), &mount.name);
        let same = known.and_then(|named| named.content.values()?.versions.iter().rfind(|version| version.data == kept.data));
        mount.object = known.map_or_else(|| self.ids.next_id(), |named| named.id);
        mount.number = same.map_or(known.map_or(0, |named| named.latest_version()) + 1, |version| version.number);
        let write = Change::Named(mount.object, NamedStep::Write { number: mount.number, author: author.clone(), data: kept.data.clone() });
        if known.is_none() {
            let content =
                NamedContent::Value(VersionedFile { kind: FileKind::Config, is_template: kept.is_template, versions: Vec::new() });
            let labels = [(STACK_LABEL.to_owned(), self.stack.to_owned())].into();
            let named =
                Named { meta: Meta::default(), id: mount.object, name: mount.name.clone(), labels, author: author.clone(), content };
            self.push(Change::Create(Object::Named(Arc::new(named))), mount.name.clone(), StepAction::Create);
        }
        if same.is_none() {
            self.push(write, mount.name.clone(), StepAction::Update(Vec::new()));
            self.plan.steps.dedup_by(|next, step| next.key == step.key);
        }
        Some(())
    }

    /// A secret that was removed and created again has only its current version.
    fn choose_secret(&self, wanted: &Restoration<'_>, service: &str, mount: &mut FileMount) -> Option<()> {
        let view = self.state.view();
        let named = view.named(mount.object).or_else(|| view.named_by_name(FileKind::Secret.into(), &mount.name))?;
        let version_in = |spec: &ServiceSpec| spec.task.container.values.iter().find(|it| it.object == named.id).map(|it| it.number);
        let mounted = view.service_by_name(service).and_then(|service| version_in(&service.spec));
        let released = wanted.releases.last().and_then(|release| version_in(release.services.get(service)?));
        let rotated = mounted.filter(|_| mounted > released);
        let kept = match wanted.secrets {
            SecretVersions::Unrotated if rotated.is_some() => rotated,
            SecretVersions::Earlier | SecretVersions::Unrotated if named.id == mount.object => Some(mount.number),
            _ => mounted,
        };
        // The latest version may be one whose release was undone.
        let in_use = || view.services().filter(|it| belongs_to(it, self.stack)).filter_map(|it| version_in(&it.spec)).max();
        (mount.object, mount.number) = (named.id, kept.or_else(in_use).unwrap_or(named.latest_version()));
        Some(())
    }
}

fn missing_file_reason(mount: &FileMount) -> String {
    match (mount.variable(), mount.kind.noun(), &mount.name) {
        (Some(name), ..) => format!("the variable {name} has been removed: set it again with `cluster env set {name}=VALUE`"),
        (None, noun, name) => format!("the {noun} {name} has been removed: create it again with `cluster {noun} create {name} FILE`"),
    }
}

/// Returns whether a service differs from an earlier spec only through restarts or settings for one deploy.
fn is_equivalent(current: &ServiceSpec, earlier: &ServiceSpec) -> bool {
    let mut earlier = ServiceSpec { update: earlier.update.with_canaries_of(current.update), ..earlier.clone() };
    earlier.task.force_update = current.task.force_update;
    earlier.labels.remove(DEPLOY_LABEL);
    earlier.labels.extend(current.labels.get(DEPLOY_LABEL).map(|number| (DEPLOY_LABEL.to_owned(), number.clone())));
    earlier == *current
}

/// Avoids restarts that the return does not need. The tasks that still run the
/// earlier spec match it only with its own restart counter.
fn adapt(current: &ServiceSpec, spec: &mut ServiceSpec, is_undo: bool) {
    let own = std::mem::replace(&mut spec.task.force_update, current.task.force_update);
    // Another counter would start a scheduled job at once.
    if needs_restart(current, spec) && spec.schedule.is_none() {
        spec.task.force_update = own;
    }
    // The earlier version has proved itself, and no replica may stay on the one that is left.
    if !is_undo {
        spec.update = spec.update.with_canaries_of(UpdateConfig::default());
    }
}
