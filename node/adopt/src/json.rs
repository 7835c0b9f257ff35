//! Reads Docker's JSON, in which an empty value may also be missing or `null`.

use std::collections::BTreeMap;

use serde_json::Value;

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn texts(value: &Value) -> Vec<String> {
    items(value).iter().map(|item| text(item).to_owned()).collect()
}

pub(crate) fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

pub(crate) fn text_map(value: &Value) -> BTreeMap<String, String> {
    entries(value).map(|(key, value)| (key.clone(), text(value).to_owned())).collect()
}

/// Removes a field from an object, and returns its value.
pub(crate) fn take(object: &mut Value, key: &str) -> Value {
    object.as_object_mut().and_then(|fields| fields.remove(key)).unwrap_or_default()
}

/// Appends an item to a list, which may be missing.
pub(crate) fn push(list: &mut Value, item: Value) {
    *list = items(list).iter().cloned().chain([item]).collect();
}

/// Returns the name of a container from its inspection.
pub(crate) fn container_name(container: &Value) -> &str {
    text(&container["Name"]).trim_start_matches('/')
}

/// Returns whether a container has a process, or gets one again by itself.
pub(crate) fn is_up(container: &Value) -> bool {
    container["State"]["Running"] == true || container["State"]["Restarting"] == true
}

/// Encodes a value for the query of a URL.
pub(crate) fn encode(value: &str) -> String {
    form_urlencoded::byte_serialize(value.as_bytes()).collect()
}
