//! The short forms of things: a text that says in one line what a map says in several. Each becomes the map, or several of them.

mod mount;
mod port;

use serde_json::{Value as Json, json};

pub(crate) use mount::mount;
pub(crate) use port::port;

/// Reads a short form. What is wrong with it is said so that it can follow its path.
pub(crate) type Expand = fn(&str) -> Result<Vec<Json>, String>;

/// A form that is one field of the map.
macro_rules! field {
    ($($(#[$about:meta])* $name:ident: $field:literal,)*) => {$(
        $(#[$about])*
        pub(crate) fn $name(text: &str) -> Result<Vec<Json>, String> {
            Ok(vec![json!({ $field: text })])
        }
    )*};
}

field! {
    /// `env_file: .env`, `include: [other.yaml]`
    file: "path",
    /// `build: ./folder`
    build: "context",
    /// `extends: base`
    extends: "service",
    /// `secrets: [password]`
    reference: "source",
    /// `gpus: all`
    gpus: "count",
}

/// `host[:container[:permissions]]`, or the name of a device that a driver knows.
pub(crate) fn device(text: &str) -> Result<Vec<Json>, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, permissions) = match *parts.as_slice() {
        [source] => (source, source, "rwm"),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => return Err(format!("\"{text}\" has more than three parts")),
    };
    let target = if target.is_empty() { source } else { target };
    Ok(vec![json!({ "source": source, "target": target, "permissions": permissions })])
}

/// `name=address` or `name:address`. A name may have several addresses.
pub(crate) fn host(text: &str) -> Result<Vec<Json>, String> {
    let (name, addresses) = text.split_once('=').or_else(|| text.split_once(':')).ok_or_else(|| format!("\"{text}\" has no address"))?;
    if name.is_empty() || name.contains(':') {
        return Err(format!("\"{name}\" is no name of a host"));
    }
    let bare = |address: &str| address.strip_prefix('[').and_then(|address| address.strip_suffix(']')).unwrap_or(address).to_owned();
    Ok(addresses.split(',').map(|address| json!({ "name": name, "address": bare(address) })).collect())
}
