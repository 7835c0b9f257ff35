//! What a Compose file may say: one table for each kind of map, from key to the shape of its value.
//!
//! These tables are the only place that knows keys. Reading, merging, checking and the suggestions for unknown keys all follow them.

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

/// The form of a value.
pub(crate) enum Shape {
    /// Anything, as it is written.
    Any,
    /// One value.
    Scalar(&'static Kind),
    /// One of some words.
    OneOf(&'static [&'static str]),
    /// A file or folder.
    Path,
    /// A folder, or the address of one.
    Context,
    /// A list of words, or one text that a function makes the list of. A later file replaces it.
    Command(fn(&str) -> Result<Vec<String>, String>),
    /// A map from name to text, or a list of `NAME=text`. A name without text takes it from the environment.
    Variables,
    /// The same, where a name without text has an empty one.
    Labels,
    /// A map from name to text or number.
    Options,
    /// A map with names that users choose.
    Map(&'static Shape),
    /// The same, or a list of names, each with what the function gives.
    Names(&'static Shape, fn() -> Json),
    /// A list. A later file appends to it.
    List(&'static Shape, Repeat),
    /// A list, or one value without the list around it.
    Several(&'static Shape, Repeat),
    /// A map, or its short form.
    Short(Expand, &'static Shape),
    /// Either a single value or a collection.
    Either(&'static Shape, &'static Shape),
    /// A map with keys that we know.
    Object(&'static Table),
    /// A value that may also be there without saying anything.
    Maybe(&'static Shape),
    /// A map that is empty when it says nothing.
    Plain(&'static Shape),
    /// Another notation, which a function writes as the shape.
    Before(fn(Node) -> Node, &'static Shape),
    /// A map that is put right once it is read.
    After(&'static Shape, fn(&mut Map, &Base) -> Result<(), String>),
}

/// What to do with two values of a list that mean the same thing.
#[derive(Clone, Copy)]
pub(crate) enum Repeat {
    /// They may both be there.
    Keep,
    /// The later one takes the place of the earlier one. The function names the thing.
    Drop(fn(&Node) -> String),
    /// They are joined, as maps are.
    Join(fn(&Node) -> String),
    /// It is an error.
    Refuse,
}

/// The keys of a map.
pub(crate) struct Table {
    pub(crate) keys: &'static [(&'static str, Shape)],
    /// Keys that must be there.
    pub(crate) needs: &'static [&'static str],
    /// What a key that is not there stands for.
    pub(crate) usual: &'static [(&'static str, &'static str)],
    pub(crate) merge: Merge,
}

/// What a later file's map does to an earlier one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Merge {
    /// They are joined key by key.
    Keys,
    /// The later one counts alone.
    Whole,
    /// The later one counts alone when both name a driver, and not the same.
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

/// The names of the shapes, for tables to be read at a glance.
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

    /// A list in which a text counts once.
    pub(super) const SET: Shape = Shape::List(&TEXT, Repeat::Drop(identity::word));
    /// The same, where one text needs no list.
    pub(super) const SETS: Shape = Shape::Several(&TEXT, Repeat::Drop(identity::word));
    pub(super) const LIST: Shape = Shape::List(&TEXT, Repeat::Keep);
    /// A list in which no text may be twice, not even from two files.
    pub(super) const UNIQUE: Shape = Shape::List(&TEXT, Repeat::Refuse);
}
