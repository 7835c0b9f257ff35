//! The schema of the `deploy` section of a service.

use super::words::{COUNT, DURATION, INTEGER, LIST, NUMBER, SET, SIZE, TEXT};
use super::{Duplicates, ObjectSchema, Schema, identity};
use crate::short_syntax;

/// The schema of `deploy`.
pub(super) const DEPLOY: Schema = Schema::Nullable(&Schema::Object(&TABLE));

static TABLE: ObjectSchema = ObjectSchema::new(&[
    ("mode", TEXT),
    ("endpoint_mode", TEXT),
    ("replicas", INTEGER),
    ("labels", Schema::Labels),
    ("rollback_config", Schema::Object(&UPDATE)),
    ("update_config", Schema::Object(&UPDATE)),
    ("resources", Schema::Object(&RESOURCES)),
    ("restart_policy", Schema::Object(&RESTART)),
    ("placement", Schema::Object(&PLACEMENT)),
]);

static UPDATE: ObjectSchema = ObjectSchema::new(&[
    ("parallelism", INTEGER),
    ("delay", DURATION),
    ("failure_action", TEXT),
    ("monitor", DURATION),
    ("max_failure_ratio", NUMBER),
    ("order", Schema::OneOf(&["start-first", "stop-first"])),
]);

static RESTART: ObjectSchema =
    ObjectSchema::new(&[("condition", TEXT), ("delay", DURATION), ("max_attempts", INTEGER), ("window", DURATION)]);

static PLACEMENT: ObjectSchema = ObjectSchema::new(&[
    ("constraints", LIST),
    ("preferences", Schema::List(&Schema::Object(&PREFERENCE), Duplicates::Keep)),
    ("max_replicas_per_node", INTEGER),
]);
static PREFERENCE: ObjectSchema = ObjectSchema::new(&[("spread", TEXT)]);

static RESOURCES: ObjectSchema = ObjectSchema::new(&[("limits", Schema::Object(&LIMITS)), ("reservations", Schema::Object(&RESERVATIONS))]);
static LIMITS: ObjectSchema = ObjectSchema::new(&[("cpus", NUMBER), ("memory", SIZE), ("pids", INTEGER)]);
static RESERVATIONS: ObjectSchema = ObjectSchema::new(&[
    ("cpus", NUMBER),
    ("memory", SIZE),
    ("generic_resources", Schema::List(&Schema::Object(&GENERIC), Duplicates::Keep)),
    ("devices", Schema::List(&Schema::Object(&DEVICE), Duplicates::Keep)),
]);

static GENERIC: ObjectSchema = ObjectSchema::new(&[("discrete_resource_spec", Schema::Object(&DISCRETE))]);
static DISCRETE: ObjectSchema = ObjectSchema::new(&[("kind", TEXT), ("value", INTEGER)]);

/// The schema of `gpus`.
pub(super) const GPUS: Schema =
    Schema::OneOrMany(&Schema::Short(short_syntax::gpus, &Schema::Object(&GPU)), Duplicates::Replace(identity::whole));

static DEVICE: ObjectSchema = ObjectSchema::new(DEVICE_KEYS).required(&["capabilities"]);
static GPU: ObjectSchema = ObjectSchema::new(DEVICE_KEYS);
const DEVICE_KEYS: &[(&str, Schema)] =
    &[("capabilities", SET), ("count", COUNT), ("device_ids", SET), ("driver", TEXT), ("options", Schema::Labels)];
