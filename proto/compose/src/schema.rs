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
use crate::path::PathBase;
use crate::short_syntax::Expand;
use crate::value::ScalarType;

pub(crate) use project::PROJECT;
pub(crate) use service::SERVICE;

/// The schema of a value.
pub(crate) enum Schema {
    /// Any value, kept as written.
    Any,
    /// A scalar.
    Scalar(&'static ScalarType),
    /// One of a fixed set of strings.
    OneOf(&'static [&'static str]),
    /// A file or directory path.
    Path,
    /// A build context: a directory or a URL.
    Context,
    /// A list of arguments, or a string that the function splits into such a list. When files are
    /// merged, the later value replaces the earlier one.
    Command(fn(&str) -> Result<Vec<String>, String>),
    /// A string map, or a list of `NAME=value`. A name without a value gets its value from the
    /// environment.
    Variables,
    /// Like `Variables`, but a name without a value gets an empty string.
    Labels,
    /// A map of strings or numbers.
    Options,
    /// A map with user-defined keys.
    Map(&'static Schema),
    /// Like `Map`, but a list of names is also accepted. The function returns the value for each
    /// listed name.
    Names(&'static Schema, fn() -> Json),
    /// A list. When files are merged, the later list is appended to the earlier one.
    List(&'static Schema, Duplicates),
    /// A list, or a single item.
    OneOrMany(&'static Schema, Duplicates),
    /// A map, or its short syntax.
    Short(Expand, &'static Schema),
    /// Either a scalar or a collection.
    Either(&'static Schema, &'static Schema),
    /// A map with a fixed set of keys.
    Object(&'static ObjectSchema),
    /// A value that may be null.
    Nullable(&'static Schema),
    /// A map for which null means empty.
    NullAsEmpty(&'static Schema),
    /// A value with an alternative notation, which the function converts before it is read.
    Preprocess(fn(Node) -> Node, &'static Schema),
    /// A map that the function adjusts after it is read.
    Postprocess(&'static Schema, fn(&mut Map, &PathBase) -> Result<(), String>),
}

/// How duplicate items in a list are handled.
#[derive(Clone, Copy)]
pub(crate) enum Duplicates {
    /// Duplicates are allowed.
    Keep,
    /// The later item replaces the earlier one. The function returns an item's identity.
    Replace(fn(&Node) -> String),
    /// The items are merged like maps.
    Join(fn(&Node) -> String),
    /// A duplicate is an error.
    Reject,
}

/// The schema of a map with a fixed set of keys.
pub(crate) struct ObjectSchema {
    pub(crate) keys: &'static [(&'static str, Schema)],
    /// The required keys.
    pub(crate) needs: &'static [&'static str],
    /// The default values of absent keys.
    pub(crate) usual: &'static [(&'static str, &'static str)],
    pub(crate) merge: MergeStrategy,
}

/// How a later file's map is merged over an earlier one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MergeStrategy {
    /// The maps are merged key by key.
    Keys,
    /// The later map replaces the earlier one.
    Whole,
    /// The later map replaces the earlier one if they name different drivers.
    Driver,
}

impl ObjectSchema {
    const fn new(keys: &'static [(&'static str, Schema)]) -> Self {
        Self { keys, needs: &[], usual: &[], merge: MergeStrategy::Keys }
    }

    const fn required(self, needs: &'static [&'static str]) -> Self {
        Self { needs, ..self }
    }

    const fn defaults(self, usual: &'static [(&'static str, &'static str)]) -> Self {
        Self { usual, ..self }
    }

    const fn merge(self, merge: MergeStrategy) -> Self {
        Self { merge, ..self }
    }

    pub(crate) fn schema_for(&self, key: &str) -> Option<&'static Schema> {
        self.keys.iter().find(|(known, _)| *known == key).map(|(_, shape)| shape)
    }
}

/// Short names for common schemas, to keep the tables readable.
mod words {
    use super::{Duplicates, Schema, identity};
    use crate::value;

    pub(super) const TEXT: Schema = Schema::Scalar(&value::TEXT);
    pub(super) const TEXT_OR_NUMBER: Schema = Schema::Scalar(&value::TEXT_OR_NUMBER);
    pub(super) const BOOL: Schema = Schema::Scalar(&value::BOOL);
    pub(super) const INTEGER: Schema = Schema::Scalar(&value::INTEGER);
    pub(super) const PORT: Schema = Schema::Scalar(&value::PORT);
    pub(super) const NUMBER: Schema = Schema::Scalar(&value::NUMBER);
    pub(super) const SIZE: Schema = Schema::Scalar(&value::SIZE);
    pub(super) const LIMIT: Schema = Schema::Scalar(&value::LIMIT);
    pub(super) const SCALAR: Schema = Schema::Scalar(&value::SCALAR);
    pub(super) const DURATION: Schema = Schema::Scalar(&value::DURATION);
    pub(super) const MODE: Schema = Schema::Scalar(&value::MODE);
    pub(super) const COUNT: Schema = Schema::Scalar(&value::COUNT);

    /// A list of strings with duplicates removed.
    pub(super) const SET: Schema = Schema::List(&TEXT, Duplicates::Replace(identity::up_to_equals));
    /// Like `SET`, but a single string is also accepted.
    pub(super) const STRING_OR_SET: Schema = Schema::OneOrMany(&TEXT, Duplicates::Replace(identity::up_to_equals));
    pub(super) const LIST: Schema = Schema::List(&TEXT, Duplicates::Keep);
    /// A list in which a duplicate is an error, even across files.
    pub(super) const UNIQUE: Schema = Schema::List(&TEXT, Duplicates::Reject);
}
