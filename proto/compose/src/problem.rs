//! What is wrong in a file, where, and what would be right: as data, and as text for people.

use std::fmt;
use std::sync::Arc;

/// A file that was read.
#[derive(Debug, PartialEq, Eq)]
pub struct Source {
    /// Its name as people know it: from where they are.
    pub name: String,
    /// What it says.
    pub text: String,
}

/// A stretch of one line of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The file.
    pub source: Arc<Source>,
    /// The line, from 1.
    pub line: u32,
    /// The column, from 1, in characters.
    pub column: u32,
    /// How many characters are meant; 0 is all to the end of the line.
    pub width: u32,
}

impl Place {
    /// The text of the line.
    #[must_use]
    pub fn text(&self) -> &str {
        self.source.text.lines().nth(self.line.saturating_sub(1) as usize).unwrap_or_default()
    }

    /// The same place, or only the part of it that says `words`.
    pub(crate) fn part(&self, words: &str) -> Self {
        let column = self.column as usize - 1;
        let begin = self.text().char_indices().nth(column).map_or(0, |(at, _)| at);
        let found = self.text().get(begin..).and_then(|rest| Some(rest.get(..rest.find(words)?)?.chars().count()));
        let Some(before) = found.filter(|_| !words.is_empty()) else { return self.clone() };
        let number = |count: usize| u32::try_from(count).unwrap_or_default();
        Self { column: self.column + number(before), width: number(words.chars().count()), ..self.clone() }
    }
}

/// Something that a file may not say, or that its author should know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// What is wrong.
    pub what: String,
    /// What is allowed, or probably meant.
    pub help: Option<String>,
    /// Where it is written. What comes from no file has no place.
    pub place: Option<Place>,
    /// The part of the project that is concerned, such as `services.web.ports[0]`; empty when there is none.
    pub path: String,
}

impl Problem {
    /// A problem of the project as a whole.
    pub fn new(what: impl Into<String>) -> Self {
        Self { what: what.into(), help: None, place: None, path: String::new() }
    }

    /// With its place.
    #[must_use]
    pub fn at(mut self, place: impl Into<Option<Place>>) -> Self {
        self.place = place.into();
        self
    }

    /// With what is allowed, or probably meant.
    #[must_use]
    pub fn help(mut self, help: impl Into<Option<String>>) -> Self {
        self.help = help.into();
        self
    }

    /// With the part of the project that is concerned.
    #[must_use]
    pub fn of(mut self, path: &str) -> Self {
        path.clone_into(&mut self.path);
        self
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.what)?;
        let help = self.help.as_deref().unwrap_or_default();
        let Some(place) = &self.place else {
            return if help.is_empty() { Ok(()) } else { write!(out, "\n  {help}") };
        };
        let line = place.line.to_string();
        let text = place.text().trim_end();
        let rest = text.chars().count().saturating_sub(place.column as usize - 1);
        let width = if place.width == 0 { rest } else { rest.min(place.width as usize) }.max(1);
        let margin = " ".repeat(line.len());
        let before: String = text.chars().take(place.column as usize - 1).map(|letter| if letter == '\t' { '\t' } else { ' ' }).collect();
        write!(out, "\n  --> {}:{line}:{}", place.source.name, place.column)?;
        write!(out, "\n  {line} | {text}")?;
        write!(out, "\n  {margin} | {}", format!("{before}{} {help}", "^".repeat(width)).trim_end())
    }
}

/// All that is wrong, in the order of the files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problems(pub Vec<Problem>);

impl Problems {
    /// Sorts by file, in the order in which they were first named, and by line.
    pub(crate) fn sorted(mut problems: Vec<Problem>) -> Self {
        let mut files: Vec<String> = Vec::new();
        for place in problems.iter().filter_map(|problem| problem.place.as_ref()) {
            if !files.contains(&place.source.name) {
                files.push(place.source.name.clone());
            }
        }
        let file = |place: &Place| files.iter().position(|name| *name == place.source.name);
        problems.sort_by_key(|problem| problem.place.as_ref().map(|place| (file(place), place.line, place.column)));
        problems.dedup();
        Self(problems)
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        write!(out, "{}", texts.join("\n\n"))
    }
}

impl std::error::Error for Problems {}
