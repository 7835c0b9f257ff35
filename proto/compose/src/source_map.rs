//! Maps each part of a project to its source location.

use std::collections::BTreeMap;

use crate::diagnostic::Location;
use crate::node::{Node, Value};
use crate::read::{EXTENSIONS, join};

/// Source locations by path, such as `services.web.ports[0]`.
#[derive(Debug, Clone, Default)]
pub(crate) struct SourceMap(BTreeMap<String, Location>);

impl SourceMap {
    pub(crate) fn of(model: &Node) -> Self {
        let mut places = Self::default();
        places.add(model, String::new());
        places
    }

    fn add(&mut self, node: &Node, path: String) {
        match &node.value {
            // The path of an `x-` key is the one that the user wrote, without the internal key.
            Value::Map(map) => {
                map.iter().for_each(|(key, node)| self.add(node, if key == EXTENSIONS { path.clone() } else { join(&path, key) }));
            }
            Value::List(list) => list.iter().enumerate().for_each(|(index, node)| self.add(node, format!("{path}[{index}]"))),
            _ => {}
        }
        self.0.insert(path, node.location());
    }

    /// Returns the location of `path`, or of its nearest ancestor that has one.
    pub(crate) fn get(&self, path: &str) -> Option<&Location> {
        let mut path = path;
        loop {
            match self.0.get(path) {
                Some(place) => return Some(place),
                None => path = path.get(..path.rfind(['.', '['])?)?,
            }
        }
    }

    pub(crate) fn contains(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }

    /// Gives the implied value `to` the location of `from`.
    pub(crate) fn copy(&mut self, from: &str, to: &str) {
        if let Some(place) = self.get(from).cloned() {
            self.0.insert(to.to_owned(), place);
        }
    }
}
