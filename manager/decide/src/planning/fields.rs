//! Lists the fields in which two specs differ. It compares the specs as JSON, so only a new
//! top-level field needs a change here.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_types::{Mount, MountKind, ServiceSpec};
use serde_json::{Map, Value};

/// The lists whose entries have no meaning without their order.
const COMMAND_FIELDS: [&str; 2] = ["task.container.args", "task.container.command"];

/// A change to one field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldChange {
    /// The field's path, such as `task.container.image`.
    pub field: String,
    /// The old value, or `None` if it was unset. For a list, the removed entries.
    pub before: Option<String>,
    /// The new value. For a list, the added entries.
    pub after: Option<String>,
}

/// Returns the differences from the old spec, or from the default spec for a new service.
#[must_use]
pub fn changes(old: Option<&ServiceSpec>, new: &ServiceSpec) -> Vec<FieldChange> {
    let nothing = ServiceSpec::default();
    let mut changes = Vec::new();
    let base = old.unwrap_or(&nothing);
    walk("", &to_json(base, new), &to_json(new, base), &mut changes);
    if old.is_none() {
        changes.iter_mut().for_each(|change| change.before = None);
    }
    if !changes.iter().all(is_bookkeeping) {
        changes.retain(|change| !is_bookkeeping(change));
    }
    changes
}

/// Returns whether a change only records that the file sets another field, which has a change of its own as a rule.
fn is_bookkeeping(change: &FieldChange) -> bool {
    matches!(change.field.as_str(), "settings.release.has_own_order" | "settings.release.has_own_parallelism")
}

/// Converts the top-level fields in which a spec differs from `other`. Every manager compares the
/// specs of every update, and converting the equal fields would take most of that time.
fn differing_fields(spec: &ServiceSpec, other: &ServiceSpec) -> Value {
    let mut fields = Map::new();
    macro_rules! convert {
        ($($field:ident),*) => {
            let ServiceSpec { $($field),* } = spec;
            $(if *$field != other.$field {
                // Serializing plain data cannot fail.
                fields.insert(stringify!($field).to_owned(), serde_json::to_value($field).unwrap_or(Value::Null));
            })*
        };
    }
    convert!(name, labels, task, mode, update, rollback, schedule, ports, endpoint, depends_on, routes, settings);
    Value::Object(fields)
}

/// Like [`differing_fields`], but uses the human-readable form of the fields that have one.
fn to_json(spec: &ServiceSpec, other: &ServiceSpec) -> Value {
    let mut data = differing_fields(spec, other);
    if data.get("task").or(data.get("routes")).is_none() {
        return data;
    }
    let (placement, values) = (&spec.task.placement, &spec.task.container.values);
    set(&mut data, "/task/placement/constraints", placement.constraints.iter().map(ToString::to_string).collect());
    set(&mut data, "/task/placement/affinities", placement.affinities.iter().map(ToString::to_string).collect());
    set(&mut data, "/routes", spec.routes.iter().map(ToString::to_string).collect());
    set(&mut data, "/task/container/values", values.iter().map(|value| format!("{value} at {}", value.target)).collect());
    if let Some(isolation) = data.pointer_mut("/task/container/isolation").and_then(Value::as_object_mut) {
        isolation.insert("confinement".to_owned(), spec.task.container.isolation.confinement.texts().collect());
    }
    if short_mounts(spec) != short_mounts(other) {
        set(&mut data, "/task/container/mounts", short_mounts(spec));
    }
    let uploads = spec.task.container.uploads().map(|(target, upload)| {
        let overwrite = if upload.overwrite_ms == 0 { String::new() } else { format!(", overwrite {}", upload.overwrite_ms) };
        format!("{} ({:.12}{overwrite}) at {target}", upload.source, upload.digest)
    });
    set(&mut data, "/task/container/compose/uploads", uploads.collect());
    data
}

/// Returns the mounts in Compose's short syntax, which leaves out their options.
fn short_mounts(spec: &ServiceSpec) -> Vec<String> {
    let describe = |Mount { kind, target, read_only, sharing }: &Mount| {
        let source = match kind {
            MountKind::Bind { source } => source,
            MountKind::Tmpfs { .. } => "tmpfs",
            MountKind::Volume(volume) => &volume.name,
        };
        let modes: Vec<&str> = read_only.then_some("ro").into_iter().chain(sharing.modes()).collect();
        format!("{source}:{target}{}{}", if modes.is_empty() { "" } else { ":" }, modes.join(","))
    };
    spec.task.container.mounts.iter().map(describe).collect()
}

fn set(data: &mut Value, field: &str, texts: Vec<String>) {
    if let Some(list) = data.pointer_mut(field) {
        *list = Value::from(texts);
    }
}

fn walk(path: &str, old: &Value, new: &Value, changes: &mut Vec<FieldChange>) {
    if old == new {
        return;
    }
    match (old, new) {
        (Value::Array(old), Value::Array(new)) if COMMAND_FIELDS.contains(&path) => changes.push(diff_commands(path, old, new)),
        (Value::Array(old), Value::Array(new)) => changes.push(diff_lists(path, old, new)),
        (Value::Object(old), Value::Object(new)) if duration(old).is_none() && duration(new).is_none() => {
            let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
            for key in keys {
                walk(&join(path, key), old.get(key).unwrap_or(&Value::Null), new.get(key).unwrap_or(&Value::Null), changes);
            }
        }
        // An added or removed object is also reported field by field.
        (Value::Object(fields), Value::Null) if duration(fields).is_none() && !fields.is_empty() => {
            fields.iter().for_each(|(key, value)| walk(&join(path, key), value, &Value::Null, changes));
        }
        (Value::Null, Value::Object(fields)) if duration(fields).is_none() && !fields.is_empty() => {
            fields.iter().for_each(|(key, value)| walk(&join(path, key), &Value::Null, value, changes));
        }
        _ if text(old) != text(new) => changes.push(FieldChange { field: path.to_owned(), before: text(old), after: text(new) }),
        _ => {}
    }
}

fn join(path: &str, key: &str) -> String {
    let is_plain = key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
    match (path, is_plain) {
        (_, false) => format!("{path}[{key}]"),
        ("", true) => key.to_owned(),
        (_, true) => format!("{path}.{key}"),
    }
}

/// Returns the entries that differ, or all entries if only the order differs.
fn diff_lists(path: &str, old: &[Value], new: &[Value]) -> FieldChange {
    let only = |list: &[Value], other: &[Value]| -> Vec<Value> { list.iter().filter(|entry| !other.contains(entry)).cloned().collect() };
    let (gone, come) = (only(old, new), only(new, old));
    let (gone, come) = if gone.is_empty() && come.is_empty() { (old.to_vec(), new.to_vec()) } else { (gone, come) };
    FieldChange { field: path.to_owned(), before: text(&Value::Array(gone)), after: text(&Value::Array(come)) }
}

/// Returns two commands with `...` for the words that both start or end with, because those may be secrets.
fn diff_commands(path: &str, old: &[Value], new: &[Value]) -> FieldChange {
    let start = old.iter().zip(new).take_while(|(old, new)| old == new).count();
    let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(|(old, new)| old == new).count();
    let gap = |words: usize| (words > 0).then(|| Value::from("..."));
    let shown = |all: &[Value]| text(&gap(start).into_iter().chain(all[start..all.len() - end].iter().cloned()).chain(gap(end)).collect());
    FieldChange { field: path.to_owned(), before: shown(old), after: shown(new) }
}

/// Formats a value for display. Returns `None` for null and for empty collections.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Array(entries) if entries.is_empty() => None,
        Value::Array(entries) => Some(entries.iter().filter_map(text).collect::<Vec<_>>().join(", ")),
        Value::Object(fields) if fields.is_empty() => None,
        Value::Object(fields) => duration(fields).map(|duration| format!("{duration:?}")).or_else(|| {
            let field = |(key, value): (&String, &Value)| Some(format!("{key}={}", text(value)?));
            Some(fields.iter().filter_map(field).collect::<Vec<_>>().join(" "))
        }),
    }
}

/// Recognizes a serialized `Duration`, which has seconds and nanoseconds.
fn duration(fields: &Map<String, Value>) -> Option<Duration> {
    let (secs, nanos) = (fields.get("secs")?.as_u64()?, fields.get("nanos")?.as_u64()?);
    Some(Duration::new(secs, u32::try_from(nanos).ok()?)).filter(|_| fields.len() == 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::spec;
    use cluster_types::{RestartPolicy, ServiceMode};

    fn told(old: Option<&ServiceSpec>, new: &ServiceSpec) -> Vec<String> {
        let side = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        changes(old, new).into_iter().map(|change| format!("{}: {} -> {}", change.field, side(change.before), side(change.after))).collect()
    }

    #[test]
    fn the_same_spec_has_no_changes() {
        assert_eq!(told(Some(&spec()), &spec()), [] as [&str; 0]);
    }

    #[test]
    fn each_changed_field_is_listed_with_its_old_and_new_values() {
        let (mut old, mut new) = (spec(), spec());
        old.task.container.env = vec!["A=1".to_owned(), "B=2".to_owned()];
        new.task.container.env = vec!["A=1".to_owned(), "B=3".to_owned(), "C=4".to_owned()];
        new.task.container.image = "web:2".to_owned();
        new.mode = ServiceMode::Replicated { replicas: 5 };
        new.task.restart = RestartPolicy { delay: Duration::from_millis(1_500), ..old.task.restart };
        new.task.placement.constraints = vec!["node.labels.zone==a".parse().unwrap()];
        new.labels.insert("com.example/team".to_owned(), "a".to_owned());
        assert_eq!(
            told(Some(&old), &new),
            [
                "labels[com.example/team]: - -> a",
                "mode.replicated.replicas: 3 -> 5",
                "task.container.env: B=2 -> B=3, C=4",
                "task.container.image: web:1 -> web:2",
                "task.placement.constraints: - -> node.labels.zone == a",
                "task.restart.delay: 5s -> 1.5s",
            ]
        );
    }

    #[test]
    fn the_diff_of_a_new_service_lists_the_fields_it_sets() {
        assert_eq!(told(None, &spec()), ["mode.replicated.replicas: - -> 3", "name: - -> web", "task.container.image: - -> web:1"]);
    }

    #[test]
    fn a_reordered_list_is_shown_in_full() {
        let (mut old, mut new) = (spec(), spec());
        old.task.container.env = vec!["a".to_owned(), "b".to_owned()];
        new.task.container.env = vec!["b".to_owned(), "a".to_owned()];
        assert_eq!(told(Some(&old), &new), ["task.container.env: a, b -> b, a"]);
    }

    #[test]
    fn another_volume_is_shown_in_the_short_syntax() {
        let [old, new] = ["one", "two"].map(|volume| crate::testbed::with_volume("db", volume));
        let target = &old.task.container.mounts[0].target;
        assert_eq!(told(Some(&old), &new), [format!("task.container.mounts: one:{target} -> two:{target}")]);
    }

    #[test]
    fn a_command_keeps_its_order_and_shows_where_words_are_left_out() {
        for (old, new, expected) in [
            ("run -p x", "run -p x -v", "... -> ..., -v"),
            ("run a -v b end", "run c -v a end", "..., a, -v, b, ... -> ..., c, -v, a, ..."),
            ("a a", "a", "..., a -> ..."),
            ("", "a", "- -> a"),
        ] {
            let [old, new] = [old, new].map(|words| {
                let mut spec = spec();
                spec.task.container.args = words.split_whitespace().map(str::to_owned).collect();
                spec
            });
            assert_eq!(told(Some(&old), &new), [format!("task.container.args: {expected}")]);
        }
    }
}
