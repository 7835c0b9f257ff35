//! Normalizes a file according to the schema: interpolates variables, expands short syntax and
//! converts each value to its canonical form.
//!
//! Invalid values are reported and dropped, so that one run finds all errors. Files are merged only
//! after this pass.

mod pairs;

use serde_json::Value as Json;

use crate::diagnostic::Diagnostic;
use crate::limits::Size;
use crate::model::StringMap;
use crate::node::{Map, MergeEffect, Node, Value};
use crate::path::PathBase;
use crate::report::Report;
use crate::schema::{ObjectSchema, Schema};
use crate::suggest;
use crate::value::{ScalarType, TEXT, scalar_to_string, text_or_number};

/// The internal key under which a map's `x-` entries are collected. Users cannot write this key in
/// a file, because the schema rejects it.
pub(crate) const EXTENSIONS: &str = "#extensions";

/// The approximate number of values that a short-syntax entry expands to. Expansions are counted
/// against the limit on the number of values.
const VALUES_PER_LONG_FORM: usize = 6;

/// Normalizes one file, resolving relative paths against `base`.
pub(crate) struct Reader<'a> {
    pub(crate) report: &'a mut Report,
    pub(crate) variables: &'a StringMap,
    pub(crate) base: PathBase,
}

impl Reader<'_> {
    /// Converts a value to the canonical form for its schema.
    pub(crate) fn read(&mut self, node: Node, shape: &'static Schema, path: &str) -> Node {
        let node = self.interpolate(node, path);
        if matches!(node.value, Value::Null | Value::Invalid) || node.effect == MergeEffect::Remove {
            return node;
        }
        match shape {
            Schema::Any => self.any(node, path),
            Schema::Scalar(kind) => self.scalar(node, kind, path),
            Schema::OneOf(words) => self.one_of(node, words, path),
            Schema::Path => self.path(node, path, false),
            Schema::Context => self.path(node, path, true),
            Schema::Command(split) => self.command(node, *split, path),
            Schema::Variables => self.pairs(node, &Value::Null, path),
            Schema::Labels => self.pairs(node, &Value::Text(String::new()), path),
            Schema::Options => self.options(node, path),
            Schema::Map(inner) => self.map(node, inner, path),
            Schema::Names(inner, listed) => self.names(node, inner, *listed, path),
            Schema::List(inner, _) => self.list(node, inner, path),
            Schema::OneOrMany(inner, _) if matches!(node.value, Value::List(_)) => self.list(node, inner, path),
            Schema::OneOrMany(inner, _) => {
                let alone = node.child(node.value.clone());
                self.list(node.with(Value::List(vec![alone])), inner, path)
            }
            Schema::Short(..) => {
                let nothing = node.with(Value::Invalid);
                self.items(node, shape, path).into_iter().next().unwrap_or(nothing)
            }
            Schema::Either(single, collection) => {
                let is_collection = matches!(node.value, Value::Map(_) | Value::List(_));
                self.read(node, if is_collection { collection } else { single }, path)
            }
            Schema::Object(table) => self.object(node, table, path),
            Schema::Nullable(inner) | Schema::NullAsEmpty(inner) => self.read(node, inner, path),
            Schema::Preprocess(change, inner) => self.read(change(node), inner, path),
            Schema::Postprocess(inner, change) => self.postprocess(node, inner, *change, path),
        }
    }

    /// Interpolates the variables in a string. This happens only once, so the values of variables
    /// are not interpolated again.
    fn interpolate(&mut self, node: Node, path: &str) -> Node {
        let Some(text) = node.text().filter(|text| text.contains('$') && node.written.is_none()) else { return node };
        let filled =
            self.report.interpolate(text, &node, &|name| self.variables.get(name).cloned(), path).map_or(Value::Invalid, Value::Text);
        Node { written: Some(text.into()), ..node.with(filled) }
    }

    /// Reports an invalid value and returns a marker in its place.
    fn reject(&mut self, node: &Node, what: String, help: impl Into<Option<String>>, path: &str) -> Node {
        let help = help.into().unwrap_or_default();
        let written = node.written.as_ref().map(|written| format!("written as {written}"));
        let help = [help, written.unwrap_or_default()].iter().filter(|text| !text.is_empty()).cloned().collect::<Vec<_>>().join("; ");
        self.report.error(Diagnostic::new(what).at(node.location()).help(Some(help).filter(|help| !help.is_empty())).with_path(path));
        node.with(Value::Invalid)
    }

    /// Reports a value of the wrong type. `noun` describes the expected type.
    fn reject_type(&mut self, node: &Node, noun: &str, example: &str, path: &str) -> Node {
        if node.value == Value::Invalid {
            return node.clone();
        }
        let quoted = if let Value::Text(text) = &node.value { Some(format!("\"{text}\"")) } else { scalar_to_string(&node.value) };
        let value = match &node.value {
            Value::Date(date) => format!("the unquoted date {date}"),
            Value::List(_) => "a list".to_owned(),
            Value::Map(_) => "a map".to_owned(),
            _ => quoted.unwrap_or_default(),
        };
        let of = if path.is_empty() { "Compose file" } else { path };
        self.reject(node, format!("{of}: expected {noun}, found {value}"), example.to_owned(), path)
    }

    fn any(&mut self, node: Node, path: &str) -> Node {
        match node.value {
            Value::List(_) => self.list(node, &Schema::Any, path),
            Value::Map(_) => self.map(node, &Schema::Any, path),
            _ => node,
        }
    }

    fn scalar(&mut self, node: Node, kind: &'static ScalarType, path: &str) -> Node {
        match (kind.read)(&node.value) {
            Some(value @ Value::Bool(flag)) if node.text().is_some_and(|text| !text.eq_ignore_ascii_case(&flag.to_string())) => {
                let warning = Diagnostic::new(format!("{} is interpreted as {flag} in {path}", node.text().unwrap_or_default()));
                self.report.warning(warning.at(node.location()).help(format!("write {flag} instead")).with_path(path));
                node.with(value)
            }
            Some(value) => node.with(value),
            None => self.reject_type(&node, kind.noun, kind.example, path),
        }
    }

    fn one_of(&mut self, node: Node, words: &'static [&'static str], path: &str) -> Node {
        let text = node.text().unwrap_or_default();
        if words.contains(&text) {
            return node;
        }
        let help = suggest::did_you_mean(text, words.iter().copied()).unwrap_or_else(|| format!("allowed values: {}", words.join(", ")));
        self.reject_type(&node, "one of the allowed values", &help, path)
    }

    fn path(&mut self, node: Node, path: &str, may_be_address: bool) -> Node {
        let Some(text) = node.text() else { return self.reject_type(&node, "a path", "such as ./data", path) };
        let address = text.contains("://") || ["service:", "github.com/", "git@"].iter().any(|prefix| text.starts_with(prefix));
        if self.report.is_too_large() {
            return node.with(Value::Invalid);
        }
        let absolute = if text.is_empty() || (may_be_address && address) { text.to_owned() } else { self.base.absolute(text) };
        let fits = self.report.charge(Size::text(absolute.len()), &node);
        node.with(if fits { Value::Text(absolute) } else { Value::Invalid })
    }

    fn command(&mut self, node: Node, split: fn(&str) -> Result<Vec<String>, String>, path: &str) -> Node {
        let Some(text) = node.text() else {
            return self.list(node, &Schema::Scalar(&TEXT), path);
        };
        match split(text) {
            Ok(words) if !self.report.charge(expansion(words.len(), path), &node) => node.with(Value::Invalid),
            Ok(words) => node.with(Value::List(words.into_iter().map(|word| node.child(Value::Text(word))).collect())),
            Err(reason) => self.reject(
                &node,
                format!("{path} is not a valid command: {reason}"),
                "write it as a list to avoid quoting".to_owned(),
                path,
            ),
        }
    }

    fn map(&mut self, node: Node, inner: &'static Schema, path: &str) -> Node {
        let Value::Map(map) = &node.value else { return self.reject_type(&node, "a map", "write each entry as \"name: value\"", path) };
        let mut read = |(name, value): (&String, &Node)| (name.clone(), self.read(value.clone(), inner, &join(path, name)));
        node.with(Value::Map(map.iter().map(&mut read).collect()))
    }

    /// Reads a map, or a list of names that each get a default value.
    fn names(&mut self, node: Node, inner: &'static Schema, listed: fn() -> Json, path: &str) -> Node {
        let Value::List(list) = &node.value else { return self.map(node, inner, path) };
        let mut names = Map::new();
        for (index, item) in list.iter().enumerate() {
            let inner = format!("{path}[{index}]");
            let item = self.interpolate(item.clone(), &inner);
            match item.text() {
                Some(name) => drop(names.insert(name.to_owned(), item.derive(listed()))),
                None => drop(self.reject_type(&item, "a name", "put the value in quotes", &inner)),
            }
        }
        node.with(Value::Map(names))
    }

    fn list(&mut self, node: Node, inner: &'static Schema, path: &str) -> Node {
        let Value::List(list) = &node.value else { return self.reject_type(&node, "a list", "start each item with \"- \"", path) };
        let mut items = |(index, item): (usize, &Node)| self.items(item.clone(), inner, &format!("{path}[{index}]"));
        let read = list.iter().enumerate().flat_map(&mut items).filter(|item| item.value != Value::Invalid);
        node.with(Value::List(read.collect()))
    }

    /// Reads a list item. An item in short syntax, such as a port range, may expand to several
    /// items.
    fn items(&mut self, item: Node, shape: &'static Schema, path: &str) -> Vec<Node> {
        let item = self.interpolate(item, path);
        let Schema::Short(expand, long) = shape else { return vec![self.read(item, shape, path)] };
        let Some(text) = text_or_number(&item.value) else { return vec![self.read(item, long, path)] };
        if self.report.is_too_large() {
            return Vec::new();
        }
        match expand(&text) {
            Ok(all) if !self.report.charge(long_form_size(&all, path), &item) => Vec::new(),
            Ok(all) => all.into_iter().map(|one| Node { effect: item.effect, ..self.read(item.derive(one), long, path) }).collect(),
            Err(reason) => vec![self.reject(&item, format!("{path}: {reason}"), None, path)],
        }
    }

    fn object(&mut self, node: Node, table: &'static ObjectSchema, path: &str) -> Node {
        let Value::Map(map) = &node.value else { return self.reject_type(&node, "a map", "write each entry as \"key: value\"", path) };
        let (mut known, mut extensions) = (Map::new(), Map::new());
        for (key, value) in map {
            let inner = join(path, key);
            match table.schema_for(key) {
                Some(shape) => drop(known.insert(key.clone(), self.read(value.clone(), shape, &inner))),
                None if key.starts_with("x-") => drop(extensions.insert(key.clone(), self.read(value.clone(), &Schema::Any, &inner))),
                None => self.reject_unknown_key(key, value, table, path),
            }
        }
        if !extensions.is_empty() {
            known.insert(EXTENSIONS.to_owned(), node.child(Value::Map(extensions)));
        }
        node.with(Value::Map(known))
    }

    fn reject_unknown_key(&mut self, key: &str, value: &Node, table: &'static ObjectSchema, path: &str) {
        let of = if path.is_empty() { "at the top level".to_owned() } else { format!("in {path}") };
        let similar = || suggest::did_you_mean(key, table.keys.iter().map(|(known, _)| *known));
        let help = crate::stack::Stack::suggest_extension(key).or_else(similar).or_else(|| {
            let known: Vec<&str> = table.keys.iter().map(|(known, _)| *known).collect();
            (known.len() <= 12).then(|| format!("allowed keys: {}", known.join(", ")))
        });
        let place = value.key.clone().unwrap_or_else(|| value.location());
        self.report.error(Diagnostic::new(format!("unknown key \"{key}\" {of}")).at(place).help(help).with_path(&join(path, key)));
    }

    fn postprocess(
        &mut self,
        node: Node,
        inner: &'static Schema,
        change: fn(&mut Map, &PathBase) -> Result<(), String>,
        path: &str,
    ) -> Node {
        let mut node = self.read(node, inner, path);
        // The change may copy the base directory into a path.
        if !self.report.charge(Size::text(self.base.directory.len()), &node) {
            return node.with(Value::Invalid);
        }
        let Value::Map(map) = &mut node.value else { return node };
        match change(map, &self.base) {
            Ok(()) => node,
            Err(reason) => self.reject(&node, format!("{path}: {reason}"), None, path),
        }
    }
}

/// Returns the size of `values` new values at `path`.
fn expansion(values: usize, path: &str) -> Size {
    Size { values, bytes: 0 }.under(path)
}

/// Returns the approximate size of the items that short syntax expands to.
fn long_form_size(items: &[Json], path: &str) -> Size {
    expansion(items.len() * VALUES_PER_LONG_FORM, path) + Size::text(items.iter().map(|item| item.to_string().len()).sum())
}

/// Appends a key to a path.
pub(crate) fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}
