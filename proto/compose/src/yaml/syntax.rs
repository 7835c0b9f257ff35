//! Parses the structure of YAML text into trees. The syntax is that of Compose's YAML library, which
//! accepts more than the YAML specification does. See docs/decisions/0036.
//!
//! An alias shares the tree of its anchor. Each tree records its size with aliases expanded, so a
//! file that exceeds the limits is rejected before anything is copied.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::cursor::{Cursor, Mark, Parsed, SyntaxError, is_blank, is_flow_indicator, is_space};
use super::text::{self, Context};
use crate::limits::{MAX_DEPTH, MAX_FILE_SIZE, Size};

/// A value as it is written.
#[derive(Clone)]
pub(super) struct Tree<'a> {
    pub(super) content: Rc<Content<'a>>,
    pub(super) tag: Option<&'a str>,
    pub(super) start: Mark,
    /// The number of characters to underline in a diagnostic. 0 means the rest of the line.
    pub(super) width: u32,
    size: Size,
    depth: usize,
}

pub(super) enum Content<'a> {
    /// An unquoted scalar, whose type follows from its form.
    Plain(String),
    /// A quoted, literal or folded scalar.
    Text(String),
    List(Vec<Tree<'a>>),
    Map(Vec<Entry<'a>>),
}

/// A key and its value.
pub(super) type Entry<'a> = (Tree<'a>, Tree<'a>);

impl Tree<'_> {
    /// Returns the text of a scalar.
    pub(super) fn text(&self) -> Option<&str> {
        match &*self.content {
            Content::Plain(text) | Content::Text(text) => Some(text),
            Content::List(_) | Content::Map(_) => None,
        }
    }
}

/// The anchor and the tag that precede a value.
#[derive(Clone, Copy, Default)]
struct Properties<'a> {
    anchor: Option<&'a str>,
    tag: Option<&'a str>,
}

impl Properties<'_> {
    fn is_empty(self) -> bool {
        self.anchor.is_none() && self.tag.is_none()
    }

    fn and(self, other: Self, at: Mark) -> Parsed<Self> {
        if self.anchor.and(other.anchor).or(self.tag.and(other.tag)).is_some() {
            return Err(at.error("a value can have only one anchor and one tag", None));
        }
        Ok(Self { anchor: self.anchor.or(other.anchor), tag: self.tag.or(other.tag) })
    }
}

/// What precedes a value outside brackets and braces.
#[derive(Clone, Copy, PartialEq, Eq)]
enum After {
    /// `key:`, or the start of a document.
    Key,
    /// The `-` of a list item.
    Dash,
    /// The `?` or `:` of an explicit key.
    ExplicitKey,
}

/// Parses all documents of a file. An anchor remains defined in later documents.
pub(super) fn parse(text: &str) -> Parsed<Vec<Tree<'_>>> {
    let mut parser = Parser { cursor: Cursor::new(text), anchors: BTreeMap::new(), size: Size::default(), level: 0 };
    let mut documents = Vec::new();
    while parser.start_document()? {
        documents.push(parser.block_value(-1, After::Key)?);
        if parser.next_entry(-1)? {
            return Err(parser.cursor.mark.error("unexpected text after the end of the document", INDENTATION_HELP));
        }
    }
    Ok(documents)
}

const INDENTATION_HELP: &str = "check the indentation of this line and the one before it";
const QUOTE_HELP: &str = "put the value in quotes";

struct Parser<'a> {
    cursor: Cursor<'a>,
    anchors: BTreeMap<&'a str, Tree<'a>>,
    /// The size of the file so far, with aliases expanded.
    size: Size,
    /// The number of collections around the cursor.
    level: usize,
}

impl<'a> Parser<'a> {
    /// Skips markers and directives up to the content of a document. Returns false at the end.
    fn start_document(&mut self) -> Parsed<bool> {
        let mut directive: Option<Mark> = None;
        loop {
            self.cursor.skip_space();
            if self.cursor.at_directive() {
                directive = Some(self.cursor.mark);
                self.cursor.take_line();
            } else if self.cursor.at_marker("---") {
                self.cursor.take_while(|character| character == '-');
                return Ok(true);
            } else if let Some(directive) = directive {
                return Err(directive.error("a directive must be followed by ---", None));
            } else if self.cursor.at_marker("...") {
                self.cursor.take_while(|character| character == '.');
            } else {
                return Ok(self.cursor.peek().is_some());
            }
        }
    }

    /// Skips to the next text outside brackets and braces. Returns false at the end of the document.
    fn next_in_block(&mut self) -> Parsed<bool> {
        self.cursor.skip_space();
        let at = self.cursor.mark;
        if self.cursor.at_document_boundary() || self.cursor.at_directive() {
            return Ok(false);
        }
        if at.starts_line && at.spaces < at.indent {
            return Err(at.error("this line is indented with a tab", "indent it with spaces"));
        }
        Ok(true)
    }

    /// Skips to the line after a value. Returns whether that line is indented by at least `indent`.
    fn next_entry(&mut self, indent: isize) -> Parsed<bool> {
        if !self.next_in_block()? {
            return Ok(false);
        }
        let at = self.cursor.mark;
        if !at.starts_line {
            return Err(at.error("unexpected text after a value", "put the whole value in quotes"));
        }
        if indent >= 0 && at.indent > indent {
            return Err(at.error("this line is not aligned with the earlier keys or items", INDENTATION_HELP));
        }
        Ok(at.indent >= indent)
    }

    /// Parses a value, which may be empty, in a collection with the indentation `parent`.
    fn block_value(&mut self, parent: isize, after: After) -> Parsed<Tree<'a>> {
        // Properties on their own line belong to the collection below, not to its first key.
        let (before, mut outer) = (self.cursor.mark, Properties::default());
        while self.next_in_block()? && self.continues_value(parent, after) {
            let at = self.cursor.mark;
            let may_nest = at.starts_line || after != After::Key;
            if self.cursor.at_indicator('-') || self.cursor.at_indicator('?') {
                if !may_nest {
                    return Err(
                        at.error("a list or map cannot start on the line of its key", "start a new line, or put the value in quotes")
                    );
                }
                let tree = if self.cursor.at_indicator('-') { self.block_list(at)? } else { self.block_map(at, None)? };
                return Ok(self.apply(outer, tree));
            }
            let inner = self.properties(Context::Block(parent))?;
            if self.cursor.at_line_end() {
                outer = outer.and(inner, at)?;
                continue;
            }
            let tree = self.content(inner, Context::Block(parent))?;
            if !self.at_colon() {
                return Ok(self.apply(outer.and(inner, at)?, tree));
            }
            if !may_nest || self.cursor.mark.line != at.line {
                let help = if self.cursor.mark.line == at.line { QUOTE_HELP } else { INDENTATION_HELP };
                return Err(self.cursor.mark.error("unexpected colon in a value", help));
            }
            let key = self.apply(inner, tree);
            let map = self.block_map(at, Some(key))?;
            return Ok(self.apply(outer, map));
        }
        let empty = self.empty(before)?;
        Ok(self.apply(outer, empty))
    }

    /// Returns whether the text at the cursor belongs to a value in a collection with the indentation
    /// `parent`. A list and the header of a block scalar may be in the column of their key.
    fn continues_value(&self, parent: isize, after: After) -> bool {
        let at = self.cursor.mark;
        let may_align = matches!(self.cursor.peek(), Some('|' | '>')) || (after != After::Dash && self.cursor.at_indicator('-'));
        !at.starts_line || at.indent > parent || (at.indent == parent && may_align)
    }

    /// Skips blanks, and returns whether the colon of a key follows on the same line.
    fn at_colon(&mut self) -> bool {
        self.cursor.take_while(is_blank);
        !self.cursor.mark.starts_line && self.cursor.at_indicator(':')
    }

    fn block_list(&mut self, start: Mark) -> Parsed<Tree<'a>> {
        self.enter(start)?;
        let mut items = Vec::new();
        loop {
            self.cursor.advance();
            items.push(self.block_value(start.indent, After::Dash)?);
            if !self.next_entry(start.indent)? || !self.cursor.at_indicator('-') {
                return self.leave(Content::List(items), start);
            }
        }
    }

    /// Parses a map. If `first_key` is given, the cursor is at the colon after it.
    fn block_map(&mut self, start: Mark, mut first_key: Option<Tree<'a>>) -> Parsed<Tree<'a>> {
        self.enter(start)?;
        let mut entries = Vec::new();
        loop {
            if first_key.is_none() && self.cursor.at_indicator('?') {
                entries.push(self.explicit_entry(start.indent)?);
            } else {
                let key = first_key.take().map_or_else(|| self.block_key(start.indent), Ok)?;
                self.cursor.advance();
                entries.push((key, self.block_value(start.indent, After::Key)?));
            }
            if !self.next_entry(start.indent)? {
                return self.leave(Content::Map(entries), start);
            }
        }
    }

    /// Parses a key, and leaves the cursor at the colon after it.
    fn block_key(&mut self, indent: isize) -> Parsed<Tree<'a>> {
        let at = self.cursor.mark;
        if self.cursor.at_indicator('-') {
            return Err(at.error("expected a key, found a list item", INDENTATION_HELP));
        }
        let properties = self.properties(Context::Block(indent))?;
        let key = self.content(properties, Context::Block(indent))?;
        if !self.at_colon() || self.cursor.mark.line != at.line {
            return Err(at.error("expected a key", "write \"key: value\", with a space after the colon"));
        }
        Ok(self.apply(properties, key))
    }

    /// Parses `? key` and the optional `: value` on a later line.
    fn explicit_entry(&mut self, indent: isize) -> Parsed<Entry<'a>> {
        self.cursor.advance();
        let key = self.block_value(indent, After::ExplicitKey)?;
        let has_value = self.next_entry(indent)? && self.cursor.at_indicator(':') && self.cursor.eat(':');
        let value = if has_value { self.block_value(indent, After::ExplicitKey)? } else { self.empty(key.start)? };
        Ok((key, value))
    }

    /// Parses an anchor and a tag, in either order. In a block collection, it stays on the line.
    fn properties(&mut self, context: Context) -> Parsed<Properties<'a>> {
        let (mut properties, in_block) = (Properties::default(), matches!(context, Context::Block(_)));
        loop {
            let at = self.cursor.mark;
            let ends_at_comma = !in_block && !self.cursor.rest().starts_with("!<");
            let is_in_tag = |character: char| !(is_space(character) || (ends_at_comma && is_flow_indicator(character)));
            let found = match self.cursor.peek() {
                Some('&') => Properties { anchor: Some(self.anchor_name()?), tag: None },
                Some('!') => Properties { anchor: None, tag: Some(self.cursor.take_while(is_in_tag)) },
                _ => return Ok(properties),
            };
            properties = properties.and(found, at)?;
            if in_block {
                self.cursor.take_while(is_blank);
            } else {
                self.cursor.skip_space();
            }
        }
    }

    /// Parses `&name` or `*name`.
    fn anchor_name(&mut self) -> Parsed<&'a str> {
        let at = self.cursor.mark;
        self.cursor.advance();
        let name = self.cursor.take_while(|character| !is_space(character) && !is_flow_indicator(character) && character != ':');
        if name.is_empty() { Err(at.error("an anchor or alias needs a name", QUOTE_HELP)) } else { Ok(name) }
    }

    /// Parses the scalar, alias or flow collection that follows `properties`.
    fn content(&mut self, properties: Properties<'a>, context: Context) -> Parsed<Tree<'a>> {
        let start = self.cursor.mark;
        let content = match (self.cursor.peek(), context) {
            (Some('*'), _) if properties.is_empty() => return self.alias(),
            (Some('*'), _) => return Err(start.error("an alias cannot have an anchor or a tag", None)),
            (Some('['), _) => return self.flow_list(),
            (Some('{'), _) => return self.flow_map(),
            (Some(quote @ ('"' | '\'')), _) => Content::Text(text::quoted(&mut self.cursor, quote)?),
            (Some('|' | '>'), Context::Block(parent)) => Content::Text(text::block(&mut self.cursor, parent)?),
            _ if text::starts_plain(&self.cursor, context) => Content::Plain(text::plain(&mut self.cursor, context)),
            (Some(':'), _) | (Some(',' | ']' | '}'), Context::Flow | Context::FlowKey) if !properties.is_empty() => {
                return self.empty(start);
            }
            (Some(',' | ']' | '}'), Context::Flow | Context::FlowKey) | (None, _) => return Err(start.error("a value is missing", None)),
            (Some(first), _) => return Err(start.error(&format!("a value cannot start with {first:?}"), QUOTE_HELP)),
        };
        let end = self.cursor.mark;
        self.tree(content, start, if end.line == start.line { end.column - start.column } else { 0 })
    }

    fn alias(&mut self) -> Parsed<Tree<'a>> {
        let at = self.cursor.mark;
        let name = self.anchor_name()?;
        let Some(tree) = self.anchors.get(name).cloned() else {
            let message = "this alias refers to an anchor that is not completely defined before it".to_owned();
            return Err(SyntaxError { message, help: Some("if the * is part of a value, put the value in quotes"), at });
        };
        self.size = self.size + tree.size;
        let too_deep = (self.level + tree.depth > MAX_DEPTH).then(|| format!("{MAX_DEPTH} levels"));
        match self.size.excess(MAX_FILE_SIZE).or(too_deep) {
            Some(limit) => Err(SyntaxError { message: format!("this alias expands the file to more than {limit}"), help: None, at }),
            None => Ok(tree),
        }
    }

    fn flow_list(&mut self) -> Parsed<Tree<'a>> {
        let (start, mut items) = (self.cursor.mark, Vec::new());
        self.enter(start)?;
        self.cursor.advance();
        while self.next_in_flow(start, ']', items.is_empty())? {
            let at = self.cursor.mark;
            items.push(match self.flow_entry(start, Context::Flow)? {
                (key, Some(value)) => self.tree(Content::Map(vec![(key, value)]), at, 1)?,
                (item, None) => item,
            });
        }
        self.leave(Content::List(items), start)
    }

    fn flow_map(&mut self) -> Parsed<Tree<'a>> {
        let (start, mut entries) = (self.cursor.mark, Vec::new());
        self.enter(start)?;
        self.cursor.advance();
        while self.next_in_flow(start, '}', entries.is_empty())? {
            let (key, value) = self.flow_entry(start, Context::FlowKey)?;
            let value = value.map_or_else(|| self.empty(key.start), Ok)?;
            entries.push((key, value));
        }
        self.leave(Content::Map(entries), start)
    }

    /// Skips to the next entry of a flow collection. Returns false after its closing bracket.
    fn next_in_flow(&mut self, start: Mark, close: char, is_first: bool) -> Parsed<bool> {
        self.skip_flow_space(start)?;
        if !is_first && self.cursor.peek() != Some(close) && !self.cursor.eat(',') {
            return Err(self
                .cursor
                .mark
                .error(&format!("expected , or {close} in the collection that starts on line {}", start.line), None));
        }
        self.skip_flow_space(start)?;
        Ok(!self.cursor.eat(close))
    }

    /// Skips whitespace in the flow collection at `start`. Indentation has no meaning there.
    fn skip_flow_space(&mut self, start: Mark) -> Parsed<()> {
        self.cursor.skip_space();
        if self.cursor.at_document_boundary() { Err(start.error("this bracket is not closed", None)) } else { Ok(()) }
    }

    /// Parses an item of the flow collection at `start`, and its value if the item is a key.
    fn flow_entry(&mut self, start: Mark, context: Context) -> Parsed<(Tree<'a>, Option<Tree<'a>>)> {
        let is_explicit = self.cursor.at_indicator('?') && self.cursor.eat('?');
        self.skip_flow_space(start)?;
        let key = self.flow_value(context)?;
        self.skip_flow_space(start)?;
        if !self.cursor.eat(':') && !is_explicit {
            return Ok((key, None));
        }
        self.skip_flow_space(start)?;
        let is_empty = matches!(self.cursor.peek(), Some(',' | ']' | '}'));
        let value = if is_empty { self.empty(key.start)? } else { self.flow_value(Context::Flow)? };
        Ok((key, Some(value)))
    }

    fn flow_value(&mut self, context: Context) -> Parsed<Tree<'a>> {
        let properties = self.properties(context)?;
        let tree = self.content(properties, context)?;
        Ok(self.apply(properties, tree))
    }

    /// Gives a value its tag, and defines its anchor.
    fn apply(&mut self, properties: Properties<'a>, mut tree: Tree<'a>) -> Tree<'a> {
        tree.tag = properties.tag.or(tree.tag);
        self.anchors.extend(properties.anchor.map(|name| (name, tree.clone())));
        tree
    }

    fn enter(&mut self, at: Mark) -> Parsed<()> {
        self.level += 1;
        if self.level > MAX_DEPTH {
            return Err(SyntaxError { message: format!("the file has more than {MAX_DEPTH} levels of nesting"), help: None, at });
        }
        Ok(())
    }

    fn leave(&mut self, collection: Content<'a>, start: Mark) -> Parsed<Tree<'a>> {
        self.level -= 1;
        self.tree(collection, start, 1)
    }

    fn empty(&mut self, at: Mark) -> Parsed<Tree<'a>> {
        self.tree(Content::Plain(String::new()), at, 1)
    }

    /// Creates a tree, and adds what its children have not yet added to the size of the file.
    fn tree(&mut self, content: Content<'a>, start: Mark, width: u32) -> Parsed<Tree<'a>> {
        let (children, bytes): (Vec<&Tree<'a>>, usize) = match &content {
            Content::Plain(text) | Content::Text(text) => (Vec::new(), text.len()),
            Content::List(items) => (items.iter().collect(), 0),
            Content::Map(entries) => {
                // As in `Size::under`, a key counts once for each value below it.
                let paths: Size = entries.iter().map(|(key, value)| Size::text(key.size.bytes.saturating_mul(value.size.values))).sum();
                (entries.iter().flat_map(|(key, value)| [key, value]).collect(), paths.bytes)
            }
        };
        let size = Size::value(bytes) + children.iter().map(|child| child.size).sum::<Size>();
        let depth = children.iter().map(|child| child.depth + 1).max().unwrap_or_default();
        self.size = self.size + Size::value(bytes);
        match self.size.excess(MAX_FILE_SIZE) {
            Some(limit) => Err(SyntaxError { message: format!("the file expands to more than {limit}"), help: None, at: start }),
            None => Ok(Tree { content: Rc::new(content), tag: None, start, width, size, depth }),
        }
    }
}
