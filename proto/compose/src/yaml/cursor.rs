//! A position in YAML text, and the character classes and whitespace rules of the syntax.

/// A position in the text.
#[derive(Debug, Clone, Copy)]
pub(super) struct Mark {
    offset: usize,
    /// The line number that an editor shows, starting at 1.
    pub(super) line: u32,
    /// The column that an editor shows, starting at 1.
    pub(super) column: u32,
    /// The number of characters since the last line break. Unlike editors, YAML also breaks lines at
    /// Unicode separators.
    pub(super) indent: isize,
    /// The number of spaces at the start of the line, up to this position.
    pub(super) spaces: isize,
    /// Whether only whitespace precedes this position on its line.
    pub(super) starts_line: bool,
}

/// A syntax error or an exceeded limit.
pub(super) struct SyntaxError {
    pub(super) message: String,
    pub(super) help: Option<&'static str>,
    pub(super) at: Mark,
}

pub(super) type Parsed<T> = Result<T, SyntaxError>;

impl Mark {
    pub(super) fn error(self, problem: &str, help: impl Into<Option<&'static str>>) -> SyntaxError {
        SyntaxError { message: format!("invalid YAML: {problem}"), help: help.into(), at: self }
    }
}

/// Text in which CR and CR LF are already replaced with LF, and a position in it.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    text: &'a str,
    pub(super) mark: Mark,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, mark: Mark { offset: 0, line: 1, column: 1, indent: 0, spaces: 0, starts_line: true } }
    }

    pub(super) fn rest(&self) -> &'a str {
        self.text.get(self.mark.offset..).unwrap_or_default()
    }

    pub(super) fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    pub(super) fn peek_second(&self) -> Option<char> {
        self.rest().chars().nth(1)
    }

    /// Consumes one character.
    pub(super) fn advance(&mut self) -> Option<char> {
        let character = self.peek()?;
        let mark = &mut self.mark;
        mark.offset += character.len_utf8();
        (mark.line, mark.column) = if character == '\n' { (mark.line + 1, 1) } else { (mark.line, mark.column + 1) };
        if is_break(character) {
            (mark.indent, mark.spaces, mark.starts_line) = (0, 0, true);
        } else {
            mark.spaces += isize::from(character == ' ' && mark.spaces == mark.indent);
            mark.starts_line &= is_blank(character);
            mark.indent += 1;
        }
        Some(character)
    }

    /// Consumes `expected` if it is next.
    pub(super) fn eat(&mut self, expected: char) -> bool {
        self.peek() == Some(expected) && self.advance().is_some()
    }

    pub(super) fn take_while(&mut self, accept: impl Fn(char) -> bool) -> &'a str {
        let start = self.mark.offset;
        while self.peek().is_some_and(&accept) {
            self.advance();
        }
        self.text.get(start..self.mark.offset).unwrap_or_default()
    }

    /// Consumes the rest of the line, without its line break.
    pub(super) fn take_line(&mut self) -> &'a str {
        self.take_while(|character| !is_break(character))
    }

    /// Consumes a line break, and returns the character that represents it in a scalar.
    pub(super) fn take_break(&mut self) -> Option<char> {
        let character = self.peek().filter(|character| is_break(*character))?;
        self.advance();
        Some(if character == '\u{85}' { '\n' } else { character })
    }

    /// Skips whitespace, line breaks and comments. A comment needs no whitespace before it.
    pub(super) fn skip_space(&mut self) {
        loop {
            self.take_while(is_space);
            if !self.eat('#') {
                return;
            }
            self.take_line();
        }
    }

    /// Returns whether `indicator` is next, followed by whitespace or the end of the text.
    pub(super) fn at_indicator(&self, indicator: char) -> bool {
        self.peek() == Some(indicator) && self.peek_second().is_none_or(is_space)
    }

    /// Returns whether only a comment or nothing is left on the line.
    pub(super) fn at_line_end(&self) -> bool {
        self.peek().is_none_or(|character| character == '#' || is_break(character))
    }

    /// Returns whether `marker`, which is `---` or `...`, starts the line.
    pub(super) fn at_marker(&self, marker: &str) -> bool {
        self.mark.indent == 0 && self.rest().strip_prefix(marker).is_some_and(|rest| rest.chars().next().is_none_or(is_space))
    }

    /// Returns whether a document marker or the end of the text is next.
    pub(super) fn at_document_boundary(&self) -> bool {
        self.rest().is_empty() || self.at_marker("---") || self.at_marker("...")
    }

    pub(super) fn at_directive(&self) -> bool {
        self.mark.indent == 0 && self.peek() == Some('%')
    }
}

pub(super) fn is_blank(character: char) -> bool {
    matches!(character, ' ' | '\t')
}

pub(super) fn is_break(character: char) -> bool {
    matches!(character, '\n' | '\u{85}' | '\u{2028}' | '\u{2029}')
}

pub(super) fn is_space(character: char) -> bool {
    is_blank(character) || is_break(character)
}

pub(super) fn is_flow_indicator(character: char) -> bool {
    matches!(character, ',' | '[' | ']' | '{' | '}')
}
