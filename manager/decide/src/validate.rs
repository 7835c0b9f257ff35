//! Validates specs before anything is proposed. Reports all problems at once, each with the path of
//! its field.
//!
//! An accepted spec never makes a later step or a node panic, and can only fail later because a
//! node lacks something, such as a path or an image. Name conflicts are detected when the change is
//! applied. Called by the control API.

mod compose;
mod container;
mod health;
mod hooks;
mod images;
mod isolation;
mod job;
mod logging;
mod mounts;
mod networks;
mod placement;
mod ports;
mod references;
mod rollout;
mod routes;
mod scaling;
mod security;
mod syntax;
mod task;
mod uploads;
mod versioned_files;
mod volumes;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use cluster_types::verdict::ReleasePolicy;
use cluster_types::{FileKind, Named, NamedContent, NetworkSpec, NodeSpec, ServiceSpec, limits};

use self::syntax::Quoted;
use crate::queries::backup_policy::check_service_policies;

pub use self::references::{namesake, service_in_cluster};
pub(crate) use self::routes::check_route as route;
pub use self::routes::host as route_host;

/// One validation error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The field's path, such as `task.container.mounts[0].target`.
    pub field: String,
    /// A description of the error, with a remedy where there is one.
    pub reason: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.field, self.reason)
    }
}

/// Validates a service spec. Returns an empty list if it is valid.
#[must_use]
pub fn service(spec: &ServiceSpec) -> Vec<Problem> {
    let mut problems = Problems::default();
    let bytes = cluster_state::codec::spec_size(spec);
    if bytes > limits::MAX_SPEC_BYTES {
        problems.add("", format!("the encoded spec is {bytes} bytes: the limit is {} bytes", limits::MAX_SPEC_BYTES));
    }
    name_in_any_case(&mut problems, "name", &spec.name);
    labels(&mut problems, &spec.labels);
    check_service_policies(spec).unwrap_or_else(|why| problems.add("settings.backups", why));
    spec.settings.alerts.check().unwrap_or_else(|(key, why)| problems.add("settings.alerts", format!("{key}: {why}")));
    spec.settings.release.iter().try_for_each(ReleasePolicy::check).unwrap_or_else(|why| problems.add("settings.release", why));
    spec.declared_database().map(drop).unwrap_or_else(|why| problems.add("labels", why));
    job::check(&mut problems, spec);
    problems.within("task", |problems| task::check(problems, &spec.task));
    networks::addresses(&mut problems, spec);
    volumes::names(&mut problems, spec);
    volumes::standbys(&mut problems, spec);
    rollout::check(&mut problems, spec);
    ports::check(&mut problems, spec);
    routes::check(&mut problems, spec);
    scaling::check(&mut problems, spec);
    problems.list
}

/// Validates a named object. Returns an empty list if it is valid.
#[must_use]
pub fn named(object: &Named) -> Vec<Problem> {
    let mut problems = Problems { list: content(&object.name, &object.content), ..Problems::default() };
    labels(&mut problems, &object.labels);
    if object.content.volume().is_some() {
        volumes::backup_policy(&mut problems, &object.labels);
    }
    problems.list
}

/// Validates the name and content of a named object before it is created.
#[must_use]
pub fn content(called: &str, content: &NamedContent) -> Vec<Problem> {
    let mut problems = Problems::default();
    match content {
        NamedContent::BackupRepository(_)
        | NamedContent::Alert(_)
        | NamedContent::Silence(_)
        | NamedContent::Release(_)
        | NamedContent::HostTie(_)
        | NamedContent::Standby(_) => {}
        NamedContent::Token(_)
        | NamedContent::Adoption(_)
        | NamedContent::BackupTarget(_)
        | NamedContent::Channel(_)
        | NamedContent::Preview(_) => name(&mut problems, "name", called),
        NamedContent::Value(_) => versioned_files::name(&mut problems, called),
        NamedContent::Manifest(manifest) => images::manifest(&mut problems, called, manifest),
        NamedContent::Tag(_) => images::name(&mut problems, called),
        NamedContent::Login(login) => images::login(&mut problems, called, login),
        NamedContent::Certificate(_) => routes::host(called).unwrap_or_else(|why| problems.add("name", why)),
        NamedContent::Issuer(issuer) => routes::issuer(&mut problems, issuer),
        NamedContent::Routing(routing) => routes::routing(&mut problems, routing),
        NamedContent::Volume(volume) => {
            volumes::name(&mut problems, called);
            volumes::options(&mut problems, &volume.options);
        }
    }
    problems.list
}

/// Validates the data of a secret or config. Returns an empty list if it is valid.
#[must_use]
pub fn value(kind: FileKind, is_template: bool, data: &[u8]) -> Vec<Problem> {
    let mut problems = Problems::default();
    versioned_files::content(&mut problems, kind, is_template, data);
    problems.list
}

/// Validates a new spec for an existing service. Returns an empty list if it is valid.
#[must_use]
pub fn update(old: &ServiceSpec, new: &ServiceSpec) -> Vec<Problem> {
    let mut problems = Problems { list: service(new), ..Problems::default() };
    if new.name != old.name {
        problems.add("name", format!("cannot be changed from {}: create another service instead", Quoted(&old.name)));
    }
    if old.mode.as_str() != new.mode.as_str() {
        problems
            .add("mode", format!("cannot be changed from {} to {}: create another service instead", old.mode.as_str(), new.mode.as_str()));
    }
    problems.list
}

/// Validates a network spec. Returns an empty list if it is valid. [`crate::networking::network::subnet`]
/// checks whether its subnet is free.
#[must_use]
pub fn network(spec: &NetworkSpec) -> Vec<Problem> {
    let mut problems = Problems::default();
    networks::check(&mut problems, spec);
    problems.list
}

/// Validates a node spec. A label may hold any text, because it need not be used in a constraint.
/// Returns an empty list if the spec is valid.
#[must_use]
pub fn node(spec: &NodeSpec) -> Vec<Problem> {
    let mut problems = Problems::default();
    labels(&mut problems, &spec.labels);
    if spec.drain.max_unavailable == 0 {
        problems.add("drain.max_unavailable", "must be at least 1, otherwise no task could be moved off a node");
    }
    let bytes: usize = spec.labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > limits::MAX_SPEC_BYTES {
        problems.add("labels", format!("the total size is {bytes} bytes: the limit is {} bytes", limits::MAX_SPEC_BYTES));
    }
    problems.list
}

/// The problems found so far, and the path of the field being checked.
#[derive(Default)]
struct Problems {
    list: Vec<Problem>,
    path: String,
}

impl Problems {
    /// Adds a problem for a field below the current path. An empty `field` means the path itself.
    fn add(&mut self, field: &str, reason: impl Into<String>) {
        let dot = if self.path.is_empty() || field.is_empty() || field.starts_with('[') { "" } else { "." };
        self.list.push(Problem { field: format!("{}{dot}{field}", self.path), reason: reason.into() });
    }

    /// Runs checks with `field` appended to the path.
    fn within(&mut self, field: &str, search: impl FnOnce(&mut Self)) {
        let length = self.path.len();
        let dot = if self.path.is_empty() || field.starts_with('[') { "" } else { "." };
        self.path.push_str(dot);
        self.path.push_str(field);
        search(self);
        self.path.truncate(length);
    }

    /// Runs checks on each element of a list.
    fn each<T>(&mut self, field: &str, list: &[T], search: impl Fn(&mut Self, &T)) {
        for (place, element) in list.iter().enumerate() {
            self.within(&format!("{field}[{place}]"), |problems| search(problems, element));
        }
    }
}

fn name(problems: &mut Problems, field: &str, name: &str) {
    if !syntax::is_name(name) {
        let most = limits::MAX_NAME_LENGTH;
        let like = syntax::suggest_dns_label(name).map(|like| format!(", such as `{like}`")).unwrap_or_default();
        problems.add(
            field,
            format!(
                "{} is not a valid name: use 1 to {most} characters from a-z, 0-9, - and _, with no - or _ at either end{like}",
                Quoted(name)
            ),
        );
    }
}

/// Checks the name of a service or a network, which may have capital letters, as in Swarm.
fn name_in_any_case(problems: &mut Problems, field: &str, text: &str) {
    if !syntax::is_name(&text.to_ascii_lowercase()) {
        name(problems, field, text);
    }
}

fn duration(problems: &mut Problems, field: &str, duration: Duration) {
    if duration > limits::MAX_DURATION {
        problems.add(field, "must be at most 1 year");
    }
}

fn labels(problems: &mut Problems, labels: &BTreeMap<String, String>) {
    if labels.keys().any(|key| key.trim().is_empty()) {
        problems.add("labels", "a label key must not be empty");
    }
}

/// Returns whether a path is a valid mount target in a container.
pub(crate) fn is_mount_target(path: &str) -> bool {
    let mut problems = Problems::default();
    mounts::target(&mut problems, path);
    problems.list.is_empty() && !crate::base::template::has_field(path)
}

#[cfg(test)]
mod tests;
