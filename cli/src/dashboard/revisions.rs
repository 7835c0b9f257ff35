//! The revisions of a service, and what each has changed. No value of a variable leaves the server.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::Json;
use axum::extract::Path;
use cluster_api::mask::mask_fields;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, ServiceView};
use cluster_types::bytes::format_bytes;
use cluster_types::{Mount, MountKind, ServiceSpec};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::error::JsonResult;
use super::{User, plan};
use crate::render::age;
use crate::render::row::{RevisionRow, Row as _};

/// Returns the revisions, the newest first, and the current settings that differ from the defaults.
pub(super) async fn list(user: User, Path(name): Path<String>) -> JsonResult {
    let client = user.reader();
    let service = client.one::<ServiceView>(&name).await?;
    let mut revisions = Vec::from_iter(RevisionRow::rows(&service, age::now()).iter().map(RevisionRow::json));
    revisions.sort_by_key(|revision| revision["Revision"].as_u64());
    let mut previous: Option<ServiceView> = None;
    for revision in &mut revisions {
        // A spec can disappear while the list is read.
        let current = client.one::<ServiceView>(&format!("{}@{}", service.service.id, revision["SpecVersion"])).await.ok();
        revision["Changes"] = previous.zip(current.as_ref()).map_or(json!([]), |(old, new)| plan::fields(&changes(old.spec(), new.spec())));
        previous = current;
    }
    revisions.reverse();
    Ok(Json(json!({ "Revisions": revisions, "Settings": plan::fields(&changes(&ServiceSpec::default(), service.spec())) })))
}

/// Returns the target and the plan of a rollback to a revision, or else to the previous one.
pub(super) async fn rollback_plan(client: &Client, name: &str, to: Option<u64>) -> Result<(u64, pb::DeployStackResponse), Failure> {
    let service = client.one::<ServiceView>(name).await?;
    let mut earlier = service.service.history.iter().rev().skip(1);
    let target = earlier.find(|revision| to.map_or(!service.service.is_unpromoted(revision), |number| number == revision.number));
    let target = target.ok_or_else(|| Failure::new("E0401", format!("{name} has no such earlier revision")).exit(Exit::NotFound))?;
    let earlier = client.one::<ServiceView>(&format!("{}@{}", service.service.id, target.spec_version.0)).await?;
    // A rollback keeps the number of replicas.
    let fields = changes(service.spec(), &ServiceSpec { mode: service.spec().mode, ..ServiceSpec::clone(earlier.spec()) });
    let step = pb::StackStep {
        action: pb::stack_step::Action::Update.into(),
        noun: "service".to_owned(),
        name: name.to_owned(),
        fields,
        safety: String::new(),
    };
    let origin = format!("rollback to revision {}", target.number);
    Ok((target.number, pb::DeployStackResponse { steps: vec![step], origin, ..Default::default() }))
}

fn changes(old: &ServiceSpec, new: &ServiceSpec) -> Vec<pb::FieldChange> {
    let [before, after] = [old, new].map(|spec| {
        let (mut value, mut fields) = (json!(spec), BTreeMap::new());
        value["routes"] = spec.routes.iter().map(ToString::to_string).collect();
        let task = &spec.task;
        value["task"]["placement"]["constraints"] = task.placement.constraints.iter().map(ToString::to_string).collect();
        value["task"]["container"]["values"] = task.container.values.iter().map(|file| format!("{file} at {}", file.target)).collect();
        value["task"]["container"]["mounts"] = task.container.mounts.iter().map(short_syntax).collect();
        flatten("", &value, &mut fields);
        fields
    });
    let changed =
        BTreeSet::from_iter(before.keys().chain(after.keys())).into_iter().filter(|field| before.get(*field) != after.get(*field));
    let describe =
        |field: &String| pb::FieldChange { field: field.clone(), before: before.get(field).cloned(), after: after.get(field).cloned() };
    let mut fields = Vec::from_iter(changed.map(describe));
    mask_fields(&mut fields, Some(old), new, |_| true);
    fields
}

fn short_syntax(mount: &Mount) -> String {
    let source = match &mount.kind {
        MountKind::Bind { source } => source.clone(),
        MountKind::Tmpfs { size, .. } => size.map_or_else(|| "tmpfs".to_owned(), |size| format!("tmpfs ({})", format_bytes(size))),
        MountKind::Volume(volume) => volume.name.clone(),
    };
    format!("{source}:{}{}", mount.target, if mount.read_only { ":ro" } else { "" })
}

/// Formats an entry of a list without the syntax of JSON.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null | Value::Bool(false) => String::new(),
        Value::Array(items) => Vec::from_iter(items.iter().map(plain)).join(", "),
        Value::Object(members) => {
            let set = members.iter().map(|(key, member)| (key, plain(member))).filter(|(_, text)| !text.is_empty());
            Vec::from_iter(set.map(|(key, text)| format!("{key}={text}"))).join(" ")
        }
        Value::Bool(true) | Value::Number(_) => value.to_string(),
    }
}

/// Adds the fields that have a value, by their dotted paths.
fn flatten(path: &str, value: &Value, fields: &mut BTreeMap<String, String>) {
    let text = match (value, Duration::deserialize(value)) {
        (Value::Object(_), Ok(duration)) => humantime::format_duration(duration).to_string(),
        (Value::Object(members), _) => {
            return members.iter().for_each(|(key, member)| flatten(format!("{path}.{key}").trim_start_matches('.'), member, fields));
        }
        (Value::Number(bytes), _) if path.ends_with(".memory") => {
            bytes.as_u64().filter(|bytes| *bytes > 0).map(format_bytes).unwrap_or_default()
        }
        (Value::Bool(_), _) => value.to_string(),
        _ => plain(value),
    };
    fields.extend((!text.is_empty()).then(|| (path.to_owned(), text)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_variable_is_shown_without_its_values() {
        let [old, new] = ["one", "two"].map(|word| {
            let mut spec = ServiceSpec::default();
            (spec.task.container.env, spec.task.container.image) = (vec![format!("COLOR={word}")], word.to_owned());
            spec
        });
        let env = json!({ "Field": "environment", "Before": "COLOR=***", "After": "COLOR=*** (changed)" });
        assert_eq!(plan::fields(&changes(&old, &new)), json!([env, { "Field": "image", "Before": "one", "After": "two" }]));
    }
}
