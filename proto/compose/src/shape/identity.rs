//! When two values of a list are the same thing.

use crate::node::{Node, Value};
use crate::value::printed;

/// The value of a key as text.
fn field(node: &Node, key: &str) -> Option<String> {
    node.get(key).and_then(|node| printed(&node.value))
}

/// A text counts up to its `=`.
pub(crate) fn word(node: &Node) -> String {
    let text = if let Value::Text(text) = &node.value { text.as_str() } else { "" };
    text.split('=').next().unwrap_or_default().to_owned()
}

/// All that it says.
pub(crate) fn whole(node: &Node) -> String {
    node.to_json().to_string()
}

/// A path in the container.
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

/// The same port of the container may be published at several ones of the host.
pub(crate) fn port(node: &Node) -> String {
    let usual = [("host_ip", "0.0.0.0"), ("published", ""), ("target", ""), ("protocol", "tcp")];
    usual.map(|(key, usual)| field(node, key).unwrap_or_else(|| usual.to_owned())).join(" ")
}
