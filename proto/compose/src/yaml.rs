//! Parses a YAML file into nodes with source locations, resolving aliases, merge keys and tags.

mod cursor;
mod scalar;
mod syntax;
mod text;

use std::sync::Arc;

use crate::diagnostic::{Diagnostic, Location, SourceFile};
use crate::node::{Map, MergeEffect, Node, Value};
use crate::report::Report;
use cursor::Mark;
use syntax::{Content, Entry, Tree};

pub(crate) use scalar::{is_text, number};

/// Parses the documents of a file, continuing after recoverable errors. Returns `None` after a
/// syntax error or an exceeded limit.
pub(crate) fn documents(source: &Arc<SourceFile>, report: &mut Report) -> Option<Vec<Node>> {
    let mut builder = NodeBuilder { source, report };
    match syntax::parse(&source.text) {
        Ok(trees) => Some(trees.iter().map(|tree| builder.node(tree)).collect()),
        Err(error) => {
            let place = builder.place(error.at, 1);
            builder.report.error(Diagnostic::new(error.message).at(place).help(error.help.map(ToOwned::to_owned)));
            None
        }
    }
}

/// Converts trees to nodes. An alias becomes a copy of the anchored value.
struct NodeBuilder<'a> {
    source: &'a Arc<SourceFile>,
    report: &'a mut Report,
}

impl NodeBuilder<'_> {
    fn node(&mut self, tree: &Tree<'_>) -> Node {
        let effect = match tree.tag {
            Some("!reset") => MergeEffect::Remove,
            Some("!override") => MergeEffect::Replace,
            _ => MergeEffect::Merge,
        };
        let value = match &*tree.content {
            // The value after a `!reset` tag is ignored.
            _ if effect == MergeEffect::Remove => Value::Null,
            Content::Plain(text) => scalar::value(text, true, tree.tag),
            Content::Text(text) => scalar::value(text, false, tree.tag),
            Content::List(items) => {
                Value::List(items.iter().map(|item| self.node(item)).filter(|node| node.effect != MergeEffect::Remove).collect())
            }
            Content::Map(entries) => Value::Map(self.map(entries)),
        };
        let written = tree.text().filter(|text| scalar::changed(&value, text)).map(Arc::from);
        Node { effect, written, ..Node::new(value, self.place(tree.start, tree.width)) }
    }

    fn map(&mut self, entries: &[Entry<'_>]) -> Map {
        let (mut map, mut merged) = (Map::new(), None);
        for (key, value) in entries {
            let place = self.place(key.start, key.width);
            let value = Node { key: Some(place.clone()), ..self.node(value) };
            let merges = matches!(&*key.content, Content::Plain(text) if text == "<<");
            let earlier = if merges { merged.replace(value) } else { map.insert(self.name(key), value) };
            if let Some(earlier) = earlier {
                self.report.error(duplicate_key(place, &earlier));
            }
        }
        merged.into_iter().for_each(|merged| self.merge(&mut map, merged));
        map
    }

    /// Returns the text of a key. Reports a key that YAML parses as a number or a boolean.
    fn name(&mut self, tree: &Tree<'_>) -> String {
        let key = self.node(tree);
        if let Value::Text(text) = key.value {
            return text;
        }
        let written = tree.text().unwrap_or_default();
        let what = if written.is_empty() { "a key must be a string".to_owned() } else { format!("the key {written} is not a string") };
        let help = (!written.is_empty()).then(|| format!("put it in quotes: \"{written}\""));
        self.report.error(Diagnostic::new(what).at(key.place).help(help));
        written.to_owned()
    }

    /// Applies a `<<` merge key, adding the entries that the map does not have. In a list of maps,
    /// earlier ones take precedence.
    fn merge(&mut self, map: &mut Map, merged: Node) {
        let place = merged.location();
        match merged.value {
            Value::Map(other) => {
                for (key, value) in other {
                    map.entry(key).or_insert(value);
                }
            }
            Value::List(maps) if maps.iter().all(|node| node.map().is_some()) => maps.into_iter().for_each(|node| self.merge(map, node)),
            _ => {
                self.report.error(Diagnostic::new("only maps can be merged").at(place).help("use <<: *name or <<: [*one, *two]".to_owned()))
            }
        }
    }

    fn place(&self, mark: Mark, width: u32) -> Location {
        Location { source: self.source.clone(), line: mark.line, column: mark.column, width }
    }
}

fn duplicate_key(key: Location, earlier: &Node) -> Diagnostic {
    let line = earlier.key.as_ref().map_or(0, |key| key.line);
    Diagnostic::new("duplicate key").at(key).help(format!("first defined on line {line}"))
}
