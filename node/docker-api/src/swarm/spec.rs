//! Converts service specs to and from Docker's `ServiceSpec`. Clients read a whole spec, change
//! part of it and send it all back, so the round trip must be lossless.
//!
//! Settings that Docker lacks are carried over from the previous spec or set by labels
//! (`extensions`). Docker fields that have no equivalent here, or that the client wrote in a
//! non-canonical form, are stored in a label and returned as they were sent (`passthrough`). The
//! managers validate the resulting spec.

mod container;
mod extensions;
mod mounts;
mod passthrough;
mod service;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use cluster_client::{NetworkView, spec_json};
use cluster_types::{DOCKER_ACCESS_LABEL, Mount, MountKind, Service, ServiceSpec, UpdateConfig};
use serde_json::{Value, json};

use super::fields::{self, Parsed, list_fields};
use crate::wire::ApiError;

/// The fields of `cluster service inspect` that Docker does not have, by the path of their parent
/// object. `*` matches each item of a list.
const EXTENSION_FIELDS: [(&str, &[&str]); 11] = [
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

/// A spec and its Docker JSON, including all defaults.
pub(super) struct DockerSpec {
    pub(super) spec: Arc<ServiceSpec>,
    pub(super) json: Value,
}

impl DockerSpec {
    pub(super) fn new(spec: Arc<ServiceSpec>) -> Self {
        Self { json: passthrough::restore(&spec), spec }
    }

    /// Returns the JSON. Like Docker, it omits default update and rollback settings unless
    /// `with_defaults` is set or a client has sent them.
    pub(super) fn to_json(&self, with_defaults: bool) -> Value {
        let mut json = self.json.clone();
        for (key, config) in [("UpdateConfig", self.spec.update), ("RollbackConfig", self.spec.rollback)] {
            if !with_defaults && config == UpdateConfig::default() && !passthrough::has_field(&self.spec, key) {
                json.as_object_mut().and_then(|json| json.remove(key));
            }
        }
        json
    }

    /// Returns the approximate memory usage in bytes.
    pub(super) fn size(&self) -> usize {
        8 * self.json.to_string().len()
    }
}

/// Parses a new spec, or one that replaces `old`. Also returns warnings for the client.
pub(super) fn read(body: &Value, old: Option<&ServiceSpec>, networks: &[NetworkView]) -> Result<(ServiceSpec, Vec<String>), ApiError> {
    let Parsed { made: mut spec, idle, unknown, mut warnings } = translate(body, networks)?;
    if let Some(label) = passthrough::label(&with_network_ids(body, networks), &spec, old) {
        spec.labels.insert(passthrough::LABEL.to_owned(), label);
    }
    if let Some(old) = old {
        extensions::carry_over(old, &translate(&docker_json(old), &[])?.made, &mut spec);
    }
    extensions::apply_labels(old, &mut spec)?;
    let lists = [("kept in the spec but ignored", idle), ("unknown fields were dropped", unknown)];
    warnings.extend(lists.iter().filter(|(_, all)| !all.is_empty()).map(|(what, all)| format!("{what}: {}", list_fields(all))));
    if has_default_access(&spec) && !old.is_some_and(has_default_access) {
        warnings.push(format!(
            "the Docker socket is read-only: a service that makes changes through it needs the container label {DOCKER_ACCESS_LABEL}=full"
        ));
    }
    Ok((spec, warnings))
}

/// Converts a spec of another swarm. Returns it with its warnings and with all of its errors.
pub(crate) fn read_foreign(body: &Value) -> (ServiceSpec, Vec<String>, Vec<ApiError>) {
    let (Parsed { made, idle, unknown, mut warnings }, faults) = fields::read_all(body, |spec| service::read(spec, &[]));
    warnings.extend(idle.iter().chain(&unknown).map(|field| format!("{field} is ignored")));
    (made, warnings, faults)
}

/// Returns whether a service mounts the Docker socket without choosing its access.
fn has_default_access(spec: &ServiceSpec) -> bool {
    let is_socket = |mount: &Mount| matches!(&mount.kind, MountKind::Bind { source } if cluster_types::host_use::is_docker_socket(source));
    spec.task.container.mounts.iter().any(is_socket) && !spec.task.container.labels.contains_key(DOCKER_ACCESS_LABEL)
}

/// Continues a canary stage if an update keeps the image of the canaries, which all replicas would otherwise get.
pub(super) fn keep_canaries(service: &Service, spec: &mut ServiceSpec) {
    if service.holds_canaries() && spec.task.container.image == service.spec.task.container.image {
        spec.update = spec.update.with_canaries_of(service.spec.update);
    }
}

/// Replaces the names in the deprecated top-level `Networks` with IDs, which Docker returns.
fn with_network_ids(body: &Value, networks: &[NetworkView]) -> Value {
    fn field<'a>(object: &'a mut Value, name: &str) -> Option<&'a mut Value> {
        object.as_object_mut()?.iter_mut().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }
    let mut body = body.clone();
    let attachments = field(&mut body, "Networks").and_then(Value::as_array_mut).into_iter().flatten();
    for target in attachments.filter_map(|attachment| field(attachment, "Target")) {
        if let Some(id) = target.as_str().and_then(|name| service::find(name, networks)) {
            *target = json!(id.to_string());
        }
    }
    body
}

/// Converts Docker's fields to a spec.
fn translate(body: &Value, networks: &[NetworkView]) -> Result<Parsed<ServiceSpec>, ApiError> {
    fields::read(body, |spec| service::read(spec, networks))
}

/// Converts a spec to Docker JSON in canonical form, without passthrough values.
pub(crate) fn docker_json(spec: &ServiceSpec) -> Value {
    let mut spec = spec.clone();
    spec.labels.remove(passthrough::LABEL);
    extensions::strip_extensions(&mut spec.task.container);
    let mut json = spec_json(&spec);
    EXTENSION_FIELDS.iter().for_each(|(path, keys)| strip(&mut json, path, keys));
    let mounts = json.pointer_mut("/TaskTemplate/ContainerSpec/Mounts").and_then(Value::as_array_mut);
    for mount in mounts.into_iter().flatten().filter_map(Value::as_object_mut) {
        mount.get_mut("VolumeOptions").into_iter().for_each(omit_zeros);
        mount.retain(|_, value| crate::wire::go::is_set(value));
    }
    // Always include `Resources`, because clients access it without checking that it exists.
    let resources = &mut json["TaskTemplate"]["Resources"];
    if resources.is_null() {
        *resources = json!({});
    }
    json
}

fn omit_zeros(json: &mut Value) {
    json.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| crate::wire::go::is_set(value)));
}

fn strip(json: &mut Value, path: &str, keys: &[&str]) {
    match (path.split_once('/').unwrap_or((path, "")), json) {
        (("", _), Value::Object(fields)) => fields.retain(|key, _| !keys.contains(&key.as_str())),
        (("*", rest), Value::Array(items)) => items.iter_mut().for_each(|item| strip(item, rest, keys)),
        ((key, rest), json) => json.get_mut(key).into_iter().for_each(|below| strip(below, rest, keys)),
    }
}
