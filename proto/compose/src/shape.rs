//! The schema of a Compose file: one table per kind of map, from each key to the schema of its
//! value.
//!
//! Normalization, merging, validation and the suggestions for unknown keys are all driven by these
//! tables.

mod build;
mod deploy;
mod identity;
mod mount;
mod project;
mod service;

use serde_json::Value as Json;

use crate::node::{Map, Node};
use crate::path::Base;
use crate::short::Expand;
use crate::value::Kind;

pub(crate) use project::PROJECT;
pub(crate) use service::SERVICE;

/// The schema of a value.
pub(crate) enum Shape {
    /// Any value, kept as written.
    Any,
    /// A scalar.
    Scalar(&'static Kind),
    /// One of a fixed set of strings.
    OneOf(&'static [&'static str]),
    /// A file or directory path.
    Path,
    /// A build context: a directory or a URL.
    Context,
    /// A list of arguments, or a string that the function splits into one. A later file replaces
    /// it.
    Command(fn(&str) -> Result<Vec<String>, String>),
    /// A string map, or a list of `NAME=value`. A name without a value takes it from the
    /// environment.
    Variables,
    /// Like `Variables`, but a name without a value gets an empty string.
    Labels,
    /// A map of strings or numbers.
    Options,
    /// A map with user-defined keys.
    Map(&'static Shape),
    /// Like `Map`, or a list of names that each get the value that the function returns.
    Names(&'static Shape, fn() -> Json),
    /// A list. A later file appends to it.
    List(&'static Shape, Repeat),
    /// A list, or a single item.
    Several(&'static Shape, Repeat),
    /// A map, or its short syntax.
    Short(Expand, &'static Shape),
    /// Either a scalar or a collection.
    Either(&'static Shape, &'static Shape),
    /// A map with a fixed set of keys.
    Object(&'static Table),
    /// A value that may be null.
    Maybe(&'static Shape),
    /// A map for which null means empty.
    Plain(&'static Shape),
    /// A value with an alternative notation, which the function converts before it is read.
    Before(fn(Node) -> Node, &'static Shape),
    /// A map that the function adjusts after it is read.
    After(&'static Shape, fn(&mut Map, &Base) -> Result<(), String>),
}

/// How duplicate items in a list are handled.
#[derive(Clone, Copy)]
pub(crate) enum Repeat {
    /// Duplicates are allowed.
    Keep,
    /// The later item replaces the earlier one. The function returns an item's identity.
    Drop(fn(&Node) -> String),
    /// The items are merged like maps.
    Join(fn(&Node) -> String),
    /// A duplicate is an error.
    Refuse,
}

/// The schema of a map with a fixed set of keys.
pub(crate) struct Table {
    pub(crate) keys: &'static [(&'static str, Shape)],
    /// The required keys.
    pub(crate) needs: &'static [&'static str],
    /// The default values of absent keys.
    pub(crate) usual: &'static [(&'static str, &'static str)],
    pub(crate) merge: Merge,
}

/// How a later file's map is merged over an earlier one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Merge {
    /// The maps are merged key by key.
    Keys,
    /// The later map replaces the earlier one.
    Whole,
    /// The later map replaces the earlier one if they name different drivers.
    Driver,
}

impl Table {
    const fn new(keys: &'static [(&'static str, Shape)]) -> Self {
        Self { keys, needs: &[], usual: &[], merge: Merge::Keys }
    }

    const fn needs(self, needs: &'static [&'static str]) -> Self {
        Self { needs, ..self }
    }

    const fn usual(self, usual: &'static [(&'static str, &'static str)]) -> Self {
        Self { usual, ..self }
    }

    const fn merge(self, merge: Merge) -> Self {
        Self { merge, ..self }
    }

    pub(crate) fn shape(&self, key: &str) -> Option<&'static Shape> {
        self.keys.iter().find(|(known, _)| *known == key).map(|(_, shape)| shape)
    }
}

/// Short names for common schemas, to keep the tables readable.
mod words {
    use super::{Repeat, Shape, identity};
    use crate::value;

    pub(super) const TEXT: Shape = Shape::Scalar(&value::TEXT);
    pub(super) const WORD: Shape = Shape::Scalar(&value::WORD);
    pub(super) const FLAG: Shape = Shape::Scalar(&value::FLAG);
    pub(super) const WHOLE: Shape = Shape::Scalar(&value::WHOLE);
    pub(super) const PORT: Shape = Shape::Scalar(&value::PORT);
    pub(super) const NUMBER: Shape = Shape::Scalar(&value::NUMBER);
    pub(super) const SIZE: Shape = Shape::Scalar(&value::SIZE);
    pub(super) const LIMIT: Shape = Shape::Scalar(&value::LIMIT);
    pub(super) const SINGLE: Shape = Shape::Scalar(&value::SINGLE);
    pub(super) const PERIOD: Shape = Shape::Scalar(&value::PERIOD);
    pub(super) const MODE: Shape = Shape::Scalar(&value::MODE);
    pub(super) const COUNT: Shape = Shape::Scalar(&value::COUNT);

    /// A list of strings with duplicates removed.
    pub(super) const SET: Shape = Shape::List(&TEXT, Repeat::Drop(identity::word));
    /// Like `SET`, but a single string is also accepted.
    pub(super) const SETS: Shape = Shape::Several(&TEXT, Repeat::Drop(identity::word));
    pub(super) const LIST: Shape = Shape::List(&TEXT, Repeat::Keep);
    /// A list in which a duplicate is an error, even across files.
    pub(super) const UNIQUE: Shape = Shape::List(&TEXT, Repeat::Refuse);
}
