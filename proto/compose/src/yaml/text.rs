//! Reads the text of a scalar in each style: plain, quoted, literal and folded.

use super::cursor::{Cursor, Parsed, is_blank, is_break, is_flow_indicator, is_space};

/// The surroundings of a plain scalar, which determine where it ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Context {
    /// In a block collection with this indentation. The top level has -1.
    Block(isize),
    /// An item or a value inside brackets or braces.
    Flow,
    /// A key inside braces.
    FlowKey,
}

/// Returns whether a plain scalar starts at the cursor.
pub(super) fn starts_plain(cursor: &Cursor<'_>, context: Context) -> bool {
    match cursor.peek() {
        Some('-' | '?' | ':') => cursor.peek_second().is_some_and(|next| !is_space(next)) && !ends_plain(cursor, context),
        Some(first) => !is_space(first) && !",[]{}#&*!|>'\"%@`".contains(first),
        None => false,
    }
}

fn ends_plain(cursor: &Cursor<'_>, context: Context) -> bool {
    match cursor.peek() {
        Some(':') => cursor.peek_second().is_none_or(|next| is_space(next) || (context == Context::FlowKey && is_flow_indicator(next))),
        Some(character) => is_space(character) || (is_flow_indicator(character) && !matches!(context, Context::Block(_))),
        None => true,
    }
}

/// Reads a plain scalar, and leaves the cursor directly after its last character.
pub(super) fn plain(cursor: &mut Cursor<'_>, context: Context) -> String {
    let mut text = String::new();
    loop {
        while !ends_plain(cursor, context) {
            text.extend(cursor.advance());
        }
        let mut ahead = *cursor;
        let separator = fold_space(&mut ahead);
        let is_outdented = matches!(context, Context::Block(parent) if ahead.mark.starts_line && ahead.mark.spaces <= parent);
        if is_outdented || ends_plain(&ahead, context) || ahead.peek() == Some('#') || ahead.at_document_boundary() {
            return text;
        }
        text.push_str(&separator);
        *cursor = ahead;
    }
}

/// Consumes whitespace, and returns what it means inside a scalar: a single line break is a space,
/// and each further one is a line break.
fn fold_space(cursor: &mut Cursor<'_>) -> String {
    let blanks = cursor.take_while(is_blank);
    match (cursor.take_break(), line_breaks(cursor)) {
        (None, _) => blanks.to_owned(),
        (Some('\n'), more) if more.is_empty() => " ".to_owned(),
        (Some('\n'), more) => more,
        (Some(separator), more) => format!("{separator}{more}"),
    }
}

/// Consumes whitespace, and returns the line breaks in it.
fn line_breaks(cursor: &mut Cursor<'_>) -> String {
    cursor.take_while(is_space).replace(is_blank, "").replace('\u{85}', "\n")
}

/// Reads a scalar in single or double quotes. Its later lines may have any indentation.
pub(super) fn quoted(cursor: &mut Cursor<'_>, quote: char) -> Parsed<String> {
    let (start, mut text) = (cursor.mark, String::new());
    cursor.advance();
    while !cursor.at_document_boundary() {
        if cursor.eat(quote) {
            if quote == '"' || !cursor.eat(quote) {
                return Ok(text);
            }
            text.push(quote);
        } else if cursor.peek().is_some_and(is_space) {
            text.push_str(&fold_space(cursor));
        } else if quote == '\'' || cursor.peek() != Some('\\') {
            text.extend(cursor.advance());
        } else if cursor.peek_second().is_some_and(is_break) {
            cursor.advance();
            cursor.advance();
            text.push_str(&line_breaks(cursor));
        } else {
            let at = cursor.mark;
            let help = "write \\\\ for a backslash, or use single quotes";
            text.push(escape(cursor).ok_or_else(|| at.error("invalid escape sequence", help))?);
        }
    }
    Err(start.error("this quote is not closed", None))
}

/// Reads an escape sequence, starting at its backslash.
fn escape(cursor: &mut Cursor<'_>) -> Option<char> {
    cursor.advance();
    Some(match cursor.advance()? {
        literal @ (' ' | '\t' | '"' | '\'' | '/' | '\\') => literal,
        '0' => '\0',
        'a' => '\u{7}',
        'b' => '\u{8}',
        't' => '\t',
        'n' => '\n',
        'v' => '\u{b}',
        'f' => '\u{c}',
        'r' => '\r',
        'e' => '\u{1b}',
        'N' => '\u{85}',
        '_' => '\u{a0}',
        'L' => '\u{2028}',
        'P' => '\u{2029}',
        'x' => code_point(cursor, 2)?,
        'u' => code_point(cursor, 4)?,
        'U' => code_point(cursor, 8)?,
        _ => return None,
    })
}

fn code_point(cursor: &mut Cursor<'_>, digits: usize) -> Option<char> {
    char::from_u32((0..digits).try_fold(0, |code: u32, _| Some(code * 16 + cursor.advance()?.to_digit(16)?))?)
}

/// Reads a literal (`|`) or folded (`>`) scalar in a collection with the indentation `parent`.
pub(super) fn block(cursor: &mut Cursor<'_>, parent: isize) -> Parsed<String> {
    let is_folded = cursor.advance() == Some('>');
    let (chomping, increment) = block_header(cursor)?;
    let explicit = increment.map(|increment| parent.max(0) + increment);
    let (mut empty_lines, deepest) = skip_indentation(cursor, explicit.unwrap_or(isize::MAX));
    let indent = explicit.unwrap_or_else(|| deepest.max(parent + 1).max(1));
    let (mut text, mut line_break, mut was_indented) = (String::new(), None, false);
    while cursor.mark.indent == indent && cursor.peek().is_some() {
        let is_indented = cursor.peek().is_some_and(is_blank);
        if !is_folded || is_indented || was_indented || line_break != Some('\n') {
            text.extend(line_break);
        } else if empty_lines.is_empty() {
            text.push(' ');
        }
        text.push_str(&empty_lines);
        text.push_str(cursor.take_line());
        (line_break, was_indented) = (cursor.take_break(), is_indented);
        empty_lines = skip_indentation(cursor, indent).0;
    }
    if chomping != Some('-') {
        text.extend(line_break);
    }
    if chomping == Some('+') {
        text.push_str(&empty_lines);
    }
    Ok(text)
}

/// Reads the rest of the line after `|` or `>`. Returns the chomping and indentation indicators.
fn block_header(cursor: &mut Cursor<'_>) -> Parsed<(Option<char>, Option<isize>)> {
    let (mut chomping, mut increment) = (None, None);
    loop {
        match cursor.peek() {
            Some(sign @ ('+' | '-')) if chomping.is_none() => chomping = Some(sign),
            Some(digit @ '1'..='9') if increment.is_none() => increment = digit.to_digit(10).and_then(|digit| isize::try_from(digit).ok()),
            _ => break,
        }
        cursor.advance();
    }
    cursor.take_while(is_blank);
    if !cursor.at_line_end() {
        return Err(cursor.mark.error("unexpected text after | or >", "start the text on the next line, or put the value in quotes"));
    }
    cursor.take_line();
    cursor.take_break();
    Ok((chomping, increment))
}

/// Skips empty lines, and up to `indent` spaces of the next line. Returns the line breaks, and the
/// most spaces that were skipped on one line.
fn skip_indentation(cursor: &mut Cursor<'_>, indent: isize) -> (String, isize) {
    let (mut breaks, mut deepest) = (String::new(), 0);
    loop {
        while cursor.mark.indent < indent && cursor.eat(' ') {}
        deepest = deepest.max(cursor.mark.indent);
        // A tab before the scalar's indentation is allowed on an otherwise empty line.
        let mut ahead = *cursor;
        if cursor.mark.indent < indent && indent != isize::MAX {
            ahead.take_while(is_blank);
        }
        let Some(line_break) = ahead.take_break() else { return (breaks, deepest) };
        breaks.push(line_break);
        *cursor = ahead;
    }
}
