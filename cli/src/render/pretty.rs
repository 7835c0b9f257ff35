//! Human-readable descriptions of services and nodes, for `inspect --pretty` and `rollout status`.

use cluster_client::{NodeView, ServiceView, node_loss, rfc3339};
use cluster_types::bytes::format_bytes;
use cluster_types::privileges::service_host_access;
use cluster_types::{FailureAction, HealthSpec, HealthTest, ServiceMode, Timestamp, UpdateConfig, UpdateOrder, UpdateState};

use super::age;
use super::row::{node_availability, node_state, ports, scaled, service_state};
use super::sanitize::sanitize;

/// The maximum number of revisions or job runs shown.
const MAX_HISTORY_ENTRIES: usize = 3;

type Lines = Vec<(&'static str, String)>;

/// Describes a service.
pub(crate) fn service(view: &ServiceView, now: Timestamp) -> String {
    let (service, spec) = (&view.service, view.spec());
    let mut lines = vec![("name", spec.name.clone()), ("id", service.id.to_string())];
    let labels = spec.labels.iter().map(|(key, value)| format!("{key}={value}"));
    lines.extend(labels.map(|label| ("label", label)));
    lines.push(("state", service_state(view)));
    lines.push(("mode", mode(view)));
    job(&mut lines, view, now);
    lines.push(("image", spec.task.container.image.clone()));
    checks(&mut lines, view);
    lines.extend(service_host_access(spec).into_iter().map(|what| ("host access", what)));
    placement(&mut lines, view);
    resources(&mut lines, view);
    push_nonempty(&mut lines, "ports", ports(&service.endpoint.ports));
    lines.extend(spec.routes.iter().map(|route| ("route", route.to_string())));
    if !spec.mode.is_job() {
        lines.push(("updates", config(&spec.update)));
        lines.push(("rollbacks", config(&spec.rollback)));
        lines.extend(spec.release_policy().map(|policy| ("proof", proof(policy))));
    }
    update(&mut lines, view, now);
    history(&mut lines, view, now);
    lines.extend(view.warnings().map(|last_error| ("warning", last_error.lines().collect::<Vec<_>>().join("; "))));
    text(&lines)
}

/// Describes a node.
pub(crate) fn node(view: &NodeView, now: Timestamp) -> String {
    let (node, description) = (&view.node, &view.node.description);
    let mut lines = vec![("name", description.hostname.clone()), ("id", node.id.to_string())];
    lines.extend(node.spec.labels.iter().map(|(key, value)| ("label", format!("{key}={value}"))));
    let since = age::ago(node.status.since, now).to_lowercase();
    lines.push(("state", format!("{}, {since}", node_state(node.status.state)).trim_end_matches(", ").to_owned()));
    push_nonempty(&mut lines, "state", node.status.message.clone());
    lines.push(("available", node_availability(node.spec.availability).to_owned()));
    let manager = view.manager_status().to_lowercase();
    lines.push(("role", if manager.is_empty() { "worker".to_owned() } else { format!("manager, {manager}") }));
    push_nonempty(&mut lines, "address", node.address());
    lines.push(("platform", format!("{}/{}", description.platform.os, description.platform.arch)));
    push_nonempty(&mut lines, "resources", amounts(description.capacity.nano_cpus, description.capacity.memory));
    lines.push(("version", description.version.clone()));
    push_nonempty(&mut lines, "warning", node.network.last_error.clone().unwrap_or_default());
    text(&lines)
}

/// Describes the status of the last update.
pub(crate) fn rollout(view: &ServiceView, now: Timestamp) -> String {
    let mut lines = vec![("name", view.name().to_owned()), ("state", service_state(view)), ("mode", mode(view))];
    update(&mut lines, view, now);
    history(&mut lines, view, now);
    text(&lines)
}

fn text(lines: &Lines) -> String {
    let mut text = String::new();
    let mut last = "";
    for (label, value) in lines {
        // When consecutive lines have the same label, only the first line shows it.
        // A line end in a value is escaped, so that the value cannot imitate another line.
        if !value.is_empty() {
            let shown = if *label == last { "" } else { label };
            text.push_str(&format!("{shown:<12} {}\n", sanitize(value)));
            last = label;
        }
    }
    text
}

fn push_nonempty(lines: &mut Lines, label: &'static str, value: String) {
    if !value.is_empty() {
        lines.push((label, value));
    }
}

fn mode(view: &ServiceView) -> String {
    let word = view.spec().mode.as_str();
    let (completed, wanted) = view.completions;
    match view.spec().mode {
        ServiceMode::Replicated { .. } | ServiceMode::Global => format!("{word}, {}/{} running", view.running, view.desired_tasks()),
        ServiceMode::ReplicatedJob { max_concurrent, .. } => {
            format!("{word}, {completed}/{wanted} completed, {} of at most {max_concurrent} running", view.running)
        }
        ServiceMode::GlobalJob => format!("{word}, {completed}/{wanted} completed, {} running", view.running),
    }
}

fn job(lines: &mut Lines, view: &ServiceView, now: Timestamp) {
    if let Some(schedule) = &view.spec().schedule {
        lines.push(("schedule", format!("{} ({}), overlap: {}", schedule.cron, schedule.time_zone, serialized_name(&schedule.overlap))));
    }
    let Some(job) = &view.service.job else { return };
    if let Some(next) = job.next {
        lines.push(("next run", format!("{}, in {}", rfc3339(next), age::humanize(next.since(now)).to_lowercase())));
    }
    if job.iteration > 0 {
        let end =
            job.ended.map_or("still running".to_owned(), |ended| format!("ended after {}", age::format_elapsed(ended.since(job.started))));
        lines.push(("runs", format!("{}: started {}, {end}", job.iteration, age::ago(job.started, now).to_lowercase())));
    }
    for run in job.runs.iter().rev().take(MAX_HISTORY_ENTRIES) {
        let began = age::ago(run.started, now).to_lowercase();
        let number = if run.iteration == 0 { "-".to_owned() } else { run.iteration.to_string() };
        lines.push(("runs", format!("{number}: started {began}, {}, {}/{} completed", run.outcome, run.completed, run.wanted)));
    }
}

fn checks(lines: &mut Lines, view: &ServiceView) {
    let container = &view.spec().task.container;
    if container.health != HealthSpec::default() {
        lines.push(("health", check(&container.health)));
    }
    lines.extend(container.readiness.as_ref().map(|readiness| ("readiness", check(readiness))));
}

fn check(check: &HealthSpec) -> String {
    let how = match &check.test {
        HealthTest::Inherit => "inherited from the image".to_owned(),
        HealthTest::None => return "none".to_owned(),
        HealthTest::Cmd(command) => command.join(" "),
        HealthTest::CmdShell(line) => line.clone(),
    };
    let time = |label: &str, time: Option<std::time::Duration>| time.map(|time| format!(", {label} {}", age::format_elapsed(time)));
    let parts = [
        time("every", check.interval),
        time("timeout", check.timeout),
        check.retries.map(|retries| format!(", retries {retries}")),
        time("start period", check.start_period),
        time("start interval", check.start_interval),
    ];
    parts.into_iter().flatten().fold(how, |text, part| text + &part)
}

fn placement(lines: &mut Lines, view: &ServiceView) {
    let task = &view.spec().task;
    let placement = &task.placement;
    lines.extend(placement.constraints.iter().map(|constraint| ("placement", format!("only {constraint}"))));
    lines.extend(placement.platforms.iter().map(|platform| ("placement", format!("only {}/{}", platform.os, platform.arch))));
    lines.extend(placement.preferences.iter().map(|label| ("placement", format!("spread over {label}"))));
    lines.extend(placement.affinities.iter().map(|affinity| ("placement", format!("prefer {affinity}"))));
    if placement.max_per_node > 0 {
        lines.push(("placement", format!("at most {} per node", placement.max_per_node)));
    }
    if placement.ranking != cluster_types::Ranking::default() {
        lines.push(("placement", format!("ranking: {}", serialized_name(&placement.ranking))));
    }
    if placement.auto_rebalance {
        lines.push(("placement", "rebalance when nodes join".to_owned()));
    }
    if task.on_node_lost != cluster_types::NodeLossPolicy::default() {
        lines.push(("placement", format!("on node loss: {}", node_loss(task.on_node_lost))));
    }
}

fn resources(lines: &mut Lines, view: &ServiceView) {
    let task = &view.spec().task;
    push_nonempty(lines, "reserves", amounts(task.reservation.nano_cpus, task.reservation.memory));
    push_nonempty(lines, "limits", amounts(task.limits.nano_cpus, task.limits.memory));
    push_nonempty(lines, "generic", task.generic.iter().map(|(kind, count)| format!("{kind}={count}")).collect::<Vec<_>>().join(", "));
}

/// Formats resources, such as `2 CPUs, 4 GiB`.
fn amounts(nano_cpus: u64, memory: u64) -> String {
    #[expect(clippy::cast_precision_loss, reason = "only used for display")]
    let cpus = (nano_cpus > 0).then(|| format!("{} CPUs", nano_cpus as f64 / 1e9));
    let memory = (memory > 0).then(|| format_bytes(memory));
    cpus.into_iter().chain(memory).collect::<Vec<_>>().join(", ")
}

fn config(config: &UpdateConfig) -> String {
    let at_once = if config.parallelism == 0 { "all at once".to_owned() } else { format!("{} at a time", config.parallelism) };
    let order = if config.order == UpdateOrder::StartFirst { "start-first" } else { "stop-first" };
    let action = match config.failure_action {
        FailureAction::Pause => "pause",
        FailureAction::Continue => "continue",
        FailureAction::Rollback => "roll back",
    };
    let delay = if config.delay.is_zero() { String::new() } else { format!(", delay {}", age::format_elapsed(config.delay)) };
    let monitor = age::format_elapsed(config.monitor);
    format!("{at_once}, {order}{delay}, monitor {monitor}, {action} if the failure ratio exceeds {}", config.max_failure_ratio)
}

fn proof(policy: &cluster_types::verdict::ReleasePolicy) -> String {
    let probation = age::format_elapsed(policy.probation.unwrap_or(cluster_types::verdict::DEFAULT_PROBATION));
    format!("probe {}, probation {probation}, older image {}", policy.probe, policy.older_image())
}

fn update(lines: &mut Lines, view: &ServiceView, now: Timestamp) {
    let Some(update) = &view.service.update else {
        lines.push(("update", "none yet".to_owned()));
        return;
    };
    let since = age::ago(update.completed.unwrap_or(update.started), now).to_lowercase();
    let verb = if update.completed.is_some() { "" } else { "started " };
    lines.push(("update", format!("{}, {verb}{since}", update.state.as_str().replace('_', " "))));
    push_nonempty(lines, "update", update.detail().to_owned());
    if update.failed > 0 {
        lines.push(("update", format!("{} of {} replicas failed", update.failed, update.places)));
    }
    let name = view.name();
    let next = match update.state {
        UpdateState::Canary => format!("cluster rollout promote {name}     or: cluster service rollback {name}"),
        UpdateState::Paused => format!("cluster rollout resume {name}     or: cluster service rollback {name}"),
        UpdateState::RollbackPaused => format!("cluster rollout resume {name}"),
        _ => return,
    };
    lines.push(("next", next));
}

fn history(lines: &mut Lines, view: &ServiceView, now: Timestamp) {
    for revision in view.service.history.iter().rev().take(MAX_HISTORY_ENTRIES) {
        let restores = revision.restores.map(|number| format!(", restores {number}")).unwrap_or_default();
        let message = &revision.author.message;
        let message = if message.is_empty() { String::new() } else { format!(": {}", message.lines().collect::<Vec<_>>().join("; ")) };
        let at = age::ago(revision.at, now).to_lowercase();
        lines.push(("history", format!("{}{restores}, {at}, by {}{message}", revision.number, revision.author.by)));
        lines.extend(revision.scaled.iter().map(|scaling| ("history", format!("   {}", scaled(scaling, now)))));
    }
}

/// Returns the string that `value` serializes to in JSON.
fn serialized_name(value: &impl serde::Serialize) -> String {
    serde_json::to_value(value).ok().and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
}
