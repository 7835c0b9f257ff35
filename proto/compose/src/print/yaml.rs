//! Writes JSON values as block-style YAML. Strings that a parser could read as another type are
//! quoted.

use serde_json::Value;

use crate::yaml::is_text;

/// Formats a map or a list.
pub(super) fn print(value: &Value) -> String {
    let mut out = String::new();
    block(value, 0, &mut out);
    out
}

/// Writes a map or a list, one entry per line.
fn block(value: &Value, indent: usize, out: &mut String) {
    match value {
        Value::Object(map) => map.iter().for_each(|(key, value)| {
            out.push_str(&" ".repeat(indent));
            out.push_str(&scalar(key));
            out.push(':');
            entry(value, indent + 2, out);
        }),
        Value::Array(list) => list.iter().for_each(|value| {
            out.push_str(&" ".repeat(indent));
            out.push('-');
            let begin = out.len();
            entry(value, indent + 2, out);
            // A nested collection starts on the same line as the dash.
            if out.get(begin..).is_some_and(|text| text.starts_with('\n')) {
                out.replace_range(begin..begin + 2 + indent, "");
            }
        }),
        _ => entry(value, indent, out),
    }
}

/// Writes the value that follows a key or a dash.
fn entry(value: &Value, indent: usize, out: &mut String) {
    match value {
        Value::Object(map) if map.is_empty() => out.push_str(" {}\n"),
        Value::Array(list) if list.is_empty() => out.push_str(" []\n"),
        Value::Object(_) | Value::Array(_) => {
            out.push('\n');
            block(value, indent, out);
        }
        Value::String(text) if fits_block_scalar(text) => {
            out.push_str(if text.ends_with('\n') { " |\n" } else { " |-\n" });
            for line in text.lines() {
                out.push_str(&" ".repeat(if line.is_empty() { 0 } else { indent }));
                out.push_str(line);
                out.push('\n');
            }
        }
        Value::String(text) => out.push_str(&format!(" {}\n", scalar(text))),
        other => out.push_str(&format!(" {other}\n")),
    }
}

/// Returns whether a string can be written as a literal block scalar.
fn fits_block_scalar(text: &str) -> bool {
    let plain = text.chars().all(|letter| letter == '\n' || !letter.is_control()) && !text.contains(['\u{2028}', '\u{2029}', '\u{feff}']);
    text.trim_end().contains('\n') && plain && !text.starts_with([' ', '\n']) && !text.ends_with("\n\n") && !text.ends_with(' ')
}

fn scalar(text: &str) -> String {
    let letter = |letter: char| letter.is_ascii_alphanumeric() || " _./@+=,:()$-".contains(letter);
    let plain = text.chars().all(letter) && text.starts_with(|first: char| first.is_ascii_alphanumeric() || "/._$".contains(first));
    let ends = text.ends_with([' ', ':']) || text.contains(": ");
    if plain && !ends && is_text(text) { text.to_owned() } else { quoted(text) }
}

/// Quotes a string as JSON does, and also escapes what YAML forbids or reads as a line break.
fn quoted(text: &str) -> String {
    let escape = |letter: char| match letter {
        '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' => format!("\\u{:04x}", u32::from(letter)),
        _ => letter.to_string(),
    };
    Value::from(text).to_string().chars().map(escape).collect()
}
