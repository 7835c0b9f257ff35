//! The last pass over the merged tree: removes duplicate list entries, checks required keys and
//! adds default values.

use std::collections::BTreeMap;

use crate::merge::merge;
use crate::node::{Effect, Map, Node, Value};
use crate::problem::Problem;
use crate::read::{Reader, join};
use crate::shape::{Repeat, Shape, Table};

impl Reader<'_> {
    /// Finalizes a merged value. A value that is already final is not changed.
    pub(crate) fn settle(&mut self, node: &mut Node, shape: &'static Shape, path: &str) {
        match (&mut node.value, shape) {
            (_, Shape::Before(_, inner) | Shape::After(inner, _) | Shape::Short(_, inner)) => self.settle(node, inner, path),
            (Value::Null | Value::Wrong, Shape::Maybe(_) | Shape::Any) | (Value::Wrong, _) => {}
            (Value::Null, Shape::Plain(inner)) => {
                node.value = Value::Map(Map::new());
                self.settle(node, inner, path);
            }
            (_, Shape::Maybe(inner) | Shape::Plain(inner)) => self.settle(node, inner, path),
            (Value::Null, _) => {
                self.report.problem(Problem::new(format!("{path} has no value")).at(node.at()).of(path));
                node.value = Value::Wrong;
            }
            (Value::Map(_), Shape::Either(_, inner)) => self.settle(node, inner, path),
            (Value::Map(_), Shape::Object(table)) => self.settle_object(node, table, path),
            (Value::Map(map), Shape::Map(inner) | Shape::Names(inner, _)) => {
                map.retain(|_, node| node.effect != Effect::Remove);
                map.iter_mut().for_each(|(name, node)| self.settle(node, inner, &join(path, name)));
            }
            (Value::Map(map), _) => map.retain(|_, node| node.effect != Effect::Remove),
            (Value::List(list), Shape::List(inner, repeat) | Shape::Several(inner, repeat)) => {
                let all = std::mem::take(list);
                *list = self.once(all, inner, *repeat, path);
                list.iter_mut().enumerate().for_each(|(index, node)| self.settle(node, inner, &format!("{path}[{index}]")));
            }
            _ => {}
        }
    }

    fn settle_object(&mut self, node: &mut Node, table: &'static Table, path: &str) {
        let (place, origin) = (node.at(), node.child(Value::Null));
        let Value::Map(map) = &mut node.value else { return };
        map.retain(|_, node| node.effect != Effect::Remove);
        for (key, value) in map.iter_mut() {
            self.settle(value, table.shape(key).unwrap_or(&Shape::Any), &join(path, key));
        }
        for key in table.needs.iter().filter(|key| !map.contains_key(**key)) {
            self.report.problem(Problem::new(format!("{path} is missing the required key \"{key}\"")).at(place.clone()).of(path));
        }
        for (key, usual) in table.usual {
            if let Some(shape) = table.shape(key).filter(|_| !map.contains_key(*key)) {
                let usual = self.read(origin.child(Value::Text((*usual).to_owned())), shape, path);
                map.insert((*key).to_owned(), usual);
            }
        }
    }

    /// Handles duplicate list items according to `repeat`.
    fn once(&mut self, all: Vec<Node>, inner: &'static Shape, repeat: Repeat, path: &str) -> Vec<Node> {
        let identity = match repeat {
            Repeat::Keep => return all,
            Repeat::Drop(identity) | Repeat::Join(identity) => identity,
            Repeat::Refuse => |node: &Node| node.text().unwrap_or_default().to_owned(),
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
                Repeat::Join(_) => *earlier = merge(earlier.clone(), node, inner),
                Repeat::Refuse => {
                    let line = earlier.place.line;
                    let problem = Problem::new(format!("duplicate entry \"{name}\" in {path}")).at(node.at());
                    self.report.problem(problem.help(format!("first defined on line {line}")).of(path));
                }
                _ => *earlier = node,
            }
        }
        once
    }
}
