//! The schema of the `build` and `develop` sections of a service. The cluster builds images from
//! `build` (see `stack/build.rs`); `develop` is accepted but not used.

use super::words::{BOOL, LIST, SET, SIZE, STRING_OR_SET, TEXT};
use super::{Duplicates, ObjectSchema, Schema, mount, service};
use crate::node::{Node, Value};
use crate::short_syntax;
use crate::value::scalar_to_string;

/// The schema of `build`.
pub(super) const BUILD: Schema = Schema::Short(short_syntax::build, &Schema::Object(&TABLE));

static TABLE: ObjectSchema = ObjectSchema::new(&[
    ("context", Schema::Context),
    ("dockerfile", TEXT),
    ("dockerfile_inline", TEXT),
    ("entitlements", LIST),
    ("args", Schema::Variables),
    ("ssh", Schema::Preprocess(ssh_map_to_list, &SET)),
    ("labels", Schema::Labels),
    ("cache_from", LIST),
    ("cache_to", LIST),
    ("no_cache", BOOL),
    ("additional_contexts", Schema::Preprocess(context_list_to_map, &Schema::Map(&Schema::Context))),
    ("network", TEXT),
    ("provenance", Schema::Preprocess(as_text, &TEXT)),
    ("sbom", Schema::Preprocess(as_text, &TEXT)),
    ("pull", BOOL),
    ("target", TEXT),
    ("shm_size", SIZE),
    ("extra_hosts", service::HOSTS),
    ("isolation", TEXT),
    ("privileged", BOOL),
    ("secrets", mount::SECRETS),
    ("tags", SET),
    ("ulimits", service::LIMITS),
    ("platforms", LIST),
])
.defaults(&[("context", ".")]);

/// The schema of `develop`.
pub(super) const DEVELOP: Schema = Schema::Nullable(&Schema::Object(&WATCHES));
static WATCHES: ObjectSchema = ObjectSchema::new(&[("watch", Schema::List(&Schema::Object(&WATCH), Duplicates::Keep))]);

static WATCH: ObjectSchema = ObjectSchema::new(&[
    ("path", Schema::Path),
    ("action", Schema::OneOf(&["rebuild", "sync", "restart", "sync+restart", "sync+exec"])),
    ("target", TEXT),
    ("exec", Schema::Object(&service::HOOK)),
    ("include", STRING_OR_SET),
    ("ignore", STRING_OR_SET),
    ("initial_sync", BOOL),
])
.required(&["path", "action"]);

/// Converts an `ssh` map from key ID to path into a list of `key=path`.
fn ssh_map_to_list(node: Node) -> Node {
    let Value::Map(map) = &node.value else { return node };
    let text = |(key, path): (&String, &Node)| path.child(Value::Text(path.text().map_or(key.clone(), |path| format!("{key}={path}"))));
    node.with(Value::List(map.iter().map(text).collect()))
}

/// Converts a list of `name=context` to a map.
fn context_list_to_map(node: Node) -> Node {
    let Value::List(list) = &node.value else { return node };
    let pair = |item: &Node| {
        let (name, context) = item.text()?.split_once('=')?;
        Some((name.to_owned(), item.child(Value::Text(context.to_owned()))))
    };
    let pairs: Option<_> = list.iter().map(pair).collect();
    pairs.map_or(node.clone(), |pairs| node.with(Value::Map(pairs)))
}

fn as_text(node: Node) -> Node {
    scalar_to_string(&node.value).map_or(node.clone(), |text| node.with(Value::Text(text)))
}
