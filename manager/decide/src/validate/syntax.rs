//! Syntax checks for names in specs, and quoting of user input in error messages.

use std::fmt;

use cluster_types::limits;

/// The maximum number of characters of user input that a message quotes.
const MAX_QUOTED_CHARS: usize = 80;

/// Displays user input in backticks, truncated if long and with control characters escaped.
pub(super) struct Quoted<'a>(pub(super) &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("`")?;
        for c in self.0.chars().take(MAX_QUOTED_CHARS) {
            if c.is_control() { write!(f, "{}", c.escape_default()) } else { write!(f, "{c}") }?;
        }
        f.write_str(if self.0.chars().nth(MAX_QUOTED_CHARS).is_some() { "…`" } else { "`" })
    }
}

/// Returns whether the text is a lower-case DNS label.
pub(super) fn is_dns_label(text: &str) -> bool {
    let edge = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.len() <= limits::MAX_NAME_LENGTH && text.starts_with(edge) && text.ends_with(edge) && text.chars().all(|c| edge(c) || c == '-')
}

/// Like [`is_dns_label`], but also allows `_`, which Docker stacks use in every name and resolvers
/// accept.
pub(super) fn is_name(text: &str) -> bool {
    is_dns_label(&text.replace('_', "-"))
}

/// Returns the valid DNS label closest to the text, or `None` if nothing usable remains.
pub(super) fn suggest_dns_label(text: &str) -> Option<String> {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let like: String = text.chars().take(limits::MAX_NAME_LENGTH).map(plain).collect();
    Some(like.trim_matches('-').to_owned()).filter(|like| is_dns_label(like))
}

/// Returns whether the text is a valid secret or config name. As in Docker, these follow file name
/// rules, while service names follow DNS rules.
pub(super) fn is_file_name(text: &str) -> bool {
    let edge = |c: char| c.is_ascii_alphanumeric();
    text.len() <= limits::MAX_NAME_LENGTH
        && text.starts_with(edge)
        && text.ends_with(edge)
        && text.chars().all(|c| edge(c) || "-_.".contains(c))
}

/// Returns whether the text is a hostname: DNS labels in either case, separated by dots, within the
/// kernel's length limit.
pub(super) fn is_host_name(text: &str) -> bool {
    text.len() <= limits::MAX_NAME_LENGTH && text.split('.').all(|label| is_name(&label.to_ascii_lowercase()))
}

/// Returns whether the text can be a key or a value in a constraint.
pub(super) fn is_constraint_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:/".contains(c))
}

/// Returns whether the text is a valid generic resource kind. CDI kinds such as `vendor.com/gpu`
/// are valid.
pub(super) fn is_generic_kind(text: &str) -> bool {
    text.len() <= limits::MAX_NAME_LENGTH && is_constraint_word(text) && !text.contains(':')
}

/// Returns whether the text contains NUL, which cannot appear in an argument, a path or an
/// environment variable.
pub(super) fn has_nul(text: &str) -> bool {
    text.contains('\0')
}
