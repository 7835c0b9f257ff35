//! Variable interpolation: `$NAME`, `${NAME}` with its six operators, and `$$` for a literal dollar
//! sign.
//!
//! Substituted values are not interpolated again, so a password may contain a dollar sign. The
//! caller supplies the values.

use std::collections::BTreeSet;

use crate::limits::{MAX_DEFAULT_DEPTH, MAX_INTERPOLATED_BYTES};

/// An interpolation error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum InterpolationError {
    /// Invalid syntax. Holds the text from the start of the expression.
    Syntax(String),
    /// The variable of a `${NAME:?reason}` expression has no value.
    Missing { name: String, reason: String },
    /// Default values are nested too deeply.
    TooDeep,
    /// The substituted text of the project is too large.
    TooLarge,
}

/// Interpolates the strings of one project.
#[derive(Default)]
pub(crate) struct Interpolator {
    /// The unset variables that were replaced with an empty string.
    pub(crate) unset: BTreeSet<String>,
    /// The size of the text that was substituted or looked up so far.
    bytes: usize,
}

/// Returns the value of a variable, if it is set.
pub(crate) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

impl Interpolator {
    /// Returns `text` with its variables substituted.
    pub(crate) fn interpolate(&mut self, text: &str, lookup: Lookup<'_>) -> Result<String, InterpolationError> {
        self.interpolate_nested(text, lookup, 0)
    }

    /// Returns whether the size limit has been exceeded.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.bytes > MAX_INTERPOLATED_BYTES
    }

    fn interpolate_nested(&mut self, text: &str, lookup: Lookup<'_>, level: usize) -> Result<String, InterpolationError> {
        let (mut filled, mut rest) = (String::new(), text);
        while let Some(at) = rest.find('$') {
            let (before, variable) = rest.split_at(at);
            filled.push_str(before);
            let behind = variable.get(1..).unwrap_or_default();
            let (value, after) = if let Some(after) = behind.strip_prefix('$') {
                ("$".to_owned(), after)
            } else if let Some(inner) = behind.strip_prefix('{') {
                self.braced(inner, lookup, level).map_err(|fault| with_variable_text(fault, variable))?
            } else {
                let name = leading_name(behind);
                let value = if name.is_empty() { "$".to_owned() } else { self.value(name, lookup) };
                (value, behind.get(name.len()..).unwrap_or_default())
            };
            self.bytes += value.len();
            if self.is_exhausted() {
                return Err(InterpolationError::TooLarge);
            }
            filled.push_str(&value);
            rest = after;
        }
        filled.push_str(rest);
        Ok(filled)
    }

    fn value(&mut self, name: &str, lookup: Lookup<'_>) -> String {
        lookup(name).unwrap_or_else(|| {
            self.unset.insert(name.to_owned());
            String::new()
        })
    }

    /// Evaluates the expression after `${`. Returns its value and the text after the closing brace.
    fn braced<'t>(&mut self, text: &'t str, lookup: Lookup<'_>, level: usize) -> Result<(String, &'t str), InterpolationError> {
        let name = leading_name(text);
        let behind = text.get(name.len()..).unwrap_or_default();
        let broken = || InterpolationError::Syntax(String::new());
        if name.is_empty() {
            return Err(broken());
        }
        if let Some(after) = behind.strip_prefix('}') {
            return Ok((self.value(name, lookup), after));
        }
        let (or_empty, operator) = behind.strip_prefix(':').map_or((false, behind), |operator| (true, operator));
        let kind = operator.chars().next().filter(|kind| "-+?".contains(*kind)).ok_or_else(broken)?;
        let operand = operator.get(1..).unwrap_or_default();
        let end = closing_brace(operand).ok_or_else(broken)?;
        let (operand, after) = (operand.get(..end).unwrap_or_default(), operand.get(end + 1..).unwrap_or_default());
        if level == MAX_DEFAULT_DEPTH {
            return Err(InterpolationError::TooDeep);
        }
        // Compose evaluates the operand even if it is not used.
        let operand = self.interpolate_nested(operand, lookup, level + 1)?;
        let value = lookup(name).filter(|value| !or_empty || !value.is_empty());
        match (kind, value) {
            ('+', Some(value)) => {
                self.bytes += value.len();
                Ok((operand, after))
            }
            ('+', None) => Ok((String::new(), after)),
            (_, Some(value)) => Ok((value, after)),
            ('-', None) => Ok((operand, after)),
            _ => Err(InterpolationError::Missing { name: name.to_owned(), reason: operand }),
        }
    }
}

/// Adds the text of the expression to a syntax error that has none yet.
fn with_variable_text(fault: InterpolationError, variable: &str) -> InterpolationError {
    let line = variable.lines().next().unwrap_or_default();
    if fault == InterpolationError::Syntax(String::new()) { InterpolationError::Syntax(line.to_owned()) } else { fault }
}

/// Returns the variable name at the start of `text`.
fn leading_name(text: &str) -> &str {
    let end = text.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').unwrap_or(text.len());
    let name = text.get(..end).unwrap_or_default();
    if name.starts_with(|first: char| first.is_ascii_digit()) { "" } else { name }
}

/// Returns the offset of the brace that closes an operand. That brace must be on the same line.
/// Nested braces are counted, and if they are unbalanced, the last closing brace is used. As in
/// Compose, the character after an opening brace is skipped, so `${A:-{}}` evaluates to `{}`.
fn closing_brace(operand: &str) -> Option<usize> {
    let (mut open, mut skip, mut last) = (1, false, None);
    for (at, letter) in operand.bytes().enumerate().take_while(|(_, letter)| *letter != b'\n') {
        if letter == b'}' {
            last = Some(at);
        }
        match letter {
            _ if skip => skip = false,
            b'{' => (open, skip) = (open + 1, true),
            b'}' if open == 1 => return Some(at),
            b'}' => open -= 1,
            _ => {}
        }
    }
    last
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(text: &str) -> Result<String, InterpolationError> {
        let lookup = |name: &str| match name {
            "SET" => Some("value".to_owned()),
            "EMPTY" => Some(String::new()),
            "MONEY" => Some("a$SET".to_owned()),
            _ => None,
        };
        Interpolator::default().interpolate(text, &lookup)
    }

    #[test]
    fn variables_are_substituted() {
        let cases = [
            ("$SET ${SET}s $$SET", "value values $SET"),
            ("$1 $ a $", "$1 $ a $"),
            ("${MONEY}", "a$SET"),
            ("${A:-x:y}", "x:y"),
            ("${A:-{}}", "{}"),
            ("${A:-a}b}", "ab}"),
            ("${A:-$2y$05$oZ}", "$2y$05"),
            ("${A:-${B:-c}}", "c"),
            ("${A-x}${EMPTY-x}${EMPTY:-x}", "xx"),
            ("${SET+x}${EMPTY+x}${EMPTY:+x}${A+x}", "xx"),
            ("${PORT-:2283:2283}", ":2283:2283"),
            ("${SET:?no}${EMPTY?no}", "value"),
        ];
        for (text, filled) in cases {
            assert_eq!(fill(text).as_deref(), Ok(filled), "{text}");
        }
    }

    #[test]
    fn invalid_syntax_and_missing_required_variables_are_rejected() {
        for text in ["${1}", "${}", "${A", "${ A }", "${A/b/c}", "${A:=x}", "${A:-x\ny}"] {
            assert!(matches!(fill(text), Err(InterpolationError::Syntax(_))), "{text}");
        }
        let missing = |reason: &str| Err(InterpolationError::Missing { name: "A".to_owned(), reason: reason.to_owned() });
        assert_eq!(fill("${A:?set $SET}"), missing("set value"));
        assert_eq!(fill("${EMPTY:?}").map_err(|fault| matches!(fault, InterpolationError::Missing { .. })), Err(true));
    }

    #[test]
    fn nesting_depth_and_output_size_are_limited() {
        assert_eq!(fill(&"${A:-".repeat(100_000)), Err(InterpolationError::Syntax("${A:-".repeat(100_000))));
        assert_eq!(fill(&format!("{}{}", "${A:-".repeat(1000), "}".repeat(1000))), Err(InterpolationError::TooDeep));
        let long = |_: &str| Some("x".repeat(1 << 20));
        assert_eq!(Interpolator::default().interpolate(&"$A".repeat(100), &long), Err(InterpolationError::TooLarge));
    }
}
