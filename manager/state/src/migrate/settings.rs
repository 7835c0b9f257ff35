//! Format 28 moves a service's alert and backup settings from JSON in two labels to fields.
//!
//! A label that does not parse had no effect, and stays an ordinary label.

use std::collections::BTreeMap;

use rmpv::Value;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::parts;
use super::tree::{each, map, set, take, text};
use crate::codec;

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Alerts {
    off: bool,
    cpu: Option<String>,
    memory: Option<String>,
    error_rate: Option<String>,
    latency: Option<String>,
    r#for: Option<String>,
    log_patterns: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Backups {
    enabled: Option<bool>,
    schedule: Option<String>,
    retention: Option<Retention>,
    max_pause: Option<String>,
    live: Option<bool>,
    dump: Option<Dump>,
    verify: Option<String>,
    verify_start: Option<bool>,
    verify_command: Option<Vec<String>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Retention {
    last: u32,
    hourly: u32,
    daily: u32,
    weekly: u32,
    monthly: u32,
    yearly: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Dump {
    command: Vec<String>,
    restore: Vec<String>,
}

pub(super) fn apply(data: &mut Value) {
    parts::service_specs(data, &mut |spec| {
        move_label::<Alerts>(spec, "cluster.alert-policy", "alerts");
        move_label::<BTreeMap<String, Backups>>(spec, "cluster.backup", "backups");
    });
}

fn move_label<T: Serialize + DeserializeOwned>(spec: &mut Value, label: &str, field: &str) {
    let Some(value) = parse::<T>(text(&spec["labels"], label)) else { return };
    each(spec, "labels", &mut |labels| drop(take(labels, label)));
    if spec["settings"].is_nil() {
        set(spec, "settings", map([]));
    }
    each(spec, "settings", &mut |settings| set(settings, field, value.clone()));
}

fn parse<T: Serialize + DeserializeOwned>(json: &str) -> Option<Value> {
    let mut bytes = Vec::new();
    codec::write(&mut bytes, &serde_json::from_str::<T>(json).ok()?).ok()?;
    rmpv::decode::read_value(&mut bytes.as_slice()).ok()
}
