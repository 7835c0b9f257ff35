//! Preserves spec values exactly as the client sent them. Values that are not in canonical form, or
//! that have no effect, are stored in a service label and restored when the service is read.
//!
//! This is needed because clients compare the response with what they sent, as `--constraint-rm`
//! does. However, the label cannot be trusted: anyone who can write a service can write the label,
//! and another command may have changed the spec since. A value is therefore only restored if the
//! result still parses to the same spec.

use std::collections::BTreeMap;

use cluster_types::{ServiceSpec, UpdateConfig};
use serde_json::{Map, Value};

use super::{docker_json, translate};
use crate::builtin_network::mode_of;
use crate::swarm::fields::is_zero;

/// The label that stores the client's values, as a JSON object that maps each path to its value.
pub(super) const LABEL: &str = "cluster.docker.given";
/// The maximum number of values, and the maximum depth of a path.
const MAX_VALUES: usize = 256;
const MAX_DEPTH: usize = 10;
/// If the values change the spec's meaning when applied together, at most this many are then
/// checked one by one.
const MAX_INDIVIDUAL_CHECKS: usize = 32;

type Overrides = BTreeMap<String, Value>;

/// Returns the label value for a spec that was parsed from `body`, or `None` if the body matches
/// the canonical form.
pub(super) fn label(body: &Value, spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Option<String> {
    let (ours, mut kept) = (docker_json(spec), Overrides::new());
    differences(body, &ours, "", &mut kept);
    // Default settings are returned only if a client has sent them, which one stored value records.
    // An update may only repeat the defaults that it has read, and must then change nothing.
    for (key, config) in [("UpdateConfig", spec.update), ("RollbackConfig", spec.rollback)] {
        let is_repeated = old.is_some_and(|old| !has_field(old, key) && docker_json(old)[key] == body[key]);
        if config == UpdateConfig::default() && !is_zero(&body[key]) && !is_repeated {
            kept.insert(format!("/{key}/Parallelism"), config.parallelism.into());
        }
    }
    // Do not store network names, because Docker returns networks by ID. The IDs of the built-in
    // `host` and `none` networks are stored.
    let is_network = |path: &str| path.starts_with("/TaskTemplate/Networks/") && path.ends_with("/Target");
    kept.retain(|path, value| !is_network(path) || value.as_str().and_then(mode_of).is_some());
    serde_json::to_string(&Some(retain_equivalent(&ours, kept)).filter(|kept| !kept.is_empty())?).ok()
}

/// Returns the Docker JSON of a spec, with the client's original values restored.
pub(super) fn restore(spec: &ServiceSpec) -> Value {
    let ours = docker_json(spec);
    let Some(kept) = spec.labels.get(LABEL).and_then(|label| serde_json::from_str(label).ok()) else { return ours };
    apply_overrides(&ours, &retain_equivalent(&ours, kept)).unwrap_or(ours)
}

/// Returns whether a value below a top-level field is stored.
pub(super) fn has_field(spec: &ServiceSpec, key: &str) -> bool {
    let kept: Overrides = spec.labels.get(LABEL).and_then(|label| serde_json::from_str(label).ok()).unwrap_or_default();
    kept.keys().any(|path| path.split('/').nth(1) == Some(key))
}

fn differences(theirs: &Value, ours: &Value, path: &str, kept: &mut Overrides) {
    match (theirs, ours) {
        _ if is_zero(theirs) || theirs == ours || kept.len() >= MAX_VALUES => {}
        (Value::Number(theirs), Value::Number(ours)) if theirs.as_f64() == ours.as_f64() => {}
        (Value::Object(fields), Value::Object(_) | Value::Null) => {
            for (key, theirs) in fields {
                let key = ours.as_object().and_then(|ours| find_key(ours, key)).unwrap_or_else(|| key.clone());
                differences(theirs, &ours[&key], &format!("{path}/{}", key.replace('~', "~0").replace('/', "~1")), kept);
            }
        }
        // A named generic resource replaces a counted one, so that list is stored as a whole.
        (Value::Array(theirs), Value::Array(ours)) if theirs.len() == ours.len() && !path.ends_with("/GenericResources") => {
            theirs.iter().zip(ours).enumerate().for_each(|(at, (theirs, ours))| differences(theirs, ours, &format!("{path}/{at}"), kept));
        }
        _ => drop(kept.insert(path.to_owned(), theirs.clone())),
    }
}

/// Returns `key` as it is spelled in the object, ignoring case.
fn find_key(fields: &Map<String, Value>, key: &str) -> Option<String> {
    fields.get_key_value(key).map(|(key, _)| key).or_else(|| fields.keys().find(|has| has.eq_ignore_ascii_case(key))).cloned()
}

/// Keeps only the values that do not change the meaning of the canonical JSON.
fn retain_equivalent(ours: &Value, mut kept: Overrides) -> Overrides {
    let meaning = |json: &Value| translate(json, &[]).ok().filter(|read| read.unknown.is_empty()).map(|read| read.made);
    // Drop non-ASCII entries. Go's case-insensitive matching folds some non-ASCII letters to ASCII,
    // so a Go client could recognize a key that this parser does not.
    kept.retain(|path, value| path.is_ascii() && value.to_string().is_ascii() && path.split('/').count() <= MAX_DEPTH);
    let Some(meant) = Some(ours).filter(|_| (1..=MAX_VALUES).contains(&kept.len())).and_then(meaning) else { return Overrides::new() };
    let fits = |kept: &Overrides| apply_overrides(ours, kept).as_ref().and_then(meaning).as_ref() == Some(&meant);
    if fits(&kept) {
        return kept;
    }
    let single: Overrides = kept.into_iter().take(MAX_INDIVIDUAL_CHECKS).filter(|value| fits(&Overrides::from([value.clone()]))).collect();
    if fits(&single) { single } else { Overrides::new() }
}

/// Applies the values to the JSON. Returns `None` if a path cannot be resolved.
fn apply_overrides(ours: &Value, kept: &Overrides) -> Option<Value> {
    let mut json = ours.clone();
    for (path, value) in kept {
        *path.split('/').skip(1).try_fold(&mut json, step)? = value.clone();
    }
    Some(json)
}

fn step<'a>(json: &'a mut Value, key: &str) -> Option<&'a mut Value> {
    match json {
        Value::Array(items) => items.get_mut(key.parse::<usize>().ok()?),
        Value::Object(_) | Value::Null => Some(&mut json[key.replace("~1", "/").replace("~0", "~")]),
        _ => None,
    }
}
