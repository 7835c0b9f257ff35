//! Tracks which nodes have which images, inferred from tasks. Once a task has a container, its node
//! is assumed to have the image until the task is removed. The index is updated on every event, so
//! that the scheduler does not have to scan all tasks.
//!
//! This is a heuristic for breaking ties between nodes: a node may have removed the image since.

use cluster_types::{Event, NodeId, Object, Task, TaskState};
use imbl::OrdMap;

use crate::revisions::Revisions;

/// The first half of a digest, which is enough to distinguish images.
type ImageKey = u128;

/// For each image and node, the number of tasks whose progress shows that the node has the image.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ImageLocality(OrdMap<(ImageKey, NodeId), u32>);

impl ImageLocality {
    /// Returns the nodes that have an image, ordered by id. Returns none if the reference has no
    /// digest, because a tag may resolve to a different image on each node.
    pub(crate) fn nodes_with(&self, image: &str) -> impl Iterator<Item = NodeId> {
        let first = |key: ImageKey| (key, NodeId::from_bits(0))..=(key, NodeId::from_bits(u128::MAX));
        key_of(image).into_iter().flat_map(move |key| self.0.range(first(key))).map(|((_, node), _)| *node)
    }

    /// Updates the index for an event. The revisions that the event's tasks refer to must still
    /// exist.
    pub(crate) fn apply_event(&mut self, event: &Event, revisions: &Revisions) {
        let (before, after) = (event.before.as_ref().and_then(Object::task), event.after().and_then(Object::task));
        // The index changes only if `has_pulled_image` changes, because a task's revision never
        // changes and its node is set only once.
        if before.is_some_and(has_pulled_image) == after.is_some_and(has_pulled_image) {
            return;
        }
        before.into_iter().for_each(|task| self.release(task, revisions));
        after.into_iter().for_each(|task| self.add(task, revisions));
    }

    /// Adds a task from an event or a snapshot.
    pub(crate) fn add(&mut self, task: &Task, revisions: &Revisions) {
        if let Some(key) = image_on_node(task, revisions) {
            *self.0.entry(key).or_default() += 1;
        }
    }

    fn release(&mut self, task: &Task, revisions: &Revisions) {
        let Some(key) = image_on_node(task, revisions) else { return };
        match self.0.get_mut(&key) {
            Some(tasks) if *tasks > 1 => *tasks -= 1,
            Some(_) | None => drop(self.0.remove(&key)),
        }
    }
}

/// Returns a task's image and node, if the task shows that the node has the image.
fn image_on_node(task: &Task, revisions: &Revisions) -> Option<(ImageKey, NodeId)> {
    let node = task.node.filter(|_| has_pulled_image(task))?;
    let spec = revisions.get(task.service, task.spec_version)?;
    Some((key_of(&spec.task.container.image)?, node))
}

/// Returns whether a task has progressed far enough that its image must be on its node.
fn has_pulled_image(task: &Task) -> bool {
    task.life.ran.is_some() || (TaskState::Ready..=TaskState::Running).contains(&task.status.state)
}

fn key_of(image: &str) -> Option<ImageKey> {
    let (_, digits) = image.split_once("@sha256:")?;
    ImageKey::from_str_radix(digits.get(..32)?, 16).ok()
}
