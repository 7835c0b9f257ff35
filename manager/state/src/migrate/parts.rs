//! The places in a snapshot and in a log entry at which each kind of data occurs.

use rmpv::Value;

use super::tree::each;

/// Changes one occurrence.
pub(super) type Visit<'a> = &'a mut dyn FnMut(&mut Value);

/// Visits `path` within each object that a snapshot lists in `table`, or that an entry writes as `variant`.
fn objects(data: &mut Value, (table, variant): (&str, &str), path: &str, visit: Visit<'_>) {
    for object in [format!("{table}.*"), format!("changes.*.Create.{variant}"), format!("changes.*.Update.object.{variant}")] {
        each(data, &object, &mut |object| each(object, path, visit));
    }
}

pub(super) fn clusters(data: &mut Value, path: &str, visit: Visit<'_>) {
    objects(data, ("clusters", "Cluster"), path, visit);
}

pub(super) fn nodes(data: &mut Value, path: &str, visit: Visit<'_>) {
    objects(data, ("nodes", "Node"), path, visit);
}

pub(super) fn services(data: &mut Value, path: &str, visit: Visit<'_>) {
    objects(data, ("services", "Service"), path, visit);
}

pub(super) fn tasks(data: &mut Value, path: &str, visit: Visit<'_>) {
    objects(data, ("tasks", "Task"), path, visit);
}

pub(super) fn networks(data: &mut Value, path: &str, visit: Visit<'_>) {
    objects(data, ("networks", "Network"), path, visit);
}

pub(super) fn named(data: &mut Value, path: &str, visit: Visit<'_>) {
    objects(data, ("named", "Named"), path, visit);
}

/// Visits `path` within each step of an entry that changes an object of the given kind, such as `Task`.
pub(super) fn steps(data: &mut Value, kind: &str, path: &str, visit: Visit<'_>) {
    each(data, &format!("changes.*.{kind}.1"), &mut |step| each(step, path, visit));
}

pub(super) fn node_descriptions(data: &mut Value, visit: Visit<'_>) {
    nodes(data, "description", visit);
    steps(data, "Node", "Describe", visit);
}

pub(super) fn network_reports(data: &mut Value, visit: Visit<'_>) {
    nodes(data, "network", visit);
    steps(data, "Node", "Network", visit);
}

pub(super) fn update_statuses(data: &mut Value, visit: Visit<'_>) {
    services(data, "update", visit);
    steps(data, "Service", "Update", visit);
}

pub(super) fn task_statuses(data: &mut Value, visit: Visit<'_>) {
    tasks(data, "status", visit);
    steps(data, "Task", "Report.1", visit);
}

pub(super) fn service_specs(data: &mut Value, visit: Visit<'_>) {
    services(data, "spec", visit);
    each(data, "revisions.*.spec", visit);
    named(data, "content.Release.services.*", visit);
    named(data, "content.Release.changed.*.before", visit);
}
