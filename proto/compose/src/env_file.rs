//! Parses `.env` and `env_file` files: `NAME=value` with quotes, comments and interpolation, or the
//! raw format of `docker run --env-file`.

use std::sync::Arc;

use crate::diagnostic::{Diagnostic, Location, SourceFile};
use crate::interpolate::Lookup;
use crate::limits::Size;
use crate::model::StringMap;
use crate::node::{Node, Value};
use crate::report::Report;

/// Adds a file's variables to `known`. A value may refer to variables defined earlier, but such
/// references are resolved through `lookup` first.
pub(crate) fn read(source: &Arc<SourceFile>, known: &mut StringMap, lookup: Lookup<'_>, report: &mut Report) {
    let mut file = EnvFileParser { rest: &source.text, line: 1, source };
    while !report.is_too_large() && file.next_statement() {
        if let Err(problem) = file.statement(known, lookup, report) {
            return report.error(problem);
        }
    }
}

/// Like [`read`], for `format: raw`: quotes and dollar signs are literal, and values are not
/// trimmed.
pub(crate) fn read_raw(source: &Arc<SourceFile>, known: &mut StringMap, lookup: Lookup<'_>, report: &mut Report) {
    for (line, text) in (1..).zip(source.text.lines()) {
        if report.is_too_large() {
            return;
        }
        let text = text.trim_start();
        let (name, value) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value.to_owned())));
        if text.is_empty() || text.starts_with('#') {
            continue;
        }
        if name.is_empty() || name.contains(char::is_whitespace) {
            report.error(Diagnostic::new(format!("invalid variable name \"{name}\"")).at(line_location(source, line)));
        } else if let Some(value) = value.or_else(|| lookup(name)) {
            define(known, name, value, line_location(source, line), report);
        }
    }
}

/// Adds a variable to `known`, and to the size of the project.
fn define(known: &mut StringMap, name: &str, value: String, place: Location, report: &mut Report) {
    if value.contains(char::REPLACEMENT_CHARACTER) {
        // The warning has no location, because that would quote a value that may be a secret.
        let warning =
            format!("the value of {name} in {}:{} is not valid UTF-8, so some characters are lost", place.source.name, place.line);
        report.warning(Diagnostic::new(warning).help("save the file as UTF-8".to_owned()));
    }
    if report.charge(Size::value(name.len() + value.len()), &Node::new(Value::Null, place)) {
        known.insert(name.to_owned(), value);
    }
}

fn line_location(source: &Arc<SourceFile>, line: u32) -> Location {
    Location { source: source.clone(), line, column: 1, width: 0 }
}

struct EnvFileParser<'a> {
    rest: &'a str,
    line: u32,
    source: &'a Arc<SourceFile>,
}

impl<'a> EnvFileParser<'a> {
    /// Consumes and returns `length` bytes.
    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(length).unwrap_or((self.rest, ""));
        self.line = self.line.saturating_add(u32::try_from(taken.matches('\n').count()).unwrap_or(u32::MAX));
        self.rest = rest;
        taken
    }

    fn error(&self, what: String) -> Diagnostic {
        Diagnostic::new(what).at(line_location(self.source, self.line))
    }

    /// Skips whitespace and comments. Returns whether a statement follows.
    fn next_statement(&mut self) -> bool {
        loop {
            self.take(self.rest.len() - self.rest.trim_start().len());
            if !self.rest.starts_with('#') {
                return !self.rest.is_empty();
            }
            self.take(self.rest.find('\n').unwrap_or(self.rest.len()));
        }
    }

    fn statement(&mut self, known: &mut StringMap, lookup: Lookup<'_>, report: &mut Report) -> Result<(), Diagnostic> {
        let exported = self.rest.strip_prefix("export").filter(|rest| rest.starts_with(char::is_whitespace));
        if let Some(rest) = exported {
            self.take(self.rest.len() - rest.trim_start().len());
        }
        let end = self.rest.find(['=', ':', '\n']).unwrap_or(self.rest.len());
        let name = self.rest.get(..end).unwrap_or_default().trim();
        if let Some(letter) = name.chars().find(|letter| !letter.is_alphanumeric() && !"_.-[]".contains(*letter)) {
            return Err(self.error(format!("invalid variable name \"{name}\": '{letter}' is not allowed")));
        }
        let has_value = self.rest.get(end..).is_some_and(|rest| rest.starts_with(['=', ':']));
        let line = self.line;
        self.take(end + 1);
        let value = if has_value {
            let spaces = self.rest.len() - self.rest.trim_start_matches(|letter: char| letter.is_whitespace() && letter != '\n').len();
            self.take(spaces);
            self.value(line, &|name| lookup(name).or_else(|| known.get(name).cloned()), report)?
        } else {
            lookup(name)
        };
        if let Some(value) = value {
            define(known, name, value, line_location(self.source, line), report);
        }
        Ok(())
    }

    fn value(&mut self, line: u32, lookup: Lookup<'_>, report: &mut Report) -> Result<Option<String>, Diagnostic> {
        let fill = |text: &str, report: &mut Report| {
            let node = Node::new(Value::Null, line_location(self.source, line));
            report.interpolate(text, &node, lookup, "")
        };
        let Some(quote) = self.rest.chars().next().filter(|first| *first == '"' || *first == '\'') else {
            let end = self.rest.find('\n').unwrap_or(self.rest.len());
            let text = self.rest.get(..end).unwrap_or_default();
            let filled = fill(text.split(" #").next().unwrap_or_default().trim_end(), report);
            self.take(end + 1);
            return Ok(filled);
        };
        let Some((text, end)) = quoted(self.rest, quote) else {
            return Err(self.error(format!("unterminated quote ({quote})")));
        };
        let filled = if quote == '"' { fill(&unescape(&text), report) } else { Some(text) };
        self.take(end);
        Ok(filled)
    }
}

/// Returns the text between quotes and the offset after the closing quote. Only escaped quotes are
/// unescaped here.
fn quoted(text: &str, quote: char) -> Option<(String, usize)> {
    let mut found = String::new();
    let mut letters = text.char_indices().skip(1);
    while let Some((at, letter)) = letters.next() {
        match letter {
            _ if letter == quote => return Some((found, at + 1)),
            '\\' => {
                let (_, next) = letters.next()?;
                if next != quote {
                    found.push('\\');
                }
                found.push(next);
            }
            _ => found.push(letter),
        }
    }
    None
}

/// Replaces escape sequences. Unknown ones are left unchanged.
fn unescape(text: &str) -> String {
    let (mut found, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('\\') {
        found.push_str(before);
        let known = [
            ("a", "\u{7}"),
            ("b", "\u{8}"),
            ("f", "\u{c}"),
            ("n", "\n"),
            ("r", "\r"),
            ("t", "\t"),
            ("v", "\u{b}"),
            ("$", "$$"),
            ("\"", "\""),
            ("\\", "\\"),
        ];
        let octal = after.strip_prefix('0').and_then(|digits| digits.get(..3)).and_then(|digits| u8::from_str_radix(digits, 8).ok());
        if let Some((name, meaning)) = known.iter().find(|(name, _)| after.starts_with(name)) {
            found.push_str(meaning);
            rest = after.get(name.len()..).unwrap_or_default();
        } else if let Some(code) = octal {
            found.push(code.into());
            rest = after.get(4..).unwrap_or_default();
        } else {
            found.push('\\');
            rest = after;
        }
    }
    found + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    type ReadFn = fn(&Arc<SourceFile>, &mut StringMap, Lookup<'_>, &mut Report);

    fn variables(text: &str, read: ReadFn) -> Result<Vec<(String, String)>, String> {
        let source = Arc::new(SourceFile { name: ".env".to_owned(), text: text.to_owned() });
        let (mut known, mut report) = (StringMap::new(), Report::default());
        let lookup = |name: &str| (name == "SHELL_VAR").then(|| "shell".to_owned());
        read(&source, &mut known, &lookup, &mut report);
        report.problems.first().map_or_else(|| Ok(known.into_iter().collect()), |problem| Err(problem.to_string()))
    }

    #[test]
    fn values_are_read_as_compose_reads_them() {
        let cases = [
            ("A= x y # comment", "x y"),
            ("A=x#y", "x#y"),
            ("export A=x", "x"),
            ("A: x", "x"),
            ("A = x\r\n", "x"),
            ("A=", ""),
            ("A=$$x", "$x"),
            ("A=\"x\\ny\\$z\" # comment", "x\ny$z"),
            ("A=\"x\ny\"", "x\ny"),
            ("A='$x\\n\\''", "$x\\n'"),
            ("A=\"\\0101\\q\"", "A\\q"),
            ("A=$SHELL_VAR", "shell"),
            ("# comment\n\nA=x", "x"),
            ("SHELL_VAR=file\nA=${SHELL_VAR}", "shell"),
            ("B=b\nA=${B}c", "bc"),
        ];
        for (text, value) in cases {
            let found = variables(text, read).unwrap();
            assert_eq!(found.iter().find(|(name, _)| name == "A").unwrap().1, value, "{text}");
        }
    }

    #[test]
    fn a_name_alone_takes_its_value_from_the_environment() {
        let found = [("SHELL_VAR".to_owned(), "shell".to_owned())];
        assert_eq!(variables("SHELL_VAR\nA", read).unwrap(), found);
        assert_eq!(variables("SHELL_VAR\nA", read_raw).unwrap(), found);
    }

    #[test]
    fn raw_files_are_taken_literally() {
        let found = variables("A=\"x\" $y \n  # comment", read_raw).unwrap();
        assert_eq!(found, [("A".to_owned(), "\"x\" $y ".to_owned())]);
        assert!(variables("A B=x", read_raw).is_err());
    }

    #[test]
    fn errors_include_the_line() {
        assert_eq!(
            variables("A=x\nB C=y", read).unwrap_err(),
            "invalid variable name \"B C\": ' ' is not allowed\n  --> .env:2:1\n  2 | B C=y\n    | ^^^^^"
        );
        assert!(variables("A=\"x", read).unwrap_err().contains("unterminated quote"));
        assert!(variables("A=${B", read).unwrap_err().contains(".env:1:"));
    }
}
