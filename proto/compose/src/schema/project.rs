//! The schema of a file's top level: networks, volumes, secrets, configs and models.

use super::words::{BOOL, INTEGER, LIST, TEXT};
use super::{Duplicates, ObjectSchema, SERVICE, Schema, identity};
use crate::node::{Map, Value};
use crate::path::PathBase;
use crate::short_syntax;

/// A whole file.
pub(crate) static PROJECT: ObjectSchema = ObjectSchema::new(&[
    ("version", Schema::Any),
    ("name", TEXT),
    ("include", Schema::List(&Schema::Short(short_syntax::file, &Schema::Object(&INCLUDE)), Duplicates::Keep)),
    ("services", Schema::Map(&SERVICE)),
    ("networks", Schema::Map(&Schema::NullAsEmpty(&Schema::Postprocess(&Schema::Object(&NETWORK), external)))),
    ("volumes", Schema::Map(&Schema::NullAsEmpty(&Schema::Postprocess(&Schema::Object(&VOLUME), volume)))),
    ("secrets", Schema::Map(&Schema::Postprocess(&Schema::Object(&SECRET), external))),
    ("configs", Schema::Map(&Schema::Postprocess(&Schema::Object(&CONFIG), external))),
    ("models", Schema::Map(&Schema::Object(&MODEL))),
]);

static INCLUDE: ObjectSchema = ObjectSchema::new(&[
    ("path", Schema::OneOrMany(&Schema::Path, Duplicates::Keep)),
    ("env_file", Schema::OneOrMany(&Schema::Path, Duplicates::Keep)),
    ("project_directory", Schema::Path),
])
.required(&["path"]);

static NETWORK: ObjectSchema = ObjectSchema::new(&[
    ("name", TEXT),
    ("driver", TEXT),
    ("driver_opts", Schema::Options),
    ("ipam", Schema::Object(&IPAM)),
    ("external", EXTERNAL),
    ("internal", BOOL),
    ("enable_ipv4", BOOL),
    ("enable_ipv6", BOOL),
    ("attachable", BOOL),
    ("labels", Schema::Labels),
]);

static IPAM: ObjectSchema = ObjectSchema::new(&[
    ("driver", TEXT),
    ("config", Schema::List(&Schema::Object(&POOL), Duplicates::Join(identity::subnet))),
    ("options", Schema::Options),
]);

static POOL: ObjectSchema =
    ObjectSchema::new(&[("subnet", TEXT), ("ip_range", TEXT), ("gateway", TEXT), ("aux_addresses", Schema::Options)]);

static VOLUME: ObjectSchema = ObjectSchema::new(&[
    ("name", TEXT),
    ("driver", TEXT),
    ("driver_opts", Schema::Options),
    ("external", EXTERNAL),
    ("labels", Schema::Labels),
]);

static SECRET: ObjectSchema = ObjectSchema::new(&[
    ("name", TEXT),
    ("environment", TEXT),
    ("file", Schema::Path),
    ("external", EXTERNAL),
    ("labels", Schema::Labels),
    ("driver", TEXT),
    ("driver_opts", Schema::Options),
    ("template_driver", TEXT),
]);

static CONFIG: ObjectSchema = ObjectSchema::new(&[
    ("name", TEXT),
    ("content", TEXT),
    ("environment", TEXT),
    ("file", Schema::Path),
    ("external", EXTERNAL),
    ("labels", Schema::Labels),
    ("template_driver", TEXT),
]);

static MODEL: ObjectSchema =
    ObjectSchema::new(&[("name", TEXT), ("model", TEXT), ("context_size", INTEGER), ("runtime_flags", LIST)]).required(&["model"]);

/// A boolean, or the legacy form that contains a name.
const EXTERNAL: Schema = Schema::Either(&BOOL, &Schema::Object(&OLD_EXTERNAL));
static OLD_EXTERNAL: ObjectSchema = ObjectSchema::new(&[("name", TEXT)]);

/// Converts the legacy form of `external` to the current one.
fn external(map: &mut Map, _: &PathBase) -> Result<(), String> {
    let Some(external) = map.get_mut("external") else { return Ok(()) };
    let Value::Map(old) = external.value.clone() else { return Ok(()) };
    external.value = Value::Bool(true);
    let Some(name) = old.get("name").cloned() else { return Ok(()) };
    let other = map.insert("name".to_owned(), name.clone()).filter(|other| other.value != name.value);
    if other.is_some() { Err("\"name\" and \"external.name\" conflict; use only \"name\"".to_owned()) } else { Ok(()) }
}

/// Makes the device path absolute if a `local` volume binds a host directory.
fn volume(map: &mut Map, base: &PathBase) -> Result<(), String> {
    let local = map.get("driver").and_then(|node| node.text()) == Some("local");
    if let Some(Value::Map(options)) = map.get_mut("driver_opts").map(|node| &mut node.value)
        && local
        && options.get("o").and_then(|node| node.text()) == Some("bind")
        && let Some(Value::Text(device)) = options.get_mut("device").map(|node| &mut node.value)
    {
        *device = base.absolute(device);
    }
    external(map, base)
}
