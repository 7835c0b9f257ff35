//! The schema of the `build` and `develop` sections of a service. The cluster builds images from
//! `build` (see `stack/build.rs`); `develop` is accepted but not used.

use super::words::{FLAG, LIST, SET, SETS, SIZE, TEXT};
use super::{Repeat, Shape, Table, mount, service};
use crate::node::{Node, Value};
use crate::short;
use crate::value::printed;

/// The schema of `build`.
pub(super) const BUILD: Shape = Shape::Short(short::build, &Shape::Object(&TABLE));

static TABLE: Table = Table::new(&[
    ("context", Shape::Context),
    ("dockerfile", TEXT),
    ("dockerfile_inline", TEXT),
    ("entitlements", LIST),
    ("args", Shape::Variables),
    ("ssh", Shape::Before(keys, &SET)),
    ("labels", Shape::Labels),
    ("cache_from", LIST),
    ("cache_to", LIST),
    ("no_cache", FLAG),
    ("additional_contexts", Shape::Before(contexts, &Shape::Map(&Shape::Context))),
    ("network", TEXT),
    ("provenance", Shape::Before(as_text, &TEXT)),
    ("sbom", Shape::Before(as_text, &TEXT)),
    ("pull", FLAG),
    ("target", TEXT),
    ("shm_size", SIZE),
    ("extra_hosts", service::HOSTS),
    ("isolation", TEXT),
    ("privileged", FLAG),
    ("secrets", mount::SECRETS),
    ("tags", SET),
    ("ulimits", service::LIMITS),
    ("platforms", LIST),
])
.usual(&[("context", ".")]);

/// The schema of `develop`.
pub(super) const DEVELOP: Shape = Shape::Maybe(&Shape::Object(&WATCHES));
static WATCHES: Table = Table::new(&[("watch", Shape::List(&Shape::Object(&WATCH), Repeat::Keep))]);

static WATCH: Table = Table::new(&[
    ("path", Shape::Path),
    ("action", Shape::OneOf(&["rebuild", "sync", "restart", "sync+restart", "sync+exec"])),
    ("target", TEXT),
    ("exec", Shape::Object(&service::HOOK)),
    ("include", SETS),
    ("ignore", SETS),
    ("initial_sync", FLAG),
])
.needs(&["path", "action"]);

/// Converts a map of key paths to a list of `key=path`.
fn keys(node: Node) -> Node {
    let Value::Map(map) = &node.value else { return node };
    let text = |(key, path): (&String, &Node)| path.child(Value::Text(path.text().map_or(key.clone(), |path| format!("{key}={path}"))));
    node.with(Value::List(map.iter().map(text).collect()))
}

/// Converts a list of `name=context` to a map.
fn contexts(node: Node) -> Node {
    let Value::List(list) = &node.value else { return node };
    let pair = |item: &Node| {
        let (name, context) = item.text()?.split_once('=')?;
        Some((name.to_owned(), item.child(Value::Text(context.to_owned()))))
    };
    let pairs: Option<_> = list.iter().map(pair).collect();
    pairs.map_or(node.clone(), |pairs| node.with(Value::Map(pairs)))
}

fn as_text(node: Node) -> Node {
    printed(&node.value).map_or(node.clone(), |text| node.with(Value::Text(text)))
}
