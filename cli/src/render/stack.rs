//! Formats the deployment plan of a stack.

use cluster_api::pb;
use cluster_api::pb::stack_step::Action;

use super::row::short_pin;
use super::sanitize::sanitize;

/// The start of the labels in which a deploy remembers what the files asked for.
const BOOKKEEPING: &str = "labels[cluster.stack.";
/// The Compose key for the start of each path in a spec. The first that fits applies.
const COMPOSE_KEYS: [(&str, &str); 27] = [
    ("task.container.env", "environment"),
    ("task.container.args", "command"),
    ("task.container.command", "entrypoint"),
    ("task.container.dir", "working_dir"),
    ("task.container.health", "healthcheck"),
    ("task.container.hosts", "extra_hosts"),
    ("task.container.mounts", "volumes"),
    ("task.container.stop_grace", "stop_grace_period"),
    ("task.container.values", "secrets and configs"),
    ("task.container.compose.uploads", "local files"),
    ("task.container.compose", ""),
    ("task.container", ""),
    ("task.force_update", "restarts"),
    ("task.limits", "deploy.resources.limits"),
    ("task.network", "network_mode"),
    ("task.placement", "deploy.placement"),
    ("task.reservation", "deploy.resources.reservations"),
    ("task.restart", "deploy.restart_policy"),
    ("task", ""),
    ("mode.replicated", "deploy"),
    ("mode", "deploy"),
    ("labels", "deploy.labels"),
    ("update", "deploy.update_config"),
    ("rollback", "deploy.rollback_config"),
    ("routes", "x-route"),
    ("schedule", "x-schedule"),
    ("endpoint", "deploy.endpoint"),
];

/// Returns the path of a spec's field in the words of a Compose file.
pub(crate) fn compose_key(field: &str) -> String {
    let replace = |(start, key): &(&str, &str)| {
        let rest = field.strip_prefix(start).filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']))?;
        Some(format!("{key}{rest}").trim_start_matches('.').to_owned())
    };
    COMPOSE_KEYS.iter().find_map(replace).unwrap_or_else(|| field.to_owned())
}

/// Lists the resources that would change, with their changed fields.
pub(crate) fn plan(name: &str, planned: &pb::DeployStackResponse) -> String {
    if planned.steps.is_empty() {
        return format!("plan  {name}: no changes\n");
    }
    let count = |action: Action| planned.steps.iter().filter(|step| step.action() == action).count();
    let counts = [("to create", Action::Create), ("to update", Action::Update), ("to remove", Action::Remove)];
    let counts: Vec<String> = counts
        .into_iter()
        .map(|(what, action)| (count(action), what))
        .filter(|(count, _)| *count > 0)
        .map(|(n, what)| format!("{n} {what}"))
        .collect();
    format!("plan  {}: {}\n{}", sanitize(name), counts.join(", "), steps(&planned.steps))
}

/// Lists resources with their changed fields.
pub(crate) fn steps(steps: &[pb::StackStep]) -> String {
    let mut lines = Vec::new();
    for step in steps {
        let sign = match step.action() {
            Action::Create => '+',
            Action::Update => '~',
            Action::Remove => '-',
        };
        lines.push(format!("  {sign} {} {}", step.noun, step.name));
        lines.extend(step.fields.iter().filter(|change| !change.field.starts_with(BOOKKEEPING)).map(field));
        lines.extend((!step.safety.is_empty()).then(|| format!("    {}", step.safety)));
    }
    lines.iter().map(|line| format!("{}\n", sanitize(line).trim_end())).collect()
}

fn field(change: &pb::FieldChange) -> String {
    let side = |text: &Option<String>| text.as_deref().map_or_else(|| "(unset)".to_owned(), short_pin);
    format!("      {}: {} -> {}", compose_key(&change.field), side(&change.before), side(&change.after))
}
