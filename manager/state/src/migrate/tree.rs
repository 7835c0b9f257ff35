//! Finds and changes values in decoded data, whose structs are maps and whose enums are maps with one key.

use rmpv::Value;

/// Calls `change` for each value at `path`. The segments of a path are separated by dots. Each is a key, the
/// position of an element, or `*` for all elements or all values of a map. Absent and nil values are skipped.
pub(super) fn each(value: &mut Value, path: &str, change: &mut dyn FnMut(&mut Value)) {
    if value.is_nil() {
        return;
    }
    if path.is_empty() {
        return change(value);
    }
    let (segment, rest) = path.split_once('.').unwrap_or((path, ""));
    match value {
        Value::Array(elements) => {
            let selected = elements.iter_mut().enumerate().filter(|(position, _)| segment == "*" || segment.parse() == Ok(*position));
            selected.for_each(|(_, element)| each(element, rest, change));
        }
        Value::Map(entries) => {
            let selected = entries.iter_mut().filter(|(key, _)| segment == "*" || key.as_str() == Some(segment));
            selected.for_each(|(_, field)| each(field, rest, change));
        }
        _ => {}
    }
}

/// Returns the text of a field, which is empty if the field is absent or no text.
pub(super) fn text<'v>(map: &'v Value, key: &str) -> &'v str {
    map[key].as_str().unwrap_or_default()
}

/// Renames a field, or a variant that has content.
pub(super) fn rename(map: &mut Value, from: &str, to: &str) {
    let Value::Map(entries) = map else { return };
    for (key, _) in entries.iter_mut().filter(|(key, _)| key.as_str() == Some(from)) {
        *key = to.into();
    }
}

/// Removes a field and returns its value, which is nil if it was absent.
pub(super) fn take(map: &mut Value, key: &str) -> Value {
    let Value::Map(entries) = map else { return Value::Nil };
    let position = entries.iter().position(|(known, _)| known.as_str() == Some(key));
    position.map_or(Value::Nil, |position| entries.remove(position).1)
}

/// Adds or replaces a field.
pub(super) fn set(map: &mut Value, key: &str, value: impl Into<Value>) {
    take(map, key);
    if let Value::Map(entries) = map {
        entries.push((key.into(), value.into()));
    }
}

/// Builds a struct, or a variant with its content.
pub(super) fn map<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Map(fields.into_iter().map(|(key, value)| (key.into(), value)).collect())
}
