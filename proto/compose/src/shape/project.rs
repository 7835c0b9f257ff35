//! The schema of a file's top level: networks, volumes, secrets, configs and models.

use super::words::{FLAG, LIST, TEXT, WHOLE};
use super::{Repeat, SERVICE, Shape, Table, identity};
use crate::node::{Map, Value};
use crate::path::Base;
use crate::short;

/// A whole file.
pub(crate) static PROJECT: Table = Table::new(&[
    ("version", Shape::Any),
    ("name", TEXT),
    ("include", Shape::List(&Shape::Short(short::file, &Shape::Object(&INCLUDE)), Repeat::Keep)),
    ("services", Shape::Map(&SERVICE)),
    ("networks", Shape::Map(&Shape::Plain(&Shape::After(&Shape::Object(&NETWORK), external)))),
    ("volumes", Shape::Map(&Shape::Plain(&Shape::After(&Shape::Object(&VOLUME), volume)))),
    ("secrets", Shape::Map(&Shape::After(&Shape::Object(&SECRET), external))),
    ("configs", Shape::Map(&Shape::After(&Shape::Object(&CONFIG), external))),
    ("models", Shape::Map(&Shape::Object(&MODEL))),
]);

static INCLUDE: Table = Table::new(&[
    ("path", Shape::Several(&Shape::Path, Repeat::Keep)),
    ("env_file", Shape::Several(&Shape::Path, Repeat::Keep)),
    ("project_directory", Shape::Path),
])
.needs(&["path"]);

static NETWORK: Table = Table::new(&[
    ("name", TEXT),
    ("driver", TEXT),
    ("driver_opts", Shape::Options),
    ("ipam", Shape::Object(&IPAM)),
    ("external", EXTERNAL),
    ("internal", FLAG),
    ("enable_ipv4", FLAG),
    ("enable_ipv6", FLAG),
    ("attachable", FLAG),
    ("labels", Shape::Labels),
]);

static IPAM: Table = Table::new(&[
    ("driver", TEXT),
    ("config", Shape::List(&Shape::Object(&POOL), Repeat::Join(identity::subnet))),
    ("options", Shape::Options),
]);

static POOL: Table = Table::new(&[("subnet", TEXT), ("ip_range", TEXT), ("gateway", TEXT), ("aux_addresses", Shape::Options)]);

static VOLUME: Table =
    Table::new(&[("name", TEXT), ("driver", TEXT), ("driver_opts", Shape::Options), ("external", EXTERNAL), ("labels", Shape::Labels)]);

static SECRET: Table = Table::new(&[
    ("name", TEXT),
    ("environment", TEXT),
    ("file", Shape::Path),
    ("external", EXTERNAL),
    ("labels", Shape::Labels),
    ("driver", TEXT),
    ("driver_opts", Shape::Options),
    ("template_driver", TEXT),
]);

static CONFIG: Table = Table::new(&[
    ("name", TEXT),
    ("content", TEXT),
    ("environment", TEXT),
    ("file", Shape::Path),
    ("external", EXTERNAL),
    ("labels", Shape::Labels),
    ("template_driver", TEXT),
]);

static MODEL: Table = Table::new(&[("name", TEXT), ("model", TEXT), ("context_size", WHOLE), ("runtime_flags", LIST)]).needs(&["model"]);

/// A boolean, or the legacy form that contains a name.
const EXTERNAL: Shape = Shape::Either(&FLAG, &Shape::Object(&OLD_EXTERNAL));
static OLD_EXTERNAL: Table = Table::new(&[("name", TEXT)]);

/// Converts the legacy form of `external` to the current one.
fn external(map: &mut Map, _: &Base) -> Result<(), String> {
    let Some(external) = map.get_mut("external") else { return Ok(()) };
    let Value::Map(old) = external.value.clone() else { return Ok(()) };
    external.value = Value::Flag(true);
    let Some(name) = old.get("name").cloned() else { return Ok(()) };
    let other = map.insert("name".to_owned(), name.clone()).filter(|other| other.value != name.value);
    if other.is_some() { Err("\"name\" and \"external.name\" conflict; use only \"name\"".to_owned()) } else { Ok(()) }
}

/// Makes the device path absolute if a `local` volume binds a host directory.
fn volume(map: &mut Map, base: &Base) -> Result<(), String> {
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
