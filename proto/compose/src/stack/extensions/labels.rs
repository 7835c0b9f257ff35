//! Reads the `cluster.*` labels with which the Docker API configures a service. Each label is
//! another way to write a key, so that one file works with both `docker stack deploy` and
//! `cluster deploy`.

use std::collections::BTreeMap;

use cluster_types::route::EXPOSED_LABEL;
use cluster_types::spec::DATABASE_LABEL;
use cluster_types::{DOCKER_ACCESS_LABEL, Dependency, DependencyCondition};
use serde_json::Value;

use super::setting::{Content, InvalidSetting, Setting};
use super::{Target, known_keys, near_miss};
use crate::model::Service;

/// Each label, with the key that it stands for and the entry of that key's map, if any. The label
/// for the main entry of a map comes before the others.
const LABELS: [(&str, &str, Option<&str>); 11] = [
    ("cluster.schedule", "x-schedule", Some("cron")),
    ("cluster.time-zone", "x-schedule", Some("time_zone")),
    ("cluster.overlap", "x-schedule", Some("overlap")),
    ("cluster.run-timeout", "x-run-timeout", None),
    ("cluster.readiness-cmd", "x-readiness", Some("test")),
    ("cluster.readiness-interval", "x-readiness", Some("interval")),
    ("cluster.on-node-lost", "x-on-node-lost", None),
    (AFFINITY, "x-affinity", None),
    ("cluster.auto-rebalance", "x-auto-rebalance", None),
    ("cluster.endpoint-affinity", "x-endpoint-affinity", None),
    ("cluster.update-progress-deadline", "x-update-progress-deadline", None),
];
const AFFINITY: &str = "cluster.affinity";
const ROUTE: &str = "cluster.route";
const DEPENDS_ON: &str = "cluster.depends-on";

/// Returns the settings that the labels stand for, by key. Routes and dependencies are added to the
/// spec directly.
pub(super) fn read(target: &mut Target<'_, '_>) -> BTreeMap<&'static str, Setting> {
    let mut labels = collect(target);
    if let Some(label) = labels.remove(ROUTE) {
        add_routes(target, &split(label));
    }
    if let Some(label) = labels.remove(DEPENDS_ON) {
        let result = add_dependencies(target, &split(label));
        target.report(result);
    }
    if let Some(Setting { content: Content::Text(text), .. }) = labels.remove(DATABASE_LABEL) {
        target.spec.labels.insert(DATABASE_LABEL.to_owned(), text);
    }
    let mut settings: BTreeMap<&'static str, Setting> = BTreeMap::new();
    for (name, key, entry) in LABELS {
        let Some(label) = labels.remove(name) else { continue };
        let main = LABELS.iter().find(|(_, other, _)| *other == key).map_or(name, |(main, ..)| *main);
        if target.service.extensions.contains_key(key) {
            target.note_ignored(&label.path, &format!("the label {name}"), &format!("{key} takes precedence"));
        } else if let (Some(entry), Some(Setting { content: Content::Map(map), .. })) = (entry, settings.get_mut(key)) {
            map.insert(entry.to_owned(), label);
        } else if name != main {
            target.report(Err(label.invalid(&format!("it requires the label {main}"), &format!("add that label, or use {key}"))));
        } else if let Some(entry) = entry {
            let content = Content::Map([(entry.to_owned(), label.clone())].into());
            settings.insert(key, Setting { content, ..label });
        } else {
            settings.insert(key, if name == AFFINITY { split(label) } else { label });
        }
    }
    for label in labels.into_values() {
        report_unknown(target, &label);
    }
    settings
}

/// Returns the `cluster.*` labels of the containers and of the service, which take precedence. As in
/// the Docker API, an empty value means the default.
fn collect(target: &mut Target<'_, '_>) -> BTreeMap<String, Setting> {
    let service = target.service;
    let of_containers = service.labels.iter().filter(|(name, _)| *name != DOCKER_ACCESS_LABEL).map(|label| ("labels", label));
    let of_service = service.deploy.iter().flat_map(|deploy| &deploy.labels).filter(|(name, _)| *name != EXPOSED_LABEL);
    let mut labels = BTreeMap::new();
    for (section, (name, value)) in of_containers.chain(of_service.map(|label| ("deploy.labels", label))) {
        let path = || format!("{}.{section}.{name}", target.path);
        if known_keys().any(|key| key == name) {
            let (path, what) = (path(), format!("{name} has no effect in services.{}.{section}: it is a key of the service", target.key()));
            target.converter.warn_of_mistake(&path, what, "move it out of the labels".to_owned());
        } else if name.starts_with("cluster.") && !value.trim().is_empty() {
            labels.insert(name.clone(), Setting { name: name.clone(), path: path(), content: Content::Text(value.clone()) });
        }
    }
    labels
}

/// Splits a label whose items are separated by `;`.
fn split(label: Setting) -> Setting {
    let Content::Text(text) = &label.content else { return label };
    let item = |item: &str| Setting { name: label.name.clone(), path: label.path.clone(), content: Content::Text(item.to_owned()) };
    let items = text.split(';').map(str::trim).filter(|item| !item.is_empty()).map(item).collect();
    Setting { content: Content::List(items), ..label }
}

/// Converts the routes like those of `x-route`, so that they get the same default port.
fn add_routes(target: &mut Target<'_, '_>, label: &Setting) {
    let routes = label.items().iter().filter_map(|item| item.text("").ok()).map(Value::from).collect();
    let service = Service { extensions: [("x-route".to_owned(), Value::Array(routes))].into(), ..target.service.clone() };
    let known_problems = target.converter.problems.len();
    for route in target.converter.routes(target.path, &service) {
        if !target.spec.routes.contains(&route) {
            target.spec.routes.push(route);
        }
    }
    // The errors belong to the label, not to `x-route`.
    for problem in target.converter.problems.split_off(known_problems) {
        target.report(Err(label.invalid(&problem.what, problem.help.as_deref().unwrap_or_default())));
    }
}

fn add_dependencies(target: &mut Target<'_, '_>, label: &Setting) -> Result<(), InvalidSetting> {
    for item in label.items() {
        let (name, condition) = item.read("use SERVICE, SERVICE:healthy or SERVICE:completed", parse_dependency)?;
        let dependency = Dependency { service: target.service_name(item, &name), condition };
        target.spec.depends_on.retain(|other| other.service != dependency.service);
        target.spec.depends_on.push(dependency);
    }
    Ok(())
}

fn parse_dependency(text: &str) -> Option<(String, DependencyCondition)> {
    let (service, condition) = text.split_once(':').unwrap_or((text, ""));
    let condition = match condition {
        "" | "started" => DependencyCondition::Started,
        "healthy" => DependencyCondition::Healthy,
        "completed" => DependencyCondition::Completed,
        _ => return None,
    };
    (!service.is_empty()).then(|| (service.to_owned(), condition))
}

fn report_unknown(target: &mut Target<'_, '_>, label: &Setting) {
    let start = format!("the label {} has no effect on the service {}", label.name, target.key());
    let (what, help) = match near_miss::intended_key(&label.name) {
        Some(key) => (format!("{start}: did you mean the key {key}?"), format!("replace the label with {key}")),
        None => (format!("{start}: the cluster has no such setting"), "check its spelling, or use another prefix".to_owned()),
    };
    target.converter.warn_of_mistake(&label.path, what, help);
}
