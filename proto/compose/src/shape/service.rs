//! The schema of a service.

use serde_json::{Value as Json, json};

use super::words::{FLAG, LIMIT, NUMBER, PERIOD, SET, SETS, SINGLE, SIZE, TEXT, UNIQUE, WHOLE, WORD};
use super::{Merge, Repeat, Shape, Table, build, deploy, identity, mount, words};
use crate::node::{Node, Value};
use crate::short;

/// A service.
pub(crate) const SERVICE: Shape = Shape::Object(&TABLE);

static TABLE: Table = Table::new(&[
    ("annotations", Shape::Labels),
    ("attach", FLAG),
    ("blkio_config", Shape::Object(&BLKIO)),
    ("build", build::BUILD),
    ("cap_add", SET),
    ("cap_drop", SET),
    ("cgroup", Shape::OneOf(&["host", "private"])),
    ("cgroup_parent", TEXT),
    ("command", COMMAND),
    ("configs", mount::CONFIGS),
    ("container_name", TEXT),
    ("cpu_count", WHOLE),
    ("cpu_percent", NUMBER),
    ("cpu_period", WHOLE),
    ("cpu_quota", WHOLE),
    ("cpu_rt_period", WHOLE),
    ("cpu_rt_runtime", WHOLE),
    ("cpu_shares", WHOLE),
    ("cpus", NUMBER),
    ("cpuset", TEXT),
    ("credential_spec", Shape::Object(&CREDENTIAL)),
    ("depends_on", Shape::Names(&Shape::Object(&DEPENDENCY), started)),
    ("deploy", deploy::DEPLOY),
    ("develop", build::DEVELOP),
    ("device_cgroup_rules", UNIQUE),
    ("devices", Shape::List(&Shape::Short(short::device, &Shape::Object(&DEVICE)), Repeat::Drop(identity::target))),
    ("dns", SETS),
    ("dns_opt", SET),
    ("dns_search", SETS),
    ("domainname", TEXT),
    ("entrypoint", COMMAND),
    ("env_file", Shape::Several(&Shape::Short(short::file, &Shape::Object(&ENV_FILE)), Repeat::Drop(identity::path))),
    ("environment", Shape::Variables),
    ("expose", Shape::List(&WORD, Repeat::Drop(identity::word))),
    ("extends", Shape::Short(short::extends, &Shape::Object(&EXTENDS))),
    ("external_links", UNIQUE),
    ("extra_hosts", HOSTS),
    ("gpus", deploy::GPUS),
    ("group_add", Shape::List(&WORD, Repeat::Refuse)),
    ("healthcheck", Shape::Object(&HEALTH)),
    ("hostname", TEXT),
    ("image", TEXT),
    ("init", FLAG),
    ("ipc", TEXT),
    ("isolation", TEXT),
    ("label_file", Shape::Several(&Shape::Path, Repeat::Drop(identity::word))),
    ("labels", Shape::Labels),
    ("links", SET),
    ("logging", Shape::Object(&LOGGING)),
    ("mac_address", TEXT),
    ("mem_limit", SIZE),
    ("mem_reservation", SIZE),
    ("mem_swappiness", LIMIT),
    ("memswap_limit", LIMIT),
    ("models", Shape::Names(&Shape::Maybe(&Shape::Object(&MODEL)), || Json::Null)),
    ("network_mode", TEXT),
    ("networks", Shape::Names(&Shape::Maybe(&Shape::Object(&ATTACHMENT)), || Json::Null)),
    ("oom_kill_disable", FLAG),
    ("oom_score_adj", WHOLE),
    ("pid", Shape::Maybe(&TEXT)),
    ("pids_limit", WHOLE),
    ("platform", TEXT),
    ("ports", Shape::List(&Shape::Short(short::port, &Shape::Object(&PORT)), Repeat::Drop(identity::port))),
    ("post_start", HOOKS),
    ("pre_stop", HOOKS),
    ("privileged", FLAG),
    ("profiles", SET),
    ("provider", Shape::Object(&PROVIDER)),
    ("pull_policy", TEXT),
    ("pull_refresh_after", TEXT),
    ("read_only", FLAG),
    ("restart", TEXT),
    ("runtime", TEXT),
    ("scale", WHOLE),
    ("secrets", mount::SECRETS),
    ("security_opt", UNIQUE),
    ("shm_size", SIZE),
    ("stdin_open", FLAG),
    ("stop_grace_period", PERIOD),
    ("stop_signal", TEXT),
    ("storage_opt", Shape::Options),
    ("sysctls", Shape::Labels),
    ("tmpfs", SETS),
    ("tty", FLAG),
    ("ulimits", LIMITS),
    ("use_api_socket", FLAG),
    ("user", TEXT),
    ("userns_mode", TEXT),
    ("uts", TEXT),
    ("volumes", mount::VOLUMES),
    ("volumes_from", UNIQUE),
    ("working_dir", TEXT),
]);

const COMMAND: Shape = Shape::Maybe(&Shape::Command(crate::value::words));

static HEALTH: Table = Table::new(&[
    ("disable", FLAG),
    ("interval", PERIOD),
    ("retries", WHOLE),
    ("test", Shape::Command(|text| Ok(vec!["CMD-SHELL".to_owned(), text.to_owned()]))),
    ("timeout", PERIOD),
    ("start_period", PERIOD),
    ("start_interval", PERIOD),
]);

static LOGGING: Table = Table::new(&[("driver", TEXT), ("options", Shape::Options)]).merge(Merge::Driver);

static DEPENDENCY: Table = Table::new(&[
    ("condition", Shape::OneOf(&["service_started", "service_healthy", "service_completed_successfully"])),
    ("restart", FLAG),
    ("required", FLAG),
])
.needs(&["condition"])
.usual(&[("required", "true")]);

static EXTENDS: Table = Table::new(&[("service", TEXT), ("file", Shape::Path)]).needs(&["service"]);
static ENV_FILE: Table =
    Table::new(&[("path", Shape::Path), ("format", TEXT), ("required", FLAG)]).needs(&["path"]).usual(&[("required", "true")]);

static PORT: Table = Table::new(&[
    ("name", TEXT),
    ("mode", TEXT),
    ("host_ip", TEXT),
    ("target", words::PORT),
    ("published", WORD),
    ("protocol", TEXT),
    ("app_protocol", TEXT),
])
.needs(&["target"])
.usual(&[("mode", "ingress"), ("protocol", "tcp")]);

static ATTACHMENT: Table = Table::new(&[
    ("aliases", SET),
    ("interface_name", TEXT),
    ("ipv4_address", TEXT),
    ("ipv6_address", TEXT),
    ("link_local_ips", SET),
    ("mac_address", TEXT),
    ("driver_opts", Shape::Options),
    ("priority", WHOLE),
    ("gw_priority", WHOLE),
]);

static MODEL: Table = Table::new(&[("endpoint_var", TEXT), ("model_var", TEXT)]);
static DEVICE: Table = Table::new(&[("source", TEXT), ("target", TEXT), ("permissions", TEXT)]).needs(&["source"]);
static CREDENTIAL: Table = Table::new(&[("config", TEXT), ("file", TEXT), ("registry", TEXT)]);
static PROVIDER: Table = Table::new(&[("type", TEXT), ("options", Shape::Map(&Shape::Several(&SINGLE, Repeat::Keep)))]).needs(&["type"]);

const HOOKS: Shape = Shape::List(&Shape::Object(&HOOK), Repeat::Keep);
pub(super) static HOOK: Table =
    Table::new(&[("command", COMMAND), ("user", TEXT), ("privileged", FLAG), ("working_dir", TEXT), ("environment", Shape::Variables)])
        .needs(&["command"]);

/// The schema of `ulimits`: a single number, or soft and hard limits.
pub(super) const LIMITS: Shape = Shape::Map(&Shape::Either(&WHOLE, &Shape::Object(&ULIMIT)));
static ULIMIT: Table = Table::new(&[("soft", WHOLE), ("hard", WHOLE)]).needs(&["soft", "hard"]).merge(Merge::Whole);

static BLKIO: Table = Table::new(&[
    ("weight", WHOLE),
    ("weight_device", Shape::List(&Shape::Object(&WEIGHT), Repeat::Keep)),
    ("device_read_bps", RATES),
    ("device_read_iops", RATES),
    ("device_write_bps", RATES),
    ("device_write_iops", RATES),
]);
static WEIGHT: Table = Table::new(&[("path", TEXT), ("weight", WHOLE)]);
const RATES: Shape = Shape::List(&Shape::Object(&RATE), Repeat::Keep);
static RATE: Table = Table::new(&[("path", TEXT), ("rate", SIZE)]);

/// The schema of `extra_hosts`.
pub(super) const HOSTS: Shape =
    Shape::Before(hosts, &Shape::List(&Shape::Short(short::host, &Shape::Object(&HOST)), Repeat::Drop(identity::host)));
static HOST: Table = Table::new(&[("name", TEXT), ("address", TEXT)]);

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
fn started() -> Json {
    json!({ "condition": "service_started", "required": true })
}
