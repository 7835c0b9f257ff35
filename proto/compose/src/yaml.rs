//! Parses a YAML file into nodes with source locations, resolving anchors, merge keys and tags.
//!
//! Aliases are expanded by copying, so a small file can produce a large tree. The size and depth
//! limits therefore apply to the expanded tree.

mod scalar;

use std::collections::BTreeMap;
use std::sync::Arc;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span, StrInput, Tag};

use crate::diagnostic::{Diagnostic, Location, SourceFile};
use crate::node::{Map, MergeEffect, Node, Value};
use crate::report::Report;

pub(crate) use scalar::{is_text, number};

/// The maximum number of values in one document, counted as Compose counts them.
const MAX_DOCUMENT_VALUES: usize = 100_000;
/// The maximum nesting depth of maps and lists.
const MAX_DEPTH: usize = 100;

/// Parses the documents of a file, continuing after recoverable errors. Returns `None` after a
/// syntax error or an exceeded limit.
pub(crate) fn documents(source: &Arc<SourceFile>, report: &mut Report) -> Option<Vec<Node>> {
    let mut reader = Reader { events: Parser::new_from_str(&source.text), source, anchors: BTreeMap::new(), values: 0, report };
    match reader.stream() {
        Ok(documents) => Some(documents),
        Err(problem) => {
            report.error(*problem);
            None
        }
    }
}

/// A node and its depth.
type Tree = (Node, usize);

struct Reader<'a> {
    events: Parser<'a, StrInput<'a>>,
    source: &'a Arc<SourceFile>,
    anchors: BTreeMap<usize, Tree>,
    values: usize,
    report: &'a mut Report,
}

impl<'a> Reader<'a> {
    fn stream(&mut self) -> Result<Vec<Node>, Box<Diagnostic>> {
        let mut documents = Vec::new();
        loop {
            match self.next()?.0 {
                Event::StreamEnd => return Ok(documents),
                Event::DocumentStart(_) => {
                    (self.values, self.anchors) = (0, BTreeMap::new());
                    let (event, span) = self.next()?;
                    documents.push(self.node(event, span, 0)?.0);
                }
                _ => {}
            }
        }
    }

    fn next(&mut self) -> Result<(Event<'a>, Span), Box<Diagnostic>> {
        let event = self.events.next_event().unwrap_or_else(|| Ok((Event::StreamEnd, Span::default())));
        event
            .map_err(|fault: ScanError| Box::new(Diagnostic::new(format!("invalid YAML: {}", fault.info())).at(self.mark(*fault.marker()))))
    }

    fn node(&mut self, event: Event<'a>, span: Span, level: usize) -> Result<Tree, Box<Diagnostic>> {
        let place = self.place(span);
        self.values += 1;
        if self.values > MAX_DOCUMENT_VALUES || level > MAX_DEPTH {
            return Err(Box::new(
                Diagnostic::new(format!("the document is too large (limit: {MAX_DOCUMENT_VALUES} values, {MAX_DEPTH} levels)")).at(place),
            ));
        }
        let mut written = None;
        let (value, depth, anchor, tag) = match event {
            Event::Alias(anchor) => return self.alias(anchor, place, level),
            Event::Scalar(text, style, anchor, tag) => {
                let value = scalar::value(&text, style, tag.as_deref());
                written = scalar::changed(&value, &text).then(|| text.as_ref().into());
                (value, 1, anchor, tag)
            }
            Event::SequenceStart(anchor, tag) => {
                let (list, depth) = self.list(level)?;
                (Value::List(list), depth + 1, anchor, tag)
            }
            Event::MappingStart(anchor, tag) => {
                let (map, depth) = self.map(level)?;
                (Value::Map(map), depth + 1, anchor, tag)
            }
            _ => return Err(Box::new(Diagnostic::new("a value is missing").at(place))),
        };
        let effect = effect(tag.as_deref());
        // The value after a `!reset` tag is ignored.
        let value = if effect == MergeEffect::Remove { Value::Null } else { value };
        let node = Node { effect, written, ..Node::new(value, place) };
        if anchor > 0 {
            self.anchors.insert(anchor, (node.clone(), depth));
        }
        Ok((node, depth))
    }

    fn alias(&mut self, anchor: usize, place: Location, level: usize) -> Result<Tree, Box<Diagnostic>> {
        let Some((node, depth)) = self.anchors.get(&anchor).cloned() else {
            return Err(Box::new(Diagnostic::new("this alias refers to an anchor that is not completely defined before it").at(place)));
        };
        self.values += node.size();
        if self.values > MAX_DOCUMENT_VALUES || level + depth > MAX_DEPTH {
            let what = format!("this alias expands to too much data (limit: {MAX_DOCUMENT_VALUES} values, {MAX_DEPTH} levels)");
            return Err(Box::new(Diagnostic::new(what).at(place)));
        }
        Ok((node, depth))
    }

    fn list(&mut self, level: usize) -> Result<(Vec<Node>, usize), Box<Diagnostic>> {
        let (mut list, mut deepest) = (Vec::new(), 0);
        loop {
            let (event, span) = self.next()?;
            if event == Event::SequenceEnd {
                return Ok((list, deepest));
            }
            let (node, depth) = self.node(event, span, level + 1)?;
            deepest = deepest.max(depth);
            list.extend(Some(node).filter(|node| node.effect != MergeEffect::Remove));
        }
    }

    fn map(&mut self, level: usize) -> Result<(Map, usize), Box<Diagnostic>> {
        let (mut map, mut merged, mut deepest) = (Map::new(), None, 0);
        loop {
            let (event, span) = self.next()?;
            if event == Event::MappingEnd {
                break;
            }
            let merges = matches!(&event, Event::Scalar(text, ScalarStyle::Plain, ..) if text == "<<");
            let name = if let Event::Scalar(text, ..) = &event { text.to_string() } else { String::new() };
            let key = self.node(event, span, level + 1)?.0;
            let (event, span) = self.next()?;
            let (mut value, depth) = self.node(event, span, level + 1)?;
            value.key = Some(key.place.clone());
            deepest = deepest.max(depth);
            let earlier = if merges { merged.replace(value) } else { map.insert(self.name(&key, name), value) };
            if let Some(earlier) = earlier {
                self.report.error(duplicate_key(&key.place, &earlier));
            }
        }
        merged.into_iter().for_each(|merged| self.merge(&mut map, merged));
        Ok((map, deepest))
    }

    /// Returns the text of a key. Reports a key that YAML parses as a number or a boolean.
    fn name(&mut self, key: &Node, written: String) -> String {
        if let Some(text) = key.text() {
            return text.to_owned();
        }
        let what = if written.is_empty() { "a key must be a string".to_owned() } else { format!("the key {written} is not a string") };
        let help = Some(format!("put it in quotes: \"{written}\"")).filter(|_| !written.is_empty());
        self.report.error(Diagnostic::new(what).at(key.place.clone()).help(help));
        written
    }

    /// Applies a `<<` merge key, adding the entries that the map does not have. In a list of maps,
    /// earlier ones take precedence.
    fn merge(&mut self, map: &mut Map, merged: Node) {
        let place = merged.location();
        match merged.value {
            Value::Map(mut other) => {
                other.append(map);
                *map = other;
            }
            Value::List(maps) if maps.iter().all(|node| node.map().is_some()) => maps.into_iter().for_each(|node| self.merge(map, node)),
            _ => {
                self.report.error(Diagnostic::new("only maps can be merged").at(place).help("use <<: *name or <<: [*one, *two]".to_owned()))
            }
        }
    }

    fn place(&self, span: Span) -> Location {
        let one_line = span.start.line() == span.end.line();
        Location { width: if one_line { count(span.end.col() - span.start.col()).max(1) } else { 0 }, ..self.mark(span.start) }
    }

    fn mark(&self, mark: Marker) -> Location {
        Location { source: self.source.clone(), line: count(mark.line()), column: count(mark.col() + 1), width: 1 }
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn effect(tag: Option<&Tag>) -> MergeEffect {
    match tag.filter(|tag| tag.handle == "!").map(|tag| tag.suffix.as_str()) {
        Some("reset") => MergeEffect::Remove,
        Some("override") => MergeEffect::Replace,
        _ => MergeEffect::Merge,
    }
}

fn duplicate_key(key: &Location, earlier: &Node) -> Diagnostic {
    let line = earlier.key.as_ref().map_or(0, |key| key.line);
    Diagnostic::new("duplicate key").at(key.clone()).help(format!("first defined on line {line}"))
}
