//! The generic table that stores one kind of object: rows by id, a secondary index, and version
//! tracking.
//!
//! Rows are shared and never mutated in place, so a reference to an old row stays valid. A rejected
//! operation leaves the table unchanged.

use std::sync::Arc;

use cluster_types::{Event, EventKind, Object, Rejection, Timestamp, Version};
use imbl::OrdMap;

use crate::index::{ByName, Index, Unique};
use crate::record::Record;

/// The log index and the proposer's timestamp of the entry being applied.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stamp {
    pub(crate) index: Version,
    pub(crate) at: Timestamp,
}

impl Stamp {
    fn event(self, kind: EventKind, object: Object, before: Option<Object>) -> Event {
        Event { index: self.index, kind, object, before }
    }
}

/// The objects of one kind.
#[derive(Debug, Clone)]
pub(crate) struct Table<R: Record> {
    rows: OrdMap<R::Id, Arc<R>>,
    index: R::Index,
}

impl<R: Record> Default for Table<R> {
    fn default() -> Self {
        Self { rows: OrdMap::new(), index: R::Index::default() }
    }
}

impl<R: Record> Table<R> {
    pub(crate) fn get(&self, id: R::Id) -> Option<&Arc<R>> {
        self.rows.get(&id)
    }

    /// Returns all rows, ordered by id.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &Arc<R>> {
        self.rows.values()
    }

    /// Returns the rows whose ids are in a range, in order.
    pub(crate) fn range(&self, ids: std::ops::RangeInclusive<R::Id>) -> impl Iterator<Item = &Arc<R>> {
        self.rows.range(ids).map(|(_, row)| row)
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn index(&self) -> &R::Index {
        &self.index
    }

    /// Inserts or replaces a row without changing its metadata. Other modules use this only to load
    /// a snapshot.
    pub(crate) fn restore(&mut self, row: Arc<R>) -> Option<Arc<R>> {
        let before = self.rows.insert(row.id(), Arc::clone(&row));
        if before.as_ref().is_none_or(|before| R::Index::keys_differ(before, &row)) {
            before.iter().for_each(|before| self.index.remove(before));
            self.index.insert(&row);
        } else {
            self.index.replace(&row);
        }
        before
    }

    /// Inserts a new row. Fails if the id is already in use.
    pub(crate) fn create(&mut self, stamp: Stamp, mut row: R) -> Result<Event, Rejection> {
        if self.rows.contains_key(&row.id()) {
            return Err(Rejection::Exists(R::key(row.id())));
        }
        *row.meta_mut() = cluster_types::Meta { version: stamp.index, created: stamp.at, updated: stamp.at };
        let row = Arc::new(row);
        self.restore(Arc::clone(&row));
        Ok(stamp.event(EventKind::Created, R::object(row), None))
    }

    /// Returns a row, and checks its version if `expect` is set.
    pub(crate) fn at_version(&self, id: R::Id, expect: Option<Version>) -> Result<&Arc<R>, Rejection> {
        let row = self.get(id).ok_or(Rejection::Missing(R::key(id)))?;
        let found = row.meta().version;
        match expect {
            Some(expected) if expected != found => Err(Rejection::Conflict { key: R::key(id), expected, found }),
            Some(_) | None => Ok(row),
        }
    }

    /// Runs `edit` on a copy of the row and replaces the row with the result. If nothing changed,
    /// there is no event and the version stays the same.
    pub(crate) fn change(
        &mut self,
        stamp: Stamp,
        id: R::Id,
        edit: impl FnOnce(&mut R) -> Result<(), String>,
    ) -> Result<Option<Event>, Rejection> {
        let before = self.at_version(id, None)?;
        let mut row = R::clone(before);
        edit(&mut row).map_err(|reason| Rejection::Refused { key: R::key(id), reason })?;
        if row == **before {
            return Ok(None);
        }
        let meta = row.meta_mut();
        (meta.version, meta.updated) = (stamp.index, stamp.at);
        let row = Arc::new(row);
        let before = self.restore(Arc::clone(&row));
        Ok(Some(stamp.event(EventKind::Updated, R::object(row), before.map(R::object))))
    }

    /// Removes a row.
    pub(crate) fn remove(&mut self, stamp: Stamp, id: R::Id, expect: Option<Version>) -> Result<Event, Rejection> {
        let row = Arc::clone(self.at_version(id, expect)?);
        self.rows.remove(&id);
        self.index.remove(&row);
        Ok(stamp.event(EventKind::Removed, R::object(Arc::clone(&row)), Some(R::object(row))))
    }

    /// Rebuilds the index from the rows, for comparison with the incrementally maintained index.
    pub(crate) fn rebuilt_index(&self) -> R::Index {
        let mut index = R::Index::default();
        self.rows.values().for_each(|row| index.insert(row));
        index
    }
}

impl<R: Unique + Record<Index = ByName<R>>> Table<R> {
    /// Checks that the name of a new row is not in use.
    pub(crate) fn check_name(&self, new: &R, name: &str) -> Result<(), Rejection> {
        match self.index.get(&new.unique()) {
            Some(holder) if holder != new.id() => Err(Rejection::NameTaken { name: name.to_owned(), holder: R::key(holder) }),
            Some(_) | None => Ok(()),
        }
    }
}
