//! What a client said in other words than we would, or that is without effect here: kept in a label, and given back.
//!
//! Clients compare what they get with what they sent, as `--constraint-rm` does. Anybody who writes a service can write the label, and another
//! command may have changed the spec since. So nothing is given back that would read as another spec.

use std::collections::BTreeMap;

use cluster_types::ServiceSpec;
use serde_json::{Map, Value};

use super::{translate, written};
use crate::network::mode_of;
use crate::swarm::fields::is_zero;

/// Its value is JSON: the client's values, by their paths.
pub(super) const LABEL: &str = "cluster.docker.given";
/// Most values, and most steps of a path.
const VALUES: usize = 256;
const DEPTH: usize = 10;
/// Most values that are tried one by one, where they do not fit together.
const TRIED: usize = 32;

type Kept = BTreeMap<String, Value>;

/// The label for a spec that was made of a body; none where we would say the same.
pub(super) fn label(body: &Value, spec: &ServiceSpec) -> Option<String> {
    let (ours, mut kept) = (written(spec), Kept::new());
    differences(body, &ours, "", &mut kept);
    // Networks are given back by their ids, as docker does.
    let is_network = |path: &str| path.starts_with("/TaskTemplate/Networks/") && path.ends_with("/Target");
    kept.retain(|path, value| !is_network(path) || value.as_str().and_then(mode_of).is_some());
    serde_json::to_string(&Some(harmless(&ours, kept)).filter(|kept| !kept.is_empty())?).ok()
}

/// Docker's JSON of a spec, in the words of the client who wrote it.
pub(super) fn given_back(spec: &ServiceSpec) -> Value {
    let ours = written(spec);
    let Some(kept) = spec.labels.get(LABEL).and_then(|label| serde_json::from_str(label).ok()) else { return ours };
    with(&ours, &harmless(&ours, kept)).unwrap_or(ours)
}

fn differences(theirs: &Value, ours: &Value, path: &str, kept: &mut Kept) {
    match (theirs, ours) {
        _ if is_zero(theirs) || theirs == ours || kept.len() >= VALUES => {}
        (Value::Number(theirs), Value::Number(ours)) if theirs.as_f64() == ours.as_f64() => {}
        (Value::Object(fields), Value::Object(_) | Value::Null) => {
            for (key, theirs) in fields {
                let key = ours.as_object().and_then(|ours| spelled(ours, key)).unwrap_or_else(|| key.clone());
                differences(theirs, &ours[&key], &format!("{path}/{}", key.replace('~', "~0").replace('/', "~1")), kept);
            }
        }
        (Value::Array(theirs), Value::Array(ours)) if theirs.len() == ours.len() => {
            theirs.iter().zip(ours).enumerate().for_each(|(at, (theirs, ours))| differences(theirs, ours, &format!("{path}/{at}"), kept));
        }
        _ => drop(kept.insert(path.to_owned(), theirs.clone())),
    }
}

/// A key as an object has it.
fn spelled(fields: &Map<String, Value>, key: &str) -> Option<String> {
    fields.get_key_value(key).map(|(key, _)| key).or_else(|| fields.keys().find(|has| has.eq_ignore_ascii_case(key))).cloned()
}

/// Those that do not change what our JSON means.
fn harmless(ours: &Value, mut kept: Kept) -> Kept {
    let meaning = |json: &Value| translate(json, &[]).ok().filter(|read| read.unknown.is_empty()).map(|read| read.made);
    // Go takes some other letters for those of ASCII, and would read a key that we do not.
    kept.retain(|path, value| path.is_ascii() && value.to_string().is_ascii() && path.split('/').count() <= DEPTH);
    let Some(meant) = Some(ours).filter(|_| (1..=VALUES).contains(&kept.len())).and_then(meaning) else { return Kept::new() };
    let fits = |kept: &Kept| with(ours, kept).as_ref().and_then(meaning).as_ref() == Some(&meant);
    if fits(&kept) {
        return kept;
    }
    let single: Kept = kept.into_iter().take(TRIED).filter(|value| fits(&Kept::from([value.clone()]))).collect();
    if fits(&single) { single } else { Kept::new() }
}

/// None when a path leads nowhere.
fn with(ours: &Value, kept: &Kept) -> Option<Value> {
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
