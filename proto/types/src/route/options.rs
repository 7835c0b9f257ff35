//! Option lists such as `port=8080,compress`. As in Docker's `--mount`, a value that contains a
//! comma is put in double quotes, and a quote inside it is doubled.

/// Parses a list into keys and values, in order. A key without `=` has an empty value.
pub(super) fn parse(text: &str) -> Result<Vec<(String, String)>, String> {
    let (mut fields, mut field, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => field.push('"'),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => fields.push(std::mem::take(&mut field)),
            other => field.push(other),
        }
    }
    if is_quoted {
        return Err("missing closing quote".to_owned());
    }
    fields.push(field);
    let pairs = fields.iter().filter(|field| !field.trim().is_empty()).map(|field| field.split_once('=').unwrap_or((field, "")));
    Ok(pairs.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned())).collect())
}

/// Formats one option, with quotes if necessary.
pub(super) fn format_option((key, value): (&str, String)) -> String {
    match value.as_str() {
        "" => key.to_owned(),
        _ if value.contains([',', '"']) => format!("{key}=\"{}\"", value.replace('"', "\"\"")),
        _ => format!("{key}={value}"),
    }
}
