//! Reads a JSON body as the Docker daemon does: keys are case-insensitive and zero values count as
//! unset.
//!
//! It also tracks which fields were read, so that the caller can report the others instead of
//! silently dropping them.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::wire::ApiError;

/// The maximum number of fields that a message lists.
const MAX_LISTED_FIELDS: usize = 12;

/// An object within a body. A missing object behaves like an empty one.
pub(super) struct Fields<'a> {
    value: &'a Value,
    path: String,
    notes: &'a RefCell<ParseState>,
}

#[derive(Default)]
struct ParseState {
    /// The memory addresses of the values that were read.
    taken: BTreeSet<usize>,
    idle: Vec<String>,
    warnings: Vec<String>,
    faults: Vec<ApiError>,
}

/// The result of parsing a body.
pub(super) struct Parsed<T> {
    pub(super) made: T,
    /// The known Docker fields that were set but have no effect.
    pub(super) idle: Vec<String>,
    /// What else the client should know about its values.
    pub(super) warnings: Vec<String>,
    /// The fields that were set but never read.
    pub(super) unknown: Vec<String>,
}

/// Parses a body with `make`. Fails with the first field error.
pub(super) fn read<T>(body: &Value, make: impl FnOnce(&Fields<'_>) -> T) -> Result<Parsed<T>, ApiError> {
    let (parsed, faults) = read_all(body, make);
    faults.into_iter().next().map_or(Ok(parsed), Err)
}

/// Parses as much of a body as possible, and also returns all field errors.
pub(super) fn read_all<T>(body: &Value, make: impl FnOnce(&Fields<'_>) -> T) -> (Parsed<T>, Vec<ApiError>) {
    let notes = RefCell::default();
    let made = make(&Fields { value: body, path: String::new(), notes: &notes });
    let ParseState { taken, idle, warnings, faults } = notes.into_inner();
    let mut unknown = Vec::new();
    collect_unread(body, "", &taken, &mut unknown);
    (Parsed { made, idle, warnings, unknown }, faults)
}

/// Like [`read`], but rejects unread fields. Use this for endpoints whose response cannot contain
/// warnings.
pub(super) fn read_strict<T>(body: &Value, make: impl FnOnce(&Fields<'_>) -> T) -> Result<T, ApiError> {
    let Parsed { made, unknown, .. } = read(body, make)?;
    if unknown.is_empty() {
        Ok(made)
    } else {
        Err(ApiError::not_implemented(format!("unsupported fields: {}; omit them", list_fields(&unknown))))
    }
}

/// Formats a list of fields for a message.
pub(super) fn list_fields(fields: &[String]) -> String {
    let more = if fields.len() > MAX_LISTED_FIELDS { " and more" } else { "" };
    fields[..fields.len().min(MAX_LISTED_FIELDS)].join(", ") + more
}

/// Returns whether Go treats the value like a missing field.
pub(super) fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is) => !is,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_zero),
    }
}

fn collect_unread(value: &Value, path: &str, taken: &BTreeSet<usize>, found: &mut Vec<String>) {
    if found.len() > MAX_LISTED_FIELDS || taken.contains(&address(value)) {
        return;
    }
    match value {
        Value::Object(fields) => fields.iter().for_each(|(key, value)| collect_unread(value, &child_path(path, key), taken, found)),
        Value::Array(items) => items.iter().enumerate().for_each(|(at, item)| collect_unread(item, &format!("{path}[{at}]"), taken, found)),
        _ => found.extend((!is_zero(value)).then(|| path.to_owned())),
    }
}

fn address(value: &Value) -> usize {
    std::ptr::from_ref(value).addr()
}

fn child_path(path: &str, key: &str) -> String {
    if path.is_empty() { format!("{key:.64}") } else { format!("{path}.{key:.64}") }
}

impl<'a> Fields<'a> {
    /// Returns the object at `key`.
    pub(super) fn at(&self, key: &str) -> Fields<'a> {
        if !self.value.is_object() && self.is_present() {
            self.record_error(ApiError::bad_request(format!(
                "invalid JSON: {} must be an object",
                if self.path.is_empty() { "the body" } else { &self.path }
            )));
        }
        let mut found = self.value.as_object().into_iter().flatten().filter(|(has, _)| has.eq_ignore_ascii_case(key));
        let value = found.next().map_or(&Value::Null, |(_, value)| value);
        if found.next().is_some() {
            self.invalid(key, "specified more than once");
        }
        Fields { value, path: child_path(&self.path, key), notes: self.notes }
    }

    /// Returns whether the object is present, even if it is empty.
    pub(super) fn is_present(&self) -> bool {
        !self.value.is_null()
    }

    /// Iterates over the objects in a list field.
    pub(super) fn each(&self, key: &str) -> impl Iterator<Item = Fields<'a>> + use<'a> {
        let Fields { value, path, notes } = self.at(key);
        if !value.is_array() && !value.is_null() {
            self.invalid(key, "must be a list");
        }
        value.as_array().into_iter().flatten().enumerate().map(move |(at, value)| Fields { value, path: format!("{path}[{at}]"), notes })
    }

    /// Returns a field if it is present, even if it is zero.
    pub(super) fn given<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        let value = Some(self.at(key).value).filter(|value| !value.is_null())?;
        self.notes.borrow_mut().taken.insert(address(value));
        self.ok_or_invalid(key, T::deserialize(value))
    }

    /// Returns a field if it is present and not zero.
    pub(super) fn non_zero<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        if is_zero(self.at(key).value) { None } else { self.given(key) }
    }

    /// Returns a field, or its zero value.
    pub(super) fn get<T: DeserializeOwned + Default>(&self, key: &str) -> T {
        self.given(key).unwrap_or_default()
    }

    /// Returns a duration in nanoseconds, rounded up to milliseconds, which is the precision that
    /// the managers store.
    pub(super) fn duration(&self, key: &str) -> Option<Duration> {
        self.given(key).map(|nanoseconds: u64| Duration::from_millis(nanoseconds.div_ceil(1_000_000)))
    }

    /// Parses each string in a list field with `parse`.
    pub(super) fn parsed<T, E: Display>(&self, key: &str, parse: impl Fn(&str) -> Result<T, E>) -> Vec<T> {
        self.get::<Vec<String>>(key).iter().filter_map(|text| self.ok_or_invalid(key, parse(text))).collect()
    }

    /// Returns the value of `made`, or records its error for `key`.
    pub(super) fn ok_or_invalid<T>(&self, key: &str, made: Result<T, impl Display>) -> Option<T> {
        made.map_err(|why| self.invalid(key, why)).ok()
    }

    /// Records a warning that a Docker field has no effect. `usual` lists the values that match the
    /// cluster's behavior anyway, and those produce no warning.
    pub(super) fn ignore<T: DeserializeOwned>(&self, key: &str, usual: &[&str]) {
        let Fields { value, path, .. } = self.at(key);
        if self.non_zero::<T>(key).is_some() && !value.as_str().is_some_and(|word| usual.contains(&word)) {
            self.notes.borrow_mut().idle.push(path);
        }
    }

    /// Records a warning about a field.
    pub(super) fn warn(&self, key: &str, what: impl Display) {
        self.notes.borrow_mut().warnings.push(format!("{}: {what}", child_path(&self.path, key)));
    }

    /// Rejects a field unless it is unset or its value is in `usual`.
    pub(super) fn allow_only(&self, key: &str, usual: &[&str], instead: &str) {
        if self.non_zero::<Value>(key).is_some_and(|value| !value.as_str().is_some_and(|word| usual.contains(&word))) {
            self.unsupported(key, instead);
        }
    }

    /// Records an error for a field that requests an unsupported Docker feature.
    pub(super) fn unsupported(&self, key: &str, instead: &str) {
        self.record_error(ApiError::not_implemented(format!("unsupported value for {}: {instead}", child_path(&self.path, key))));
    }

    /// Records an error for a field with an invalid value.
    pub(super) fn invalid(&self, key: &str, why: impl Display) {
        self.record_error(ApiError::bad_request(format!("invalid {}: {:.300}", child_path(&self.path, key), why.to_string())));
    }

    fn record_error(&self, fault: ApiError) {
        let faults = &mut self.notes.borrow_mut().faults;
        if faults.len() < MAX_LISTED_FIELDS && !faults.contains(&fault) {
            faults.push(fault);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unread_fields_are_reported_unless_they_are_zero() {
        let body = json!({ "name": "web", "Ports": [{ "Port": 1, "Odd": 2 }], "Zero": { "A": 0, "B": null }, "Score": 5 });
        let read = read(&body, |body| {
            body.ignore::<i64>("Score", &[]);
            (body.get::<String>("Name"), body.each("Ports").map(|port| port.get::<u16>("Port")).sum::<u16>())
        });
        let Parsed { made, idle, unknown, .. } = read.unwrap();
        assert_eq!((made, idle, unknown), (("web".to_owned(), 1), vec!["Score".to_owned()], vec!["Ports[0].Odd".to_owned()]));
    }

    #[test]
    fn a_value_of_the_wrong_type_is_rejected() {
        for body in [json!([]), json!({ "A": 1 }), json!({ "A": { "B": -1 } }), json!({ "A": {}, "a": {} })] {
            assert_eq!(read_strict(&body, |body| body.at("A").get::<u64>("B")).unwrap_err().status, 400, "{body}");
        }
    }
}
