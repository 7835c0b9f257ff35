//! The schema of a service.

use serde_json::{Value as Json, json};

use super::words::{BOOL, DURATION, INTEGER, LIMIT, NUMBER, SCALAR, SET, SIZE, STRING_OR_SET, TEXT, TEXT_OR_NUMBER, UNIQUE};
use super::{Duplicates, MergeStrategy, ObjectSchema, Schema, build, deploy, identity, mount, words};
use crate::node::{Node, Value};
use crate::short_syntax;

/// A service.
pub(crate) const SERVICE: Schema = Schema::Object(&TABLE);

static TABLE: ObjectSchema = ObjectSchema::new(&[
    ("annotations", Schema::Labels),
    ("attach", BOOL),
    ("blkio_config", Schema::Object(&BLKIO)),
    ("build", build::BUILD),
    ("cap_add", SET),
    ("cap_drop", SET),
    ("cgroup", Schema::OneOf(&["host", "private"])),
    ("cgroup_parent", TEXT),
    ("command", COMMAND),
    ("configs", mount::CONFIGS),
    ("container_name", TEXT),
    ("cpu_count", INTEGER),
    ("cpu_percent", NUMBER),
    ("cpu_period", INTEGER),
    ("cpu_quota", INTEGER),
    ("cpu_rt_period", INTEGER),
    ("cpu_rt_runtime", INTEGER),
    ("cpu_shares", INTEGER),
    ("cpus", NUMBER),
    ("cpuset", TEXT),
    ("credential_spec", Schema::Object(&CREDENTIAL)),
    ("depends_on", Schema::Names(&Schema::Object(&DEPENDENCY), default_dependency)),
    ("deploy", deploy::DEPLOY),
    ("develop", build::DEVELOP),
    ("device_cgroup_rules", UNIQUE),
    ("devices", Schema::List(&Schema::Short(short_syntax::device, &Schema::Object(&DEVICE)), Duplicates::Replace(identity::target))),
    ("dns", STRING_OR_SET),
    ("dns_opt", SET),
    ("dns_search", STRING_OR_SET),
    ("domainname", TEXT),
    ("entrypoint", COMMAND),
    ("env_file", Schema::OneOrMany(&Schema::Short(short_syntax::file, &Schema::Object(&ENV_FILE)), Duplicates::Replace(identity::path))),
    ("environment", Schema::Variables),
    ("expose", Schema::List(&TEXT_OR_NUMBER, Duplicates::Replace(identity::up_to_equals))),
    ("extends", Schema::Short(short_syntax::extends, &Schema::Object(&EXTENDS))),
    ("external_links", UNIQUE),
    ("extra_hosts", HOSTS),
    ("gpus", deploy::GPUS),
    ("group_add", Schema::List(&TEXT_OR_NUMBER, Duplicates::Reject)),
    ("healthcheck", Schema::Object(&HEALTH)),
    ("hostname", TEXT),
    ("image", TEXT),
    ("init", BOOL),
    ("ipc", TEXT),
    ("isolation", TEXT),
    ("label_file", Schema::OneOrMany(&Schema::Path, Duplicates::Replace(identity::up_to_equals))),
    ("labels", Schema::Labels),
    ("links", SET),
    ("logging", Schema::Object(&LOGGING)),
    ("mac_address", TEXT),
    ("mem_limit", SIZE),
    ("mem_reservation", SIZE),
    ("mem_swappiness", LIMIT),
    ("memswap_limit", LIMIT),
    ("models", Schema::Names(&Schema::Nullable(&Schema::Object(&MODEL)), || Json::Null)),
    ("network_mode", TEXT),
    ("networks", Schema::Names(&Schema::Nullable(&Schema::Object(&ATTACHMENT)), || Json::Null)),
    ("oom_kill_disable", BOOL),
    ("oom_score_adj", INTEGER),
    ("pid", Schema::Nullable(&TEXT)),
    ("pids_limit", INTEGER),
    ("platform", TEXT),
    ("ports", Schema::List(&Schema::Short(short_syntax::port, &Schema::Object(&PORT)), Duplicates::Replace(identity::port))),
    ("post_start", HOOKS),
    ("pre_stop", HOOKS),
    ("privileged", BOOL),
    ("profiles", SET),
    ("provider", Schema::Object(&PROVIDER)),
    ("pull_policy", TEXT),
    ("pull_refresh_after", TEXT),
    ("read_only", BOOL),
    ("restart", TEXT),
    ("runtime", TEXT),
    ("scale", INTEGER),
    ("secrets", mount::SECRETS),
    ("security_opt", UNIQUE),
    ("shm_size", SIZE),
    ("stdin_open", BOOL),
    ("stop_grace_period", DURATION),
    ("stop_signal", TEXT),
    ("storage_opt", Schema::Options),
    ("sysctls", Schema::Labels),
    ("tmpfs", STRING_OR_SET),
    ("tty", BOOL),
    ("ulimits", LIMITS),
    ("use_api_socket", BOOL),
    ("user", TEXT),
    ("userns_mode", TEXT),
    ("uts", TEXT),
    ("volumes", mount::VOLUMES),
    ("volumes_from", UNIQUE),
    ("working_dir", TEXT),
]);

const COMMAND: Schema = Schema::Nullable(&Schema::Command(crate::value::split_command));

static HEALTH: ObjectSchema = ObjectSchema::new(&[
    ("disable", BOOL),
    ("interval", DURATION),
    ("retries", INTEGER),
    ("test", Schema::Command(|text| Ok(vec!["CMD-SHELL".to_owned(), text.to_owned()]))),
    ("timeout", DURATION),
    ("start_period", DURATION),
    ("start_interval", DURATION),
]);

static LOGGING: ObjectSchema = ObjectSchema::new(&[("driver", TEXT), ("options", Schema::Options)]).merge(MergeStrategy::Driver);

static DEPENDENCY: ObjectSchema = ObjectSchema::new(&[
    ("condition", Schema::OneOf(&["service_started", "service_healthy", "service_completed_successfully"])),
    ("restart", BOOL),
    ("required", BOOL),
])
.required(&["condition"])
.defaults(&[("required", "true")]);

static EXTENDS: ObjectSchema = ObjectSchema::new(&[("service", TEXT), ("file", Schema::Path)]).required(&["service"]);
static ENV_FILE: ObjectSchema = ObjectSchema::new(&[("path", Schema::Path), ("format", TEXT), ("required", BOOL)])
    .required(&["path"])
    .defaults(&[("required", "true")]);

static PORT: ObjectSchema = ObjectSchema::new(&[
    ("name", TEXT),
    ("mode", TEXT),
    ("host_ip", TEXT),
    ("target", words::PORT),
    ("published", TEXT_OR_NUMBER),
    ("protocol", TEXT),
    ("app_protocol", TEXT),
])
.required(&["target"])
.defaults(&[("mode", "ingress"), ("protocol", "tcp")]);

static ATTACHMENT: ObjectSchema = ObjectSchema::new(&[
    ("aliases", SET),
    ("interface_name", TEXT),
    ("ipv4_address", TEXT),
    ("ipv6_address", TEXT),
    ("link_local_ips", SET),
    ("mac_address", TEXT),
    ("driver_opts", Schema::Options),
    ("priority", INTEGER),
    ("gw_priority", INTEGER),
]);

static MODEL: ObjectSchema = ObjectSchema::new(&[("endpoint_var", TEXT), ("model_var", TEXT)]);
static DEVICE: ObjectSchema = ObjectSchema::new(&[("source", TEXT), ("target", TEXT), ("permissions", TEXT)]).required(&["source"]);
static CREDENTIAL: ObjectSchema = ObjectSchema::new(&[("config", TEXT), ("file", TEXT), ("registry", TEXT)]);
static PROVIDER: ObjectSchema =
    ObjectSchema::new(&[("type", TEXT), ("options", Schema::Map(&Schema::OneOrMany(&SCALAR, Duplicates::Keep)))]).required(&["type"]);

const HOOKS: Schema = Schema::List(&Schema::Object(&HOOK), Duplicates::Keep);
pub(super) static HOOK: ObjectSchema = ObjectSchema::new(&[
    ("command", COMMAND),
    ("user", TEXT),
    ("privileged", BOOL),
    ("working_dir", TEXT),
    ("environment", Schema::Variables),
])
.required(&["command"]);

/// The schema of `ulimits`: a single number, or soft and hard limits.
pub(super) const LIMITS: Schema = Schema::Map(&Schema::Either(&INTEGER, &Schema::Object(&ULIMIT)));
static ULIMIT: ObjectSchema =
    ObjectSchema::new(&[("soft", INTEGER), ("hard", INTEGER)]).required(&["soft", "hard"]).merge(MergeStrategy::Whole);

static BLKIO: ObjectSchema = ObjectSchema::new(&[
    ("weight", INTEGER),
    ("weight_device", Schema::List(&Schema::Object(&WEIGHT), Duplicates::Keep)),
    ("device_read_bps", RATES),
    ("device_read_iops", RATES),
    ("device_write_bps", RATES),
    ("device_write_iops", RATES),
]);
static WEIGHT: ObjectSchema = ObjectSchema::new(&[("path", TEXT), ("weight", INTEGER)]);
const RATES: Schema = Schema::List(&Schema::Object(&RATE), Duplicates::Keep);
static RATE: ObjectSchema = ObjectSchema::new(&[("path", TEXT), ("rate", SIZE)]);

/// The schema of `extra_hosts`.
pub(super) const HOSTS: Schema = Schema::Preprocess(
    hosts,
    &Schema::List(&Schema::Short(short_syntax::host, &Schema::Object(&HOST)), Duplicates::Replace(identity::host)),
);
static HOST: ObjectSchema = ObjectSchema::new(&[("name", TEXT), ("address", TEXT)]);

/// Converts a map from hostname to one or more addresses into a list.
fn hosts(node: Node) -> Node {
    let Value::Map(map) = &node.value else { return node };
    let text = |name: &str, address: &Node| address.child(Value::Text(format!("{name}={}", address.text().unwrap_or_default())));
    let several = |(name, address): (&String, &Node)| match &address.value {
        Value::List(list) => list.iter().map(|address| text(name, address)).collect(),
        _ => vec![text(name, address)],
    };
    node.with(Value::List(map.iter().flat_map(several).collect()))
}

/// Returns the settings of a dependency that is given by name only.
fn default_dependency() -> Json {
    json!({ "condition": "service_started", "required": true })
}
