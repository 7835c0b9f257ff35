//! A part of a file with its place. All passes before the typed model work on these.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Number, Value as Json};

use crate::problem::Place;

/// The entries of a map.
pub(crate) type Map = BTreeMap<String, Node>;

/// One value of a file.
#[derive(Debug, Clone)]
pub(crate) struct Node {
    /// What it is.
    pub(crate) value: Value,
    /// Where it is written.
    pub(crate) place: Place,
    /// Where its key is written, when it is the entry of a map.
    pub(crate) key: Option<Place>,
    /// What it does to the same value of an earlier file.
    pub(crate) effect: Effect,
    /// Its text before the variables in it got their values.
    pub(crate) written: Option<Arc<str>>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Null,
    Flag(bool),
    Int(i128),
    Float(f64),
    /// A date without quotes, which YAML takes for a point in time.
    Date(String),
    Text(String),
    List(Vec<Node>),
    Map(Map),
    /// Something that may not be here. That has been said, so nobody needs to complain again.
    Wrong,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Merge,
    /// `!override`: takes the place of the earlier value.
    Replace,
    /// `!reset`: the earlier value goes.
    Remove,
}

impl Node {
    pub(crate) fn new(value: Value, place: Place) -> Self {
        Self { value, place, key: None, effect: Effect::Merge, written: None }
    }

    /// Another value that stands where this one does.
    pub(crate) fn with(&self, value: Value) -> Self {
        Self { value, place: self.place.clone(), key: self.key.clone(), effect: self.effect, written: self.written.clone() }
    }

    /// A value that follows from this one.
    pub(crate) fn child(&self, value: Value) -> Self {
        Self { effect: Effect::Merge, ..self.with(value) }
    }

    /// The place to show: what has many lines, or none, is found by its key.
    pub(crate) fn at(&self) -> Place {
        match (&self.value, &self.key) {
            (Value::Null | Value::List(_) | Value::Map(_), Some(key)) => key.clone(),
            _ => self.place.clone(),
        }
    }

    /// A value that follows from this one, with all that is in it.
    pub(crate) fn derive(&self, json: Json) -> Self {
        let value = match json {
            Json::Null => Value::Null,
            Json::Bool(flag) => Value::Flag(flag),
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

    /// The map below a key.
    pub(crate) fn entry(&mut self, key: &str) -> Option<&mut Map> {
        self.map_mut()?.get_mut(key)?.map_mut()
    }

    pub(crate) fn list(&self) -> &[Node] {
        if let Value::List(list) = &self.value { list } else { &[] }
    }

    pub(crate) fn text(&self) -> Option<&str> {
        if let Value::Text(text) = &self.value { Some(text) } else { None }
    }

    /// How many values it has in all.
    pub(crate) fn size(&self) -> usize {
        1 + match &self.value {
            Value::List(list) => list.iter().map(Node::size).sum(),
            Value::Map(map) => map.values().map(Node::size).sum(),
            _ => 0,
        }
    }

    pub(crate) fn to_json(&self) -> Json {
        match &self.value {
            Value::Null | Value::Wrong => Json::Null,
            Value::Flag(flag) => Json::Bool(*flag),
            Value::Int(number) => i64::try_from(*number).map_or_else(|_| u64::try_from(*number).map_or(Json::Null, Json::from), Json::from),
            Value::Float(number) => Number::from_f64(*number).map_or(Json::Null, Json::Number),
            Value::Date(text) | Value::Text(text) => Json::String(text.clone()),
            Value::List(list) => Json::Array(list.iter().filter(|node| node.value != Value::Wrong).map(Node::to_json).collect()),
            Value::Map(map) => {
                let right = map.iter().filter(|(_, node)| node.value != Value::Wrong);
                Json::Object(right.map(|(key, node)| (key.clone(), node.to_json())).collect())
            }
        }
    }
}

// Where a value is written makes no other value of it.
impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value && self.effect == other.effect
    }
}
