//! Normalizes a file according to the schema: interpolates variables, expands short syntax and
//! converts each value to its canonical form.
//!
//! Invalid values are reported and dropped, so that one run finds all errors. Files are merged only
//! after this pass.

mod pairs;

use serde_json::Value as Json;

use crate::model::Names;
use crate::node::{Effect, Map, Node, Value};
use crate::path::Base;
use crate::problem::Problem;
use crate::report::Report;
use crate::shape::{Shape, Table};
use crate::suggest;
use crate::value::{Kind, TEXT, printed, word};

/// The key under which a map stores its `x-` entries. The schema does not accept it in a file.
pub(crate) const EXTENSIONS: &str = "#extensions";

/// The approximate number of values in the long form of a short-syntax entry.
const VALUES_OF_ONE: usize = 6;

/// Normalizes one file, resolving relative paths against `base`.
pub(crate) struct Reader<'a> {
    pub(crate) report: &'a mut Report,
    pub(crate) variables: &'a Names,
    pub(crate) base: Base,
}

impl Reader<'_> {
    /// Converts a value to the canonical form for its schema.
    pub(crate) fn read(&mut self, node: Node, shape: &'static Shape, path: &str) -> Node {
        let node = self.filled(node, path);
        if matches!(node.value, Value::Null | Value::Wrong) || node.effect == Effect::Remove {
            return node;
        }
        match shape {
            Shape::Any => self.any(node, path),
            Shape::Scalar(kind) => self.scalar(node, kind, path),
            Shape::OneOf(words) => self.one_of(node, words, path),
            Shape::Path => self.path(node, path, false),
            Shape::Context => self.path(node, path, true),
            Shape::Command(split) => self.command(node, *split, path),
            Shape::Variables => self.pairs(node, &Value::Null, path),
            Shape::Labels => self.pairs(node, &Value::Text(String::new()), path),
            Shape::Options => self.options(node, path),
            Shape::Map(inner) => self.map(node, inner, path),
            Shape::Names(inner, listed) => self.names(node, inner, *listed, path),
            Shape::List(inner, _) => self.list(node, inner, path),
            Shape::Several(inner, _) if matches!(node.value, Value::List(_)) => self.list(node, inner, path),
            Shape::Several(inner, _) => {
                let alone = node.child(node.value.clone());
                self.list(node.with(Value::List(vec![alone])), inner, path)
            }
            Shape::Short(..) => {
                let nothing = node.with(Value::Wrong);
                self.items(node, shape, path).into_iter().next().unwrap_or(nothing)
            }
            Shape::Either(single, collection) => {
                let is_collection = matches!(node.value, Value::Map(_) | Value::List(_));
                self.read(node, if is_collection { collection } else { single }, path)
            }
            Shape::Object(table) => self.object(node, table, path),
            Shape::Maybe(inner) | Shape::Plain(inner) => self.read(node, inner, path),
            Shape::Before(change, inner) => self.read(change(node), inner, path),
            Shape::After(inner, change) => self.after(node, inner, *change, path),
        }
    }

    /// Interpolates the variables in a string. This happens only once, so the values of variables
    /// are not interpolated again.
    fn filled(&mut self, node: Node, path: &str) -> Node {
        let Some(text) = node.text().filter(|text| text.contains('$') && node.written.is_none()) else { return node };
        let filled = self.report.fill(text, &node, &|name| self.variables.get(name).cloned(), path).map_or(Value::Wrong, Value::Text);
        Node { written: Some(text.into()), ..node.with(filled) }
    }

    /// Reports an invalid value and returns a marker in its place.
    fn wrong(&mut self, node: &Node, what: String, help: impl Into<Option<String>>, path: &str) -> Node {
        let help = help.into().unwrap_or_default();
        let written = node.written.as_ref().map(|written| format!("written as {written}"));
        let help = [help, written.unwrap_or_default()].iter().filter(|text| !text.is_empty()).cloned().collect::<Vec<_>>().join("; ");
        self.report.problem(Problem::new(what).at(node.at()).help(Some(help).filter(|help| !help.is_empty())).of(path));
        node.with(Value::Wrong)
    }

    /// Reports a value of the wrong type. `noun` describes the expected type.
    fn not(&mut self, node: &Node, noun: &str, example: &str, path: &str) -> Node {
        if node.value == Value::Wrong {
            return node.clone();
        }
        let quoted = if let Value::Text(text) = &node.value { Some(format!("\"{text}\"")) } else { printed(&node.value) };
        let value = match &node.value {
            Value::Date(date) => format!("the unquoted date {date}"),
            Value::List(_) => "a list".to_owned(),
            Value::Map(_) => "a map".to_owned(),
            _ => quoted.unwrap_or_default(),
        };
        let of = if path.is_empty() { "Compose file" } else { path };
        self.wrong(node, format!("{of}: expected {noun}, found {value}"), example.to_owned(), path)
    }

    fn any(&mut self, node: Node, path: &str) -> Node {
        match node.value {
            Value::List(_) => self.list(node, &Shape::Any, path),
            Value::Map(_) => self.map(node, &Shape::Any, path),
            _ => node,
        }
    }

    fn scalar(&mut self, node: Node, kind: &'static Kind, path: &str) -> Node {
        match (kind.read)(&node.value) {
            Some(value @ Value::Flag(flag)) if node.text().is_some_and(|text| !text.eq_ignore_ascii_case(&flag.to_string())) => {
                let warning = Problem::new(format!("{} is interpreted as {flag} in {path}", node.text().unwrap_or_default()));
                self.report.warning(warning.at(node.at()).help(format!("write {flag} instead")).of(path));
                node.with(value)
            }
            Some(value) => node.with(value),
            None => self.not(&node, kind.noun, kind.example, path),
        }
    }

    fn one_of(&mut self, node: Node, words: &'static [&'static str], path: &str) -> Node {
        let text = node.text().unwrap_or_default();
        if words.contains(&text) {
            return node;
        }
        let help = suggest::name(text, words.iter().copied()).unwrap_or_else(|| format!("allowed values: {}", words.join(", ")));
        self.not(&node, "one of the allowed values", &help, path)
    }

    fn path(&mut self, node: Node, path: &str, may_be_address: bool) -> Node {
        let Some(text) = node.text() else { return self.not(&node, "a path", "such as ./data", path) };
        let address = text.contains("://") || ["service:", "github.com/", "git@"].iter().any(|prefix| text.starts_with(prefix));
        let absolute = if text.is_empty() || (may_be_address && address) { text.to_owned() } else { self.base.absolute(text) };
        node.with(Value::Text(absolute))
    }

    fn command(&mut self, node: Node, split: fn(&str) -> Result<Vec<String>, String>, path: &str) -> Node {
        let Some(text) = node.text() else {
            return self.list(node, &Shape::Scalar(&TEXT), path);
        };
        match split(text) {
            Ok(words) => node.with(Value::List(words.into_iter().map(|word| node.child(Value::Text(word))).collect())),
            Err(reason) => self.wrong(
                &node,
                format!("{path} is not a valid command: {reason}"),
                "write it as a list to avoid quoting".to_owned(),
                path,
            ),
        }
    }

    fn map(&mut self, node: Node, inner: &'static Shape, path: &str) -> Node {
        let Value::Map(map) = &node.value else { return self.not(&node, "a map", "write each entry as \"name: value\"", path) };
        let mut read = |(name, value): (&String, &Node)| (name.clone(), self.read(value.clone(), inner, &join(path, name)));
        node.with(Value::Map(map.iter().map(&mut read).collect()))
    }

    /// Reads a map, or a list of names that each get a default value.
    fn names(&mut self, node: Node, inner: &'static Shape, listed: fn() -> Json, path: &str) -> Node {
        let Value::List(list) = &node.value else { return self.map(node, inner, path) };
        let mut names = Map::new();
        for (index, item) in list.iter().enumerate() {
            let inner = format!("{path}[{index}]");
            let item = self.filled(item.clone(), &inner);
            match item.text() {
                Some(name) => drop(names.insert(name.to_owned(), item.derive(listed()))),
                None => drop(self.not(&item, "a name", "put the value in quotes", &inner)),
            }
        }
        node.with(Value::Map(names))
    }

    fn list(&mut self, node: Node, inner: &'static Shape, path: &str) -> Node {
        let Value::List(list) = &node.value else { return self.not(&node, "a list", "start each item with \"- \"", path) };
        let mut items = |(index, item): (usize, &Node)| self.items(item.clone(), inner, &format!("{path}[{index}]"));
        let read = list.iter().enumerate().flat_map(&mut items).filter(|item| item.value != Value::Wrong);
        node.with(Value::List(read.collect()))
    }

    /// Reads a list item. An item in short syntax may expand to several.
    fn items(&mut self, item: Node, shape: &'static Shape, path: &str) -> Vec<Node> {
        let item = self.filled(item, path);
        let Shape::Short(expand, long) = shape else { return vec![self.read(item, shape, path)] };
        let Some(text) = word(&item.value) else { return vec![self.read(item, long, path)] };
        if !self.report.spend(0, &item) {
            return Vec::new();
        }
        match expand(&text) {
            Ok(all) if !self.report.spend(all.len() * VALUES_OF_ONE, &item) => Vec::new(),
            Ok(all) => all.into_iter().map(|one| Node { effect: item.effect, ..self.read(item.derive(one), long, path) }).collect(),
            Err(reason) => vec![self.wrong(&item, format!("{path}: {reason}"), None, path)],
        }
    }

    fn object(&mut self, node: Node, table: &'static Table, path: &str) -> Node {
        let Value::Map(map) = &node.value else { return self.not(&node, "a map", "write each entry as \"key: value\"", path) };
        let (mut known, mut extensions) = (Map::new(), Map::new());
        for (key, value) in map {
            let inner = join(path, key);
            match table.shape(key) {
                Some(shape) => drop(known.insert(key.clone(), self.read(value.clone(), shape, &inner))),
                None if key.starts_with("x-") => drop(extensions.insert(key.clone(), self.read(value.clone(), &Shape::Any, &inner))),
                None => self.unknown(key, value, table, path),
            }
        }
        if !extensions.is_empty() {
            known.insert(EXTENSIONS.to_owned(), node.child(Value::Map(extensions)));
        }
        node.with(Value::Map(known))
    }

    fn unknown(&mut self, key: &str, value: &Node, table: &'static Table, path: &str) {
        let of = if path.is_empty() { "at the top level".to_owned() } else { format!("in {path}") };
        let help = suggest::name(key, table.keys.iter().map(|(known, _)| *known)).or_else(|| {
            let known: Vec<&str> = table.keys.iter().map(|(known, _)| *known).collect();
            (known.len() <= 12).then(|| format!("allowed keys: {}", known.join(", ")))
        });
        let place = value.key.clone().unwrap_or_else(|| value.at());
        self.report.problem(Problem::new(format!("unknown key \"{key}\" {of}")).at(place).help(help).of(&join(path, key)));
    }

    fn after(&mut self, node: Node, inner: &'static Shape, change: fn(&mut Map, &Base) -> Result<(), String>, path: &str) -> Node {
        let mut node = self.read(node, inner, path);
        let Value::Map(map) = &mut node.value else { return node };
        match change(map, &self.base) {
            Ok(()) => node,
            Err(reason) => self.wrong(&node, format!("{path}: {reason}"), None, path),
        }
    }
}

/// Appends a key to a path.
pub(crate) fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}
