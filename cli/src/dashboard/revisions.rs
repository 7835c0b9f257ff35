//! The revisions of a service, and what each has changed. No value of a variable leaves the server.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::Json;
use axum::extract::Path;
use cluster_api::pb;
use cluster_client::ServiceView;
use cluster_client::mask::mask_fields;
use cluster_types::ServiceSpec;
use cluster_types::bytes::format_bytes;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::User;
use super::error::JsonResult;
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
        revision["Changes"] = previous.zip(current.as_ref()).map_or(json!([]), |(old, new)| changes(old.spec(), new.spec()));
        previous = current;
    }
    revisions.reverse();
    Ok(Json(json!({ "Revisions": revisions, "Settings": changes(&ServiceSpec::default(), service.spec()) })))
}

fn changes(old: &ServiceSpec, new: &ServiceSpec) -> Value {
    let [before, after] = [old, new].map(|spec| {
        let (mut value, mut fields) = (json!(spec), BTreeMap::new());
        value["routes"] = spec.routes.iter().map(ToString::to_string).collect();
        flatten("", &value, &mut fields);
        fields
    });
    let changed =
        BTreeSet::from_iter(before.keys().chain(after.keys())).into_iter().filter(|field| before.get(*field) != after.get(*field));
    let describe =
        |field: &String| pb::FieldChange { field: field.clone(), before: before.get(field).cloned(), after: after.get(field).cloned() };
    let mut fields = Vec::from_iter(changed.map(describe));
    mask_fields(&mut fields, Some(old), new, |_| true);
    fields.iter().map(|change| json!({ "Field": change.field, "Before": change.before, "After": change.after })).collect()
}

/// Adds the fields that have a value, by their dotted paths.
fn flatten(path: &str, value: &Value, fields: &mut BTreeMap<String, String>) {
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let text = match (value, Duration::deserialize(value)) {
        (Value::Object(_), Ok(duration)) => humantime::format_duration(duration).to_string(),
        (Value::Object(members), _) => {
            return members.iter().for_each(|(key, member)| flatten(format!("{path}.{key}").trim_start_matches('.'), member, fields));
        }
        (Value::Array(items), _) => items.iter().map(plain).collect::<Vec<_>>().join(", "),
        (Value::Number(bytes), _) if path.ends_with(".memory") => {
            bytes.as_u64().filter(|bytes| *bytes > 0).map(format_bytes).unwrap_or_default()
        }
        (Value::Null, _) => String::new(),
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
        let env = json!({ "Field": "task.container.env", "Before": "COLOR=***", "After": "COLOR=*** (changed)" });
        assert_eq!(changes(&old, &new), json!([env, { "Field": "task.container.image", "Before": "one", "After": "two" }]));
    }
}
