//! The schema of the `deploy` section of a service.

use super::words::{COUNT, LIST, NUMBER, PERIOD, SET, SIZE, TEXT, WHOLE};
use super::{Repeat, Shape, Table, identity};
use crate::short;

/// The schema of `deploy`.
pub(super) const DEPLOY: Shape = Shape::Maybe(&Shape::Object(&TABLE));

static TABLE: Table = Table::new(&[
    ("mode", TEXT),
    ("endpoint_mode", TEXT),
    ("replicas", WHOLE),
    ("labels", Shape::Labels),
    ("rollback_config", Shape::Object(&UPDATE)),
    ("update_config", Shape::Object(&UPDATE)),
    ("resources", Shape::Object(&RESOURCES)),
    ("restart_policy", Shape::Object(&RESTART)),
    ("placement", Shape::Object(&PLACEMENT)),
]);

static UPDATE: Table = Table::new(&[
    ("parallelism", WHOLE),
    ("delay", PERIOD),
    ("failure_action", TEXT),
    ("monitor", PERIOD),
    ("max_failure_ratio", NUMBER),
    ("order", Shape::OneOf(&["start-first", "stop-first"])),
]);

static RESTART: Table = Table::new(&[("condition", TEXT), ("delay", PERIOD), ("max_attempts", WHOLE), ("window", PERIOD)]);

static PLACEMENT: Table = Table::new(&[
    ("constraints", LIST),
    ("preferences", Shape::List(&Shape::Object(&PREFERENCE), Repeat::Keep)),
    ("max_replicas_per_node", WHOLE),
]);
static PREFERENCE: Table = Table::new(&[("spread", TEXT)]);

static RESOURCES: Table = Table::new(&[("limits", Shape::Object(&LIMITS)), ("reservations", Shape::Object(&RESERVATIONS))]);
static LIMITS: Table = Table::new(&[("cpus", NUMBER), ("memory", SIZE), ("pids", WHOLE)]);
static RESERVATIONS: Table = Table::new(&[
    ("cpus", NUMBER),
    ("memory", SIZE),
    ("generic_resources", Shape::List(&Shape::Object(&GENERIC), Repeat::Keep)),
    ("devices", Shape::List(&Shape::Object(&DEVICE), Repeat::Keep)),
]);

static GENERIC: Table = Table::new(&[("discrete_resource_spec", Shape::Object(&DISCRETE))]);
static DISCRETE: Table = Table::new(&[("kind", TEXT), ("value", WHOLE)]);

/// The schema of `gpus`.
pub(super) const GPUS: Shape = Shape::Several(&Shape::Short(short::gpus, &Shape::Object(&GPU)), Repeat::Drop(identity::whole));

static DEVICE: Table = Table::new(DEVICE_KEYS).needs(&["capabilities"]);
static GPU: Table = Table::new(DEVICE_KEYS);
const DEVICE_KEYS: &[(&str, Shape)] =
    &[("capabilities", SET), ("count", COUNT), ("device_ids", SET), ("driver", TEXT), ("options", Shape::Labels)];
