//! The last pass over the merged tree: removes duplicate list entries, checks required keys and
//! adds default values.

use std::collections::BTreeMap;

use crate::diagnostic::Diagnostic;
use crate::merge::merge;
use crate::node::{Map, MergeEffect, Node, Value};
use crate::read::{Reader, join};
use crate::schema::{Duplicates, ObjectSchema, Schema};

impl Reader<'_> {
    /// Finalizes a merged value. Finalizing a value a second time has no effect.
    pub(crate) fn finalize(&mut self, node: &mut Node, shape: &'static Schema, path: &str) {
        match (&mut node.value, shape) {
            (_, Schema::Preprocess(_, inner) | Schema::Postprocess(inner, _) | Schema::Short(_, inner)) => self.finalize(node, inner, path),
            (Value::Null | Value::Invalid, Schema::Nullable(_) | Schema::Any) | (Value::Invalid, _) => {}
            (Value::Null, Schema::NullAsEmpty(inner)) => {
                node.value = Value::Map(Map::new());
                self.finalize(node, inner, path);
            }
            (_, Schema::Nullable(inner) | Schema::NullAsEmpty(inner)) => self.finalize(node, inner, path),
            (Value::Null, _) => {
                self.report.error(Diagnostic::new(format!("{path} has no value")).at(node.location()).with_path(path));
                node.value = Value::Invalid;
            }
            (Value::Map(_), Schema::Either(_, inner)) => self.finalize(node, inner, path),
            (Value::Map(_), Schema::Object(table)) => self.finalize_object(node, table, path),
            (Value::Map(map), Schema::Map(inner) | Schema::Names(inner, _)) => {
                map.retain(|_, node| node.effect != MergeEffect::Remove);
                map.iter_mut().for_each(|(name, node)| self.finalize(node, inner, &join(path, name)));
            }
            (Value::Map(map), _) => map.retain(|_, node| node.effect != MergeEffect::Remove),
            (Value::List(list), Schema::List(inner, repeat) | Schema::OneOrMany(inner, repeat)) => {
                let all = std::mem::take(list);
                *list = self.deduplicate(all, inner, *repeat, path);
                list.iter_mut().enumerate().for_each(|(index, node)| self.finalize(node, inner, &format!("{path}[{index}]")));
            }
            _ => {}
        }
    }

    fn finalize_object(&mut self, node: &mut Node, table: &'static ObjectSchema, path: &str) {
        let (place, origin) = (node.location(), node.child(Value::Null));
        let Value::Map(map) = &mut node.value else { return };
        map.retain(|_, node| node.effect != MergeEffect::Remove);
        for (key, value) in map.iter_mut() {
            self.finalize(value, table.schema_for(key).unwrap_or(&Schema::Any), &join(path, key));
        }
        for key in table.needs.iter().filter(|key| !map.contains_key(**key)) {
            self.report.error(Diagnostic::new(format!("{path} is missing the required key \"{key}\"")).at(place.clone()).with_path(path));
        }
        for (key, usual) in table.usual {
            if let Some(shape) = table.schema_for(key).filter(|_| !map.contains_key(*key)) {
                let usual = self.read(origin.child(Value::Text((*usual).to_owned())), shape, path);
                map.insert((*key).to_owned(), usual);
            }
        }
    }

    /// Handles duplicate list items according to `repeat`.
    fn deduplicate(&mut self, all: Vec<Node>, inner: &'static Schema, repeat: Duplicates, path: &str) -> Vec<Node> {
        let identity = match repeat {
            Duplicates::Keep => return all,
            Duplicates::Replace(identity) | Duplicates::Join(identity) => identity,
            Duplicates::Reject => |node: &Node| node.text().unwrap_or_default().to_owned(),
        };
        let (mut once, mut known): (Vec<Node>, _) = (Vec::new(), BTreeMap::new());
        for node in all {
            let name = identity(&node);
            let Some(earlier) = known.get(&name).and_then(|at: &usize| once.get_mut(*at)) else {
                known.insert(name, once.len());
                once.push(node);
                continue;
            };
            match repeat {
                Duplicates::Join(_) => *earlier = merge(earlier.clone(), node, inner),
                Duplicates::Reject => {
                    let line = earlier.place.line;
                    let problem = Diagnostic::new(format!("duplicate entry \"{name}\" in {path}")).at(node.location());
                    self.report.error(problem.help(format!("first defined on line {line}")).with_path(path));
                }
                _ => *earlier = node,
            }
        }
        once
    }
}
