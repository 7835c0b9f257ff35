//! The schema of a service's volumes, secrets and configs.

use super::words::{BOOL, MODE, SIZE, TEXT};
use super::{Duplicates, ObjectSchema, Schema, identity};
use crate::node::{Map, Value};
use crate::path::{PathBase, clean};
use crate::short_syntax;

/// `volumes` of a service.
pub(super) const VOLUMES: Schema = Schema::List(
    &Schema::Short(short_syntax::mount, &Schema::Postprocess(&Schema::Object(&VOLUME), resolve)),
    Duplicates::Replace(identity::target),
);

/// `secrets` of a service.
pub(super) const SECRETS: Schema = Schema::List(&REFERENCE, Duplicates::Replace(identity::secret));
/// `configs` of a service.
pub(super) const CONFIGS: Schema = Schema::List(&REFERENCE, Duplicates::Replace(identity::config));
const REFERENCE: Schema = Schema::Short(short_syntax::reference, &Schema::Object(&FILE));

static FILE: ObjectSchema = ObjectSchema::new(&[("source", TEXT), ("target", TEXT), ("uid", TEXT), ("gid", TEXT), ("mode", MODE)]);

static VOLUME: ObjectSchema = ObjectSchema::new(&[
    ("type", Schema::OneOf(&["bind", "volume", "tmpfs", "cluster", "npipe", "image"])),
    ("source", TEXT),
    ("target", TEXT),
    ("read_only", BOOL),
    ("consistency", TEXT),
    ("bind", Schema::Object(&BIND)),
    ("volume", Schema::Object(&NAMED)),
    ("tmpfs", Schema::Object(&TMPFS)),
    ("image", Schema::Object(&IMAGE)),
])
.required(&["type", "target"]);

static BIND: ObjectSchema = ObjectSchema::new(&[
    ("propagation", TEXT),
    ("create_host_path", BOOL),
    ("recursive", Schema::OneOf(&["enabled", "disabled", "writable", "readonly"])),
    ("selinux", Schema::OneOf(&["z", "Z"])),
]);

static NAMED: ObjectSchema = ObjectSchema::new(&[("labels", Schema::Labels), ("nocopy", BOOL), ("subpath", TEXT)]);
static TMPFS: ObjectSchema = ObjectSchema::new(&[("size", SIZE), ("mode", MODE)]);
static IMAGE: ObjectSchema = ObjectSchema::new(&[("subpath", TEXT)]);

/// Cleans the target path, and makes a bind mount's source absolute. A volume's source is a name
/// and is left unchanged.
fn resolve(map: &mut Map, base: &PathBase) -> Result<(), String> {
    if let Some(Value::Text(target)) = map.get_mut("target").map(|node| &mut node.value) {
        *target = clean(target);
    }
    if map.get("type").and_then(|node| node.text()) != Some("bind") {
        return Ok(());
    }
    let Some(node) = map.get_mut("source") else { return Err("a bind mount needs a source".to_owned()) };
    let Value::Text(source) = &mut node.value else { return Err("a bind mount needs a source".to_owned()) };
    let is_relative = base.is_relative(source);
    *source = base.absolute(source);
    let is_relative = node.child(Value::Bool(is_relative));
    map.insert("#relative".to_owned(), is_relative);
    Ok(())
}
