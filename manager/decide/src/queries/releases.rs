//! The releases of a stack, and what they keep from being removed.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::release::{DEFAULT_KEPT_RELEASES, Preview, Release, ReleaseState, ReleaseStep};
use cluster_types::verdict::Verdict;
use cluster_types::{Change, FileKind, Named, NamedId, NamedKind, NamedStep, Object, ObjectKey, Service, Timestamp, stack_of};

use crate::base::stack_objects::uses;

/// A release with the object that stores it.
pub type Stored<'v> = (&'v Arc<Named>, &'v Release);

/// Returns the number of releases that each stack keeps.
#[must_use]
pub fn kept_count(view: &View) -> u32 {
    view.cluster().and_then(|cluster| cluster.kept_releases).unwrap_or(DEFAULT_KEPT_RELEASES)
}

/// Returns the latest release of a stack.
#[must_use]
pub fn latest<'v>(view: &'v View, stack: &str) -> Option<Stored<'v>> {
    view.releases_of(stack).last()
}

/// Returns the latest release of every stack.
#[must_use]
pub fn all_latest(view: &View) -> Vec<Stored<'_>> {
    let all = Vec::from_iter(view.releases());
    all.chunk_by(|one, other| one.1.stack == other.1.stack).filter_map(|releases| releases.last().copied()).collect()
}

/// Returns the environment variables of the release in effect whose values a plan must not show.
#[must_use]
pub fn private_variables<'v>(view: &'v View, stack: &str) -> BTreeSet<&'v str> {
    let in_effect = view.releases_of(stack).map(|(_, release)| release).filter(|release| !release.result.state.is_reverted()).last();
    let Some(release) = in_effect else { return BTreeSet::new() };
    let names = release.services.values().flat_map(|spec| &spec.task.container.env).filter_map(|entry| entry.split('=').next());
    names.filter(|name| !release.traits.public_variables.contains(*name)).collect()
}

/// Returns a release by its number.
#[must_use]
pub fn find<'v>(view: &'v View, stack: &str, number: u64) -> Option<Stored<'v>> {
    view.releases_of(stack).find(|(_, release)| release.number == number)
}

/// Returns the record of a stack that is a preview.
#[must_use]
pub fn preview<'v>(view: &'v View, stack: &str) -> Option<(&'v Arc<Named>, &'v Preview)> {
    view.named_by_name(NamedKind::Preview, stack).and_then(|named| Some((named, named.content.preview()?)))
}

/// Returns the previews whose records some changes write, as a deploy does.
pub fn previews_recorded_by(changes: &[Change]) -> impl Iterator<Item = &str> {
    changes.iter().filter_map(|change| match change {
        Change::Create(Object::Named(named)) | Change::Update { object: Object::Named(named), .. } => {
            named.content.preview().map(|_| named.name.as_str())
        }
        _ => None,
    })
}

/// Returns a stack's release in progress, if a failure would undo it.
pub(crate) fn undoable<'v>(view: &'v View, stack: &str) -> Option<Stored<'v>> {
    latest(view, stack).filter(|(_, release)| release.result.state == ReleaseState::InProgress && release.may_undo)
}

/// Returns when the probation of a release ends, if one of its services is still on it.
#[must_use]
pub fn probation_end(view: &View, release: &Release) -> Option<Timestamp> {
    let judgments = release.changed.keys().filter_map(|name| view.service_by_name(name)?.judgment.as_ref());
    let ends = judgments.filter(|judgment| judgment.release == Some(release.number)).filter_map(|judgment| match judgment.verdict {
        Verdict::Observing { until, .. } => Some(until),
        Verdict::Waiting | Verdict::Proven | Verdict::Failed(_) => None,
    });
    ends.max()
}

/// Returns whether the undoing of a stack's release would need a network, secret or config. A release that has succeeded
/// needs only its secrets during its probation, because an undoing creates the others again.
pub(crate) fn is_needed_for_undo(view: &View, stack: &str, key: ObjectKey) -> bool {
    let needs = |release: &Release| release.specs().any(|spec| uses(spec, key));
    let is_secret = matches!(key, ObjectKey::Named(id) if view.named(id).is_some_and(|it| it.content.kind() == FileKind::Secret.into()));
    let is_on_probation = |release: &Release| is_secret && release.may_undo && probation_end(view, release).is_some();
    let is_undoable = |release: &Release| release.result.state == ReleaseState::InProgress && release.may_undo;
    view.releases_of(stack).any(|(_, it)| (is_undoable(it) || is_on_probation(it)) && needs(it))
}

/// Returns the changes that copy a config into the releases that refer to it. They must precede its removal.
#[must_use]
pub fn keep_config(view: &View, config: NamedId) -> Vec<Change> {
    let is_config = view.named(config).is_some_and(|named| named.content.kind() == FileKind::Config.into());
    let needs = |release: &Release| {
        let mut mounts = release.specs().flat_map(|spec| &spec.task.container.values).filter(|mount| mount.object == config);
        mounts.any(|mount| release.configs.iter().all(|kept| (kept.object, kept.number) != (config, mount.number)))
    };
    let releases = view.releases().filter(|(_, release)| is_config && needs(release));
    releases.map(|(named, _)| Change::Named(named.id, NamedStep::Release(ReleaseStep::Keep(config)))).collect()
}

/// Returns the stack whose plain rollback undoes a revision of a service.
pub(crate) fn stack_to_roll_back<'s>(view: &View, service: &'s Service, revision: u64) -> Option<&'s str> {
    let stack = stack_of(&service.spec.labels)?;
    let (_, last) = latest(view, stack).filter(|(_, last)| !last.is_rolled_back())?;
    let changed = last.changed.get(&service.spec.name).filter(|changed| changed.before.is_some())?;
    (service.revision_of(changed.since) == revision).then_some(stack)
}

/// Returns the release that has made a revision of a service.
pub(crate) fn maker_of<'v>(view: &'v View, service: &'v Service, revision: u64) -> Option<&'v Release> {
    let has_made_it =
        |release: &&Release| release.changed.get(&service.spec.name).is_some_and(|it| service.revision_of(it.since) == revision);
    view.releases_of(stack_of(&service.spec.labels)?).map(|(_, release)| release).find(has_made_it)
}

/// Returns how users know a revision of a service: as the release that has made it, if one has.
pub(crate) fn name_of(view: &View, service: &Service, revision: u64) -> String {
    match maker_of(view, service, revision) {
        Some(release) => format!("release {}", release.number),
        None => format!("revision {revision}"),
    }
}
