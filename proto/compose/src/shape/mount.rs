//! The schema of a service's volumes, secrets and configs.

use super::words::{FLAG, MODE, SIZE, TEXT};
use super::{Repeat, Shape, Table, identity};
use crate::node::{Map, Value};
use crate::path::{Base, clean};
use crate::short;

/// `volumes` of a service.
pub(super) const VOLUMES: Shape =
    Shape::List(&Shape::Short(short::mount, &Shape::After(&Shape::Object(&VOLUME), resolve)), Repeat::Drop(identity::target));

/// `secrets` of a service.
pub(super) const SECRETS: Shape = Shape::List(&REFERENCE, Repeat::Drop(identity::secret));
/// `configs` of a service.
pub(super) const CONFIGS: Shape = Shape::List(&REFERENCE, Repeat::Drop(identity::config));
const REFERENCE: Shape = Shape::Short(short::reference, &Shape::Object(&FILE));

static FILE: Table = Table::new(&[("source", TEXT), ("target", TEXT), ("uid", TEXT), ("gid", TEXT), ("mode", MODE)]);

static VOLUME: Table = Table::new(&[
    ("type", Shape::OneOf(&["bind", "volume", "tmpfs", "cluster", "npipe", "image"])),
    ("source", TEXT),
    ("target", TEXT),
    ("read_only", FLAG),
    ("consistency", TEXT),
    ("bind", Shape::Object(&BIND)),
    ("volume", Shape::Object(&NAMED)),
    ("tmpfs", Shape::Object(&TMPFS)),
    ("image", Shape::Object(&IMAGE)),
])
.needs(&["type", "target"]);

static BIND: Table = Table::new(&[
    ("propagation", TEXT),
    ("create_host_path", FLAG),
    ("recursive", Shape::OneOf(&["enabled", "disabled", "writable", "readonly"])),
    ("selinux", Shape::OneOf(&["z", "Z"])),
]);

static NAMED: Table = Table::new(&[("labels", Shape::Labels), ("nocopy", FLAG), ("subpath", TEXT)]);
static TMPFS: Table = Table::new(&[("size", SIZE), ("mode", MODE)]);
static IMAGE: Table = Table::new(&[("subpath", TEXT)]);

/// Cleans the target path, and makes a bind mount's source absolute. A volume's source is a name
/// and is left unchanged.
fn resolve(map: &mut Map, base: &Base) -> Result<(), String> {
    if let Some(Value::Text(target)) = map.get_mut("target").map(|node| &mut node.value) {
        *target = clean(target);
    }
    if map.get("type").and_then(|node| node.text()) != Some("bind") {
        return Ok(());
    }
    let Some(node) = map.get_mut("source") else { return Err("a bind mount needs a source".to_owned()) };
    let Value::Text(source) = &mut node.value else { return Err("a bind mount needs a source".to_owned()) };
    let is_relative = base.begins(source);
    *source = base.absolute(source);
    let is_relative = node.child(Value::Flag(is_relative));
    map.insert("#relative".to_owned(), is_relative);
    Ok(())
}
