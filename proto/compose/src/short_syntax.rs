//! Expands Compose's short syntax. Each one-line string becomes one or more maps in the long
//! syntax.

mod mount;
mod port;

use serde_json::{Value as Json, json};

use crate::limits::{MAX_HOST_ADDRESSES, MAX_NAME_BYTES};

pub(crate) use mount::mount;
pub(crate) use port::port;

/// A function that expands short syntax. Its error message is shown after the value's path.
pub(crate) type Expand = fn(&str) -> Result<Vec<Json>, String>;

/// Defines expanders for short forms that set a single field of the map.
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
    /// `build: ./dir`
    build: "context",
    /// `extends: base`
    extends: "service",
    /// `secrets: [password]`
    reference: "source",
    /// `gpus: all`
    gpus: "count",
}

/// Expands `host[:container[:permissions]]`, or a CDI device name.
pub(crate) fn device(text: &str) -> Result<Vec<Json>, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, permissions) = match *parts.as_slice() {
        [source] => (source, source, "rwm"),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => return Err(format!("\"{text}\" has too many colons")),
    };
    let target = if target.is_empty() { source } else { target };
    Ok(vec![json!({ "source": source, "target": target, "permissions": permissions })])
}

/// Expands `name=address` or `name:address`. A name may have several comma-separated addresses.
pub(crate) fn host(text: &str) -> Result<Vec<Json>, String> {
    let (name, addresses) = text.split_once('=').or_else(|| text.split_once(':')).ok_or_else(|| format!("\"{text}\" has no address"))?;
    if name.is_empty() || name.len() > MAX_NAME_BYTES || name.contains(':') {
        return Err(format!("\"{name}\" is not a valid hostname"));
    }
    if addresses.split(',').count() > MAX_HOST_ADDRESSES {
        return Err(format!("\"{name}\" has more than {MAX_HOST_ADDRESSES} addresses"));
    }
    let bare = |address: &str| address.strip_prefix('[').and_then(|address| address.strip_suffix(']')).unwrap_or(address).to_owned();
    Ok(addresses.split(',').map(|address| json!({ "name": name, "address": bare(address) })).collect())
}
