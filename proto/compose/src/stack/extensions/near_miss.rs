//! Warns of `x-` keys that were probably meant as one of the cluster's keys: those that are
//! misspelled or at the wrong level. Other `x-` keys belong to other tools or hold anchors.

use serde_json::Value;

use super::{Converter, backup, known_keys};
use crate::diagnostic::Location;
use crate::read::{EXTENSIONS, join};
use crate::stack::Stack;

/// The maximum number of near misses that are examined, because the search for an anchor reads the
/// source text.
const MAX_NEAR_MISSES: usize = 200;

/// Other names by which users know a setting, mostly those of flags, in normalized form.
const SYNONYMS: [(&str, &str); 16] = [
    ("cron", "x-schedule"),
    ("cronjob", "x-schedule"),
    ("timezone", "x-schedule"),
    ("overlap", "x-schedule"),
    ("concurrency", "x-max-concurrent"),
    ("maxconcurrency", "x-max-concurrent"),
    ("ready", "x-readiness"),
    ("maxdelay", "x-restart-max-delay"),
    ("nodelost", "x-on-node-lost"),
    ("progressdeadline", "x-update-progress-deadline"),
    ("canaries", "x-canary"),
    ("analyze", "x-canary"),
    ("affinities", "x-affinity"),
    ("ranking", "x-placement-ranking"),
    ("rebalance", "x-auto-rebalance"),
    ("sessionaffinity", "x-endpoint-affinity"),
];

/// An `x-` key that resembles one of the cluster's keys but is not read.
struct NearMiss {
    /// The path of the map that contains the key.
    parent: String,
    key: String,
    intended: &'static str,
    /// Whether the key is directly in a service, where the cluster's keys belong.
    is_in_service: bool,
}

impl Converter<'_> {
    /// Warns of the keys of volumes on a service, and of their misspellings on a volume.
    pub(super) fn report_misplaced_volume_keys(&mut self) {
        let project = &self.loaded.project;
        let services = project.services.iter().map(|(key, service)| (format!("services.{key}"), &service.extensions));
        for (parent, extensions) in
            services.chain(project.volumes.iter().map(|(key, volume)| (format!("volumes.{key}"), &volume.extensions)))
        {
            let pairs = extensions.keys().flat_map(|key| [backup::KEY, super::standby::KEY].map(|own| (key, own)));
            let is_read = |key: &str, own: &str| key == own && parent.starts_with("volumes.");
            for (key, own) in pairs.filter(|(key, own)| !is_read(key, own) && strsim::osa_distance(&normalize(key), &normalize(own)) <= 1) {
                let help = format!("write {own} under the volume's entry in the top-level volumes");
                self.warn_of_mistake(&join(&parent, key), format!("{key} has no effect in {parent}"), help);
            }
        }
    }

    pub(super) fn report_near_misses(&mut self) {
        let mut found = Vec::new();
        search(&serde_json::to_value(&self.loaded.project).unwrap_or_default(), "", 0, &mut found);
        for NearMiss { parent, key, intended, is_in_service } in found {
            let path = join(&parent, &key);
            if parent.is_empty() && self.loaded.location(&path).is_some_and(|location| holds_anchor(location, &key)) {
                continue;
            }
            let place = if parent.is_empty() { "at the top level".to_owned() } else { format!("in {parent}") };
            let (advice, help) = match (is_in_service, key == intended) {
                (true, _) => (format!("did you mean {intended}?"), format!("rename it to {intended}")),
                (false, true) => ("it belongs directly under a service".to_owned(), "put it next to the service's image".to_owned()),
                (false, false) => (format!("did you mean {intended}, directly under a service?"), "rename and move it".to_owned()),
            };
            self.warn_of_mistake(&path, format!("{key} has no effect {place}: {advice}"), help);
        }
    }
}

/// Collects the near misses at and below `path` in the serialized project. The values of `x-` keys
/// are not searched, because they may be fragments that services merge.
fn search(value: &Value, path: &str, depth: usize, found: &mut Vec<NearMiss>) {
    match value {
        Value::Array(list) => list.iter().enumerate().for_each(|(index, item)| search(item, &format!("{path}[{index}]"), depth + 1, found)),
        Value::Object(map) => {
            let is_in_service = depth == 2 && path.starts_with("services.");
            for key in map.get(EXTENSIONS).and_then(Value::as_object).into_iter().flat_map(|extensions| extensions.keys()) {
                let intended = intended_key(key).filter(|intended| !is_in_service || *intended != key.as_str());
                if let Some(intended) = intended.filter(|_| found.len() < MAX_NEAR_MISSES) {
                    found.push(NearMiss { parent: path.to_owned(), key: key.clone(), intended, is_in_service });
                }
            }
            map.iter().filter(|(key, _)| *key != EXTENSIONS).for_each(|(key, value)| search(value, &join(path, key), depth + 1, found));
        }
        _ => {}
    }
}

impl Stack {
    /// Returns a hint for an unknown key that is one of the cluster's keys with a wrong or missing
    /// prefix, such as `x_schedule` or `schedule`. Compose rejects such keys.
    pub(crate) fn suggest_extension(key: &str) -> Option<String> {
        let intended = match key.strip_prefix(['x', 'X']) {
            Some(name) => intended_key(name),
            // Compose has its own key `platform`.
            None => known_keys().find(|known| key != "platform" && normalize(known) == normalize(key)),
        };
        intended.map(|intended| format!("did you mean \"{intended}\", directly under a service?"))
    }
}

/// Returns the cluster's key that a key or a label equals or resembles.
pub(super) fn intended_key(written: &str) -> Option<&'static str> {
    let written = normalize(written);
    if written.starts_with("readiness") {
        return Some("x-readiness");
    }
    let synonym = SYNONYMS.iter().find(|(synonym, _)| *synonym == written).map(|(_, key)| *key);
    let distance = |key: &'static str| {
        let known = normalize(key);
        // Two edits turn a short word into many unrelated ones.
        let tolerated = if known.len() < 8 { 1 } else { 2 };
        let distance = (known.len().abs_diff(written.len()) <= tolerated).then(|| strsim::osa_distance(&known, &written))?;
        (distance <= tolerated).then_some((distance, key))
    };
    synonym.or_else(|| known_keys().filter_map(distance).min().map(|(_, key)| key))
}

/// Removes the prefix, the case and the separators: `x-On_Node-Lost` becomes `onnodelost`.
fn normalize(key: &str) -> String {
    let letters: String = key.strip_prefix("x-").unwrap_or(key).to_lowercase().chars().filter(|c| c.is_alphanumeric()).collect();
    letters.strip_prefix("cluster").unwrap_or(&letters).to_owned()
}

/// Returns whether the value of a top-level key defines an anchor. `location` is that of the key or
/// of its value.
fn holds_anchor(location: &Location, key: &str) -> bool {
    let lines: Vec<&str> = location.source.text.lines().collect();
    let is_key = |line: &&str| line.trim_start().trim_start_matches(['"', '\'']).starts_with(key);
    let Some(start) = lines.get(..location.line as usize).and_then(|before| before.iter().rposition(is_key)) else { return false };
    let is_nested = |line: &&&str| line.is_empty() || line.starts_with([' ', '\t', '#', '-']);
    let block = lines.iter().skip(start).take(1).chain(lines.iter().skip(start + 1).take_while(is_nested));
    let is_anchor = |word: &str| word.strip_prefix('&').is_some_and(|name| name.starts_with(|c: char| c.is_alphanumeric() || c == '_'));
    block.flat_map(|line| line.split([' ', '\t', '[', '{', ','])).any(is_anchor)
}
