//! Counts how often each fault, command and setting takes effect. A command that is refused does not count.

use cluster_seeds::Row;
use cluster_state::View;
use cluster_types::backup::{REPLACED_LABEL, Repository};
use cluster_types::scaling::AUTOSCALER;
use cluster_types::volume::FOUND_LABEL;
use cluster_types::{Availability, Event, EventKind, Named, Object, Service};

cluster_seeds::classes! {
    MissingDisk => "disk not mounted",
    MountedDisk => "disk mounted again",
    DestroyedDisk => "disk destroyed",
    IsolatedHost => "database cut off",
    LostHost => "database's host lost",
    BucketOutage => "bucket unreachable",
    NodeRemoved => "node removed",
    Drained => "node drained",
    Down => "stack taken down",
    Rollout => "service changed",
    ScaledToZero => "scaled to zero",
    Slept => "fell asleep",
    Woken => "woken by a request",
    Deleted => "volume deleted by name",
    Reused => "volume name reused",
    Moved => "volume moved",
    Restored => "restored by command",
    RestoredByPolicy => "restored by policy",
    Swapped => "restored --from",
    Rollback => "went back to older data",
    BackupStored => "backup stored",
    BackupExpired => "backup expired",
    Overdue => "backup overdue",
    Identified => "generation recorded",
    Missing => "volume missing",
    RefusedStart => "start refused by node",
    Returned => "volume rejoined",
    SetAside => "found data set aside",
    Found => "unknown data listed",
    AnonymousStart => "start: anonymous",
    ExternalStart => "start: external",
    TemplateStart => "start: template",
    UnprotectedStart => "start: x-backup false",
    FreshStart => "start: fresh by policy",
    Advice => "advice followed",
    SecondWriter => "second writer's record",
    Emptied => "cache emptied",
    Shrunk => "shrink noticed",
    CopyKept => "stale copy kept",
    Hidden => "data hidden by a mount",
}

/// This class and the later ones are too rare to occur in every short run.
const FIRST_RARE: Class = Class::SecondWriter;

pub(super) struct Counts(pub(super) Fired);

impl Default for Counts {
    fn default() -> Self {
        Self([0; Class::WORDS.len()])
    }
}

impl Counts {
    pub(super) fn add(&mut self, class: Class) {
        self.0[class as usize] += 1;
    }
}

/// Returns the rows of the classes that must occur, and those of the rare ones.
pub(super) fn rows(fired: &Fired) -> (Vec<Row>, Vec<Row>) {
    let mut rows = Row::faults(Class::WORDS, fired);
    let rare = rows.split_off(FIRST_RARE as usize);
    (rows, rare)
}

/// Returns what a change of the state shows to have happened.
pub(super) fn classify(event: &Event, view: &View) -> Vec<Class> {
    let is_removed = event.kind == EventKind::Removed;
    let found = match (&event.object, &event.before) {
        (Object::Node(_), _) if is_removed => vec![(Class::NodeRemoved, true)],
        (Object::Node(node), Some(Object::Node(before))) => vec![
            (Class::Drained, node.spec.availability == Availability::Drain && before.spec.availability != Availability::Drain),
            (Class::Found, !node.found_volumes.is_subset(&before.found_volumes)),
        ],
        (Object::Service(_), _) if is_removed => vec![(Class::Down, true)],
        (Object::Service(service), Some(Object::Service(before))) => of_service(before, service),
        (Object::Named(named), None) if named.labels.contains_key(REPLACED_LABEL) => {
            vec![(Class::SetAside, named.labels.contains_key(FOUND_LABEL))]
        }
        (Object::Named(named), Some(Object::Named(before))) => match before.content.repository().zip(named.content.repository()) {
            Some((before, now)) => of_repository(before, now),
            None => of_volume(before, named, view),
        },
        _ => Vec::new(),
    };
    found.into_iter().filter(|(_, has_happened)| *has_happened).map(|(class, _)| class).collect()
}

fn of_service(before: &Service, now: &Service) -> Vec<(Class, bool)> {
    let [was_stopped, is_stopped] = [before, now].map(|service| service.spec.mode.tasks() == Some(0));
    let is_automatic = now.history.last().and_then(|revision| revision.scaled.as_ref()).is_some_and(|it| it.author.by == AUTOSCALER);
    vec![
        (Class::Rollout, before.spec.task != now.spec.task),
        (if is_automatic { Class::Slept } else { Class::ScaledToZero }, is_stopped && !was_stopped),
        (Class::Woken, is_automatic && was_stopped && !is_stopped),
    ]
}

fn of_repository(before: &Repository, now: &Repository) -> Vec<(Class, bool)> {
    vec![
        (Class::BackupStored, before.backups.last().map(|it| &it.id) != now.backups.last().map(|it| &it.id)),
        (Class::BackupExpired, !now.expired.is_subset(&before.expired)),
        (Class::Overdue, now.is_overdue && !before.is_overdue),
        (Class::Shrunk, now.shrunk_from.is_some() && before.shrunk_from.is_none()),
    ]
}

fn of_volume(before: &Named, named: &Named, view: &View) -> Vec<(Class, bool)> {
    let Some((before, now)) = before.content.volume().zip(named.content.volume()) else { return Vec::new() };
    let (has_left, result) = (before.node.is_some() && before.node != now.node, view.named(named.id).and_then(|it| it.content.volume()));
    let is_same = before.generation.is_some() && result.is_some_and(|result| result.generation == before.generation);
    let is_new_copy = |other: &Named| other.labels.get(REPLACED_LABEL) == Some(&named.name) && other.meta.version == view.index();
    let is_kept = || view.named_of(cluster_types::NamedKind::Volume, "").any(|other| is_new_copy(other));
    vec![
        (Class::Identified, now.generation.is_some() && now.generation != before.generation),
        (Class::Missing, now.is_missing && !before.is_missing),
        (Class::Moved, has_left && before.moving.as_ref().is_some_and(|moving| !moving.is_restore)),
        (Class::Returned, has_left && before.moving.is_none() && is_same),
        (Class::CopyKept, now.remains.len() < before.remains.len() && !has_left && is_kept()),
    ]
}
