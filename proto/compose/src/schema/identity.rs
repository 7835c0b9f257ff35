//! Identity functions, which decide whether two list items are duplicates.

use crate::node::{Node, Value};
use crate::value::scalar_to_string;

/// Returns the value of `key` as a string.
fn field(node: &Node, key: &str) -> Option<String> {
    node.get(key).and_then(|node| scalar_to_string(&node.value))
}

/// Identifies a string by the part before its first `=`.
pub(crate) fn up_to_equals(node: &Node) -> String {
    let text = if let Value::Text(text) = &node.value { text.as_str() } else { "" };
    text.split('=').next().unwrap_or_default().to_owned()
}

/// Identifies an item by its entire value.
pub(crate) fn whole(node: &Node) -> String {
    node.to_json().to_string()
}

/// Identifies an item by its path in the container.
pub(crate) fn target(node: &Node) -> String {
    field(node, "target").or_else(|| field(node, "source")).unwrap_or_default()
}

pub(crate) fn secret(node: &Node) -> String {
    field(node, "target").unwrap_or_else(|| format!("/run/secrets/{}", field(node, "source").unwrap_or_default()))
}

pub(crate) fn config(node: &Node) -> String {
    field(node, "target").unwrap_or_else(|| format!("/{}", field(node, "source").unwrap_or_default()))
}

pub(crate) fn path(node: &Node) -> String {
    field(node, "path").unwrap_or_default()
}

pub(crate) fn subnet(node: &Node) -> String {
    field(node, "subnet").unwrap_or_default()
}

pub(crate) fn host(node: &Node) -> String {
    ["name", "address"].map(|key| field(node, key).unwrap_or_default()).join("=")
}

/// Identifies a port by all its addressing fields, because one container port may be published on
/// several host ports.
pub(crate) fn port(node: &Node) -> String {
    let usual = [("host_ip", "0.0.0.0"), ("published", ""), ("target", ""), ("protocol", "tcp")];
    usual.map(|(key, usual)| field(node, key).unwrap_or_else(|| usual.to_owned())).join(" ")
}
