//! Diagnostics: errors and warnings with a source location and a hint, and their text form.

use std::fmt;
use std::sync::Arc;

use crate::limits::{MAX_MESSAGE_CHARS, MAX_QUOTED_CHARS};

/// A file that was read.
#[derive(Debug, PartialEq, Eq)]
pub struct SourceFile {
    /// The name to show to the user, relative to the working directory if possible.
    pub name: String,
    /// The file's contents.
    pub text: String,
}

/// A span within one line of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    /// The file.
    pub source: Arc<SourceFile>,
    /// The line number, starting at 1.
    pub line: u32,
    /// The column in characters, starting at 1.
    pub column: u32,
    /// The width in characters. 0 means the rest of the line.
    pub width: u32,
}

impl Location {
    /// Returns the text of the line.
    #[must_use]
    pub fn line_text(&self) -> &str {
        self.source.text.lines().nth(self.line.saturating_sub(1) as usize).unwrap_or_default()
    }

    /// Narrows the span to the first occurrence of `words`, if there is one.
    pub(crate) fn narrow_to(&self, words: &str) -> Self {
        let column = self.column as usize - 1;
        let begin = self.line_text().char_indices().nth(column).map_or(0, |(at, _)| at);
        let found = self.line_text().get(begin..).and_then(|rest| Some(rest.get(..rest.find(words)?)?.chars().count()));
        let Some(before) = found.filter(|_| !words.is_empty()) else { return self.clone() };
        let number = |count: usize| u32::try_from(count).unwrap_or_default();
        Self { column: self.column + number(before), width: number(words.chars().count()), ..self.clone() }
    }
}

/// An error or a warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostic {
    /// The message.
    pub what: String,
    /// A hint, such as the allowed values or a likely correction.
    pub help: Option<String>,
    /// The source location, if the diagnostic comes from a file.
    pub place: Option<Location>,
    /// The affected part of the project, such as `services.web.ports[0]`, or empty.
    pub path: String,
}

impl Diagnostic {
    /// Creates a diagnostic without a location. The middle of a very long message is omitted.
    pub fn new(what: impl Into<String>) -> Self {
        Self { what: shorten(what.into()), help: None, place: None, path: String::new() }
    }

    /// Sets the location.
    #[must_use]
    pub fn at(mut self, place: impl Into<Option<Location>>) -> Self {
        self.place = place.into();
        self
    }

    /// Sets the hint.
    #[must_use]
    pub fn help(mut self, help: impl Into<Option<String>>) -> Self {
        self.help = help.into().map(shorten);
        self
    }

    /// Sets the affected part of the project.
    #[must_use]
    pub fn with_path(mut self, path: &str) -> Self {
        path.clone_into(&mut self.path);
        self
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.what)?;
        let help = self.help.as_deref().unwrap_or_default();
        let Some(place) = &self.place else {
            return if help.is_empty() { Ok(()) } else { write!(out, "\n  {help}") };
        };
        let line = place.line.to_string();
        let (text, offset) = excerpt(place.line_text().trim_end(), place.column as usize - 1);
        let rest = text.chars().count().saturating_sub(offset);
        let width = if place.width == 0 { rest } else { rest.min(place.width as usize) }.max(1);
        let margin = " ".repeat(line.len());
        let before: String = text.chars().take(offset).map(|letter| if letter == '\t' { '\t' } else { ' ' }).collect();
        write!(out, "\n  --> {}:{line}:{}", place.source.name, place.column)?;
        write!(out, "\n  {line} | {text}")?;
        write!(out, "\n  {margin} | {}", format!("{before}{} {help}", "^".repeat(width)).trim_end())
    }
}

/// Omits the middle of a message that quotes a long value.
fn shorten(message: String) -> String {
    let length = message.chars().count();
    if length <= MAX_MESSAGE_CHARS {
        return message;
    }
    let (start, end) = (message.chars().take(MAX_QUOTED_CHARS), message.chars().skip(length - MAX_QUOTED_CHARS));
    start.chain("...".chars()).chain(end).collect()
}

/// Returns the part of a line around the character at `offset`, and that character's offset in it.
fn excerpt(line: &str, offset: usize) -> (String, usize) {
    let length = line.chars().count();
    let start = offset.saturating_sub(MAX_QUOTED_CHARS / 2).min(length.saturating_sub(MAX_QUOTED_CHARS));
    let before = if start > 0 { "..." } else { "" };
    let after = if start + MAX_QUOTED_CHARS < length { "..." } else { "" };
    let part: String = line.chars().skip(start).take(MAX_QUOTED_CHARS).collect();
    (format!("{before}{part}{after}"), before.len() + offset - start)
}

/// A list of diagnostics, in source order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostics(pub Vec<Diagnostic>);

impl Diagnostics {
    /// Sorts diagnostics by file, in order of first appearance, and then by position. Removes
    /// duplicates.
    pub(crate) fn sorted(mut problems: Vec<Diagnostic>) -> Self {
        let mut files: Vec<String> = Vec::new();
        for place in problems.iter().filter_map(|problem| problem.place.as_ref()) {
            if !files.contains(&place.source.name) {
                files.push(place.source.name.clone());
            }
        }
        let file = |place: &Location| files.iter().position(|name| *name == place.source.name);
        problems.sort_by_key(|problem| problem.place.as_ref().map(|place| (file(place), place.line, place.column)));
        problems.dedup();
        Self(problems)
    }
}

impl fmt::Display for Diagnostics {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        write!(out, "{}", texts.join("\n\n"))
    }
}

impl std::error::Error for Diagnostics {}
