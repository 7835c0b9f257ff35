//! The untyped YAML tree with source locations, used by all passes before the typed model is built.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Number, Value as Json};

use crate::diagnostic::Location;
use crate::limits::Size;

/// The entries of a map.
pub(crate) type Map = BTreeMap<String, Node>;

/// One value in a file.
#[derive(Debug, Clone)]
pub(crate) struct Node {
    /// The value.
    pub(crate) value: Value,
    /// The location of the value.
    pub(crate) place: Location,
    /// The location of the key, if the value is a map entry.
    pub(crate) key: Option<Location>,
    /// How the value is merged over that of an earlier file.
    pub(crate) effect: MergeEffect,
    /// The original text, if interpolation or number parsing changed it.
    pub(crate) written: Option<Arc<str>>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Int(i128),
    Float(f64),
    /// An unquoted date, which YAML parses as a timestamp.
    Date(String),
    Text(String),
    List(Vec<Node>),
    Map(Map),
    /// An invalid value. It has already been reported, so later passes ignore it.
    Invalid,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MergeEffect {
    Merge,
    /// `!override`: replaces the earlier value.
    Replace,
    /// `!reset`: removes the earlier value.
    Remove,
}

impl Node {
    pub(crate) fn new(value: Value, place: Location) -> Self {
        Self { value, place, key: None, effect: MergeEffect::Merge, written: None }
    }

    /// Returns a node with another value and the same location and merge effect.
    pub(crate) fn with(&self, value: Value) -> Self {
        Self { value, place: self.place.clone(), key: self.key.clone(), effect: self.effect, written: self.written.clone() }
    }

    /// Returns a node derived from this one, with the same location and the default merge effect.
    pub(crate) fn child(&self, value: Value) -> Self {
        Self { effect: MergeEffect::Merge, ..self.with(value) }
    }

    /// Returns the location to show in a diagnostic: the key for null values and collections,
    /// otherwise the value.
    pub(crate) fn location(&self) -> Location {
        match (&self.value, &self.key) {
            (Value::Null | Value::List(_) | Value::Map(_), Some(key)) => key.clone(),
            _ => self.place.clone(),
        }
    }

    /// Converts `json` to a tree of nodes that all have this node's location.
    pub(crate) fn derive(&self, json: Json) -> Self {
        let value = match json {
            Json::Null => Value::Null,
            Json::Bool(flag) => Value::Bool(flag),
            Json::Number(number) => {
                number.as_i64().map_or(Value::Float(number.as_f64().unwrap_or_default()), |number| Value::Int(number.into()))
            }
            Json::String(text) => Value::Text(text),
            Json::Array(list) => Value::List(list.into_iter().map(|item| self.derive(item)).collect()),
            Json::Object(map) => Value::Map(map.into_iter().map(|(key, value)| (key, self.derive(value))).collect()),
        };
        Self { key: None, ..self.child(value) }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Node> {
        self.map().and_then(|map| map.get(key)).filter(|node| node.value != Value::Null)
    }

    pub(crate) fn map(&self) -> Option<&Map> {
        if let Value::Map(map) = &self.value { Some(map) } else { None }
    }

    pub(crate) fn map_mut(&mut self) -> Option<&mut Map> {
        if let Value::Map(map) = &mut self.value { Some(map) } else { None }
    }

    /// Returns the map under `key`.
    pub(crate) fn entry(&mut self, key: &str) -> Option<&mut Map> {
        self.map_mut()?.get_mut(key)?.map_mut()
    }

    pub(crate) fn list(&self) -> &[Node] {
        if let Value::List(list) = &self.value { list } else { &[] }
    }

    pub(crate) fn text(&self) -> Option<&str> {
        if let Value::Text(text) = &self.value { Some(text) } else { None }
    }

    /// Returns the size of this subtree.
    pub(crate) fn size(&self) -> Size {
        match &self.value {
            Value::List(list) => Size::value(0) + list.iter().map(Node::size).sum::<Size>(),
            Value::Map(map) => Size::value(0) + map.iter().map(|(key, node)| node.size().under(key)).sum::<Size>(),
            Value::Date(text) | Value::Text(text) => Size::value(text.len()),
            _ => Size::value(0),
        }
    }

    pub(crate) fn to_json(&self) -> Json {
        match &self.value {
            Value::Null | Value::Invalid => Json::Null,
            Value::Bool(flag) => Json::Bool(*flag),
            Value::Int(number) => i64::try_from(*number).map_or_else(|_| u64::try_from(*number).map_or(Json::Null, Json::from), Json::from),
            Value::Float(number) => Number::from_f64(*number).map_or(Json::Null, Json::Number),
            Value::Date(text) | Value::Text(text) => Json::String(text.clone()),
            Value::List(list) => Json::Array(list.iter().filter(|node| node.value != Value::Invalid).map(Node::to_json).collect()),
            Value::Map(map) => {
                let right = map.iter().filter(|(_, node)| node.value != Value::Invalid);
                Json::Object(right.map(|(key, node)| (key.clone(), node.to_json())).collect())
            }
        }
    }
}

// Source locations do not affect equality.
impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value && self.effect == other.effect
    }
}
