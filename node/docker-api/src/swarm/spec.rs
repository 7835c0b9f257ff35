//! Docker's `ServiceSpec`, both ways. A client reads a whole spec, changes a part and sends all back: nothing may be lost on that way.
//!
//! What we have and docker has not stays as it is in the spec that is replaced, or is said by labels (`ours`). What docker has and we have not,
//! or spell otherwise, is kept in a label and given back (`kept`). Whether a spec makes sense the managers judge.

mod container;
mod kept;
mod mounts;
mod ours;
mod service;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use cluster_client::{NetworkView, spec_json};
use cluster_types::{ServiceSpec, UpdateConfig};
use serde_json::{Value, json};

use super::fields::{self, Read, named};
use crate::wire::Fault;

/// What `cluster service inspect` shows and docker has no field for, by the object that it stands in. `*` is each item of a list.
const NOT_DOCKERS: [(&str, &[&str]); 11] = [
    ("", &["Schedule"]),
    ("UpdateConfig", &["ProgressDeadline", "Canary"]),
    ("RollbackConfig", &["ProgressDeadline", "Canary"]),
    ("EndpointSpec", &["Affinity", "Routes"]),
    ("EndpointSpec/Ports/*", &["HostIP"]),
    ("TaskTemplate", &["OnNodeLost"]),
    ("TaskTemplate/Networks/*", &["IPv4Address"]),
    ("TaskTemplate/Placement", &["Affinities", "AutoRebalance", "Ranking"]),
    ("TaskTemplate/RestartPolicy", &["MaxDelay"]),
    ("TaskTemplate/ContainerSpec/Secrets/*", &["Version"]),
    ("TaskTemplate/ContainerSpec/Configs/*", &["Version"]),
];

/// A spec, and docker's JSON of it with all defaults.
pub(super) struct Written {
    pub(super) spec: Arc<ServiceSpec>,
    pub(super) json: Value,
}

impl Written {
    pub(super) fn new(spec: Arc<ServiceSpec>) -> Self {
        Self { json: kept::given_back(&spec), spec }
    }

    /// Docker says how updates go only where somebody chose that, unless it is asked for defaults.
    pub(super) fn shown(&self, with_defaults: bool) -> Value {
        let mut json = self.json.clone();
        for (key, config) in [("UpdateConfig", self.spec.update), ("RollbackConfig", self.spec.rollback)] {
            if !with_defaults && config == UpdateConfig::default() {
                json.as_object_mut().and_then(|json| json.remove(key));
            }
        }
        json
    }

    /// About how many bytes of memory it takes.
    pub(super) fn size(&self) -> usize {
        8 * self.json.to_string().len()
    }
}

/// The spec that a client means, as a new one or in the place of `old`, and what the client should be told.
pub(super) fn read(body: &Value, old: Option<&ServiceSpec>, networks: &[NetworkView]) -> Result<(ServiceSpec, Vec<String>), Fault> {
    let Read { made: mut spec, idle, unknown } = translate(body, networks)?;
    if let Some(label) = kept::label(body, &spec) {
        spec.labels.insert(kept::LABEL.to_owned(), label);
    }
    if let Some(old) = old {
        ours::carry_over(old, &translate(&written(old), &[])?.made, &mut spec);
    }
    ours::obey_labels(old, &mut spec)?;
    let warnings = [("kept, but without effect here", idle), ("not known here, and left out", unknown)];
    Ok((spec, warnings.iter().filter(|(_, all)| !all.is_empty()).map(|(what, all)| format!("{what}: {}", named(all))).collect()))
}

/// What docker's fields say.
fn translate(body: &Value, networks: &[NetworkView]) -> Result<Read<ServiceSpec>, Fault> {
    fields::read(body, |spec| service::read(spec, networks))
}

/// Docker's fields of a spec, in our spelling.
fn written(spec: &ServiceSpec) -> Value {
    let mut spec = spec.clone();
    spec.labels.remove(kept::LABEL);
    ours::hide(&mut spec.task.container);
    let mut json = spec_json(&spec);
    NOT_DOCKERS.iter().for_each(|(path, keys)| strip(&mut json, path, keys));
    // Clients reach into it without a look.
    let resources = &mut json["TaskTemplate"]["Resources"];
    if resources.is_null() {
        *resources = json!({});
    }
    json
}

fn strip(json: &mut Value, path: &str, keys: &[&str]) {
    match (path.split_once('/').unwrap_or((path, "")), json) {
        (("", _), Value::Object(fields)) => fields.retain(|key, _| !keys.contains(&key.as_str())),
        (("*", rest), Value::Array(items)) => items.iter_mut().for_each(|item| strip(item, rest, keys)),
        ((key, rest), json) => json.get_mut(key).into_iter().for_each(|below| strip(below, rest, keys)),
    }
}
