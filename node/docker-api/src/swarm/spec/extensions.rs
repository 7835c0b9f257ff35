//! Service settings that Docker has no fields for. They are preserved across updates and can be set
//! with labels.

use cluster_client::spec::value;
use cluster_types::{
    ContainerSpec, Dependency, HealthSpec, HealthTest, Isolation, Placement, Protection, PublishedPort, Route, Schedule, ServiceSpec,
    TaskSpec, UpdateConfig,
};
use serde::de::DeserializeOwned;

use crate::wire::ApiError;

/// Sets a field from a label's value. An empty value resets it to the default.
type LabelSetter = fn(&mut ServiceSpec, &str) -> Result<(), String>;

/// The service labels that set a spec field. Each value uses the syntax of the `cluster service`
/// flag with the same name. List items are separated by `;`.
const LABELS: [(&str, LabelSetter); 13] = [
    ("cluster.route", |spec, text| {
        spec.routes.retain(|route| route.label.is_some());
        list(text, str::parse::<Route>).map(|routes| spec.routes.extend(routes))
    }),
    ("cluster.depends-on", |spec, text| list(text, dependency).map(|all| spec.depends_on = all)),
    ("cluster.schedule", |spec, text| {
        let usual = Schedule { cron: String::new(), time_zone: DEFAULT_TIME_ZONE.to_owned(), overlap: Default::default() };
        spec.schedule = (!text.is_empty()).then(|| Schedule { cron: text.to_owned(), ..spec.schedule.take().unwrap_or(usual) });
        Ok(())
    }),
    ("cluster.time-zone", |spec, text| {
        let zone = if text.is_empty() { DEFAULT_TIME_ZONE } else { text };
        set_dependent(&mut spec.schedule, text, "cluster.schedule", |schedule| zone.clone_into(&mut schedule.time_zone))
    }),
    ("cluster.overlap", |spec, text| {
        parse_enum(text)
            .and_then(|overlap| set_dependent(&mut spec.schedule, text, "cluster.schedule", |schedule| schedule.overlap = overlap))
    }),
    ("cluster.run-timeout", |spec, text| {
        optional(text, value::duration).map(|limit| spec.settings.run_timeout = limit.filter(|it| !it.is_zero()))
    }),
    ("cluster.readiness-cmd", |spec, text| {
        let (readiness, test) = (&mut spec.task.container.readiness, HealthTest::CmdShell(text.to_owned()));
        *readiness = (!text.is_empty()).then(|| HealthSpec { test, ..readiness.take().unwrap_or_default() });
        Ok(())
    }),
    ("cluster.readiness-interval", |spec, text| {
        let interval = optional(text, value::duration)?;
        set_dependent(&mut spec.task.container.readiness, text, "cluster.readiness-cmd", |check| check.interval = interval)
    }),
    ("cluster.on-node-lost", |spec, text| optional(text, value::node_loss).map(|rule| spec.task.on_node_lost = rule.unwrap_or_default())),
    ("cluster.affinity", |spec, text| list(text, str::parse).map(|all| spec.task.placement.affinities = all)),
    ("cluster.auto-rebalance", |spec, text| {
        let is_on = optional(text, |text| text.parse().map_err(|_| "expected true or false".to_owned()))?;
        spec.task.placement.auto_rebalance = is_on.unwrap_or_default();
        Ok(())
    }),
    ("cluster.endpoint-affinity", |spec, text| parse_enum(text).map(|affinity| spec.endpoint.affinity = affinity)),
    ("cluster.update-progress-deadline", |spec, text| {
        let usual = UpdateConfig::default().progress_deadline;
        optional(text, value::duration).map(|deadline| spec.update.progress_deadline = deadline.unwrap_or(usual))
    }),
];
/// The time zone of a schedule that does not specify one.
const DEFAULT_TIME_ZONE: &str = "UTC";

/// Applies only the labels that were added, changed or removed. Unchanged labels are skipped, so
/// that they do not override a value that another command has set in the meantime.
pub(super) fn apply_labels(old: Option<&ServiceSpec>, spec: &mut ServiceSpec) -> Result<(), ApiError> {
    for (label, set) in LABELS {
        let text = spec.labels.get(label).cloned();
        if text.as_ref() != old.and_then(|old| old.labels.get(label)) {
            set(spec, text.unwrap_or_default().trim()).map_err(|why| ApiError::bad_request(format!("invalid label {label}: {why}")))?;
        }
    }
    Ok(())
}

fn list<T>(text: &str, read: impl Fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    text.split(';').map(str::trim).filter(|item| !item.is_empty()).map(read).collect()
}

fn optional<T>(text: &str, read: impl Fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
    Some(text).filter(|text| !text.is_empty()).map(read).transpose()
}

fn parse_enum<T: DeserializeOwned + Default>(text: &str) -> Result<T, String> {
    optional(text, |text| serde_json::from_value(text.into()).map_err(|error| error.to_string())).map(Option::unwrap_or_default)
}

/// Sets a field inside an optional setting, such as the time zone of the schedule. Fails if the
/// setting is absent and `text` is not empty. `label` names the label that creates the setting.
fn set_dependent<T>(whole: &mut Option<T>, text: &str, label: &str, set: impl FnOnce(&mut T)) -> Result<(), String> {
    whole.as_mut().map(set).or(text.is_empty().then_some(())).ok_or_else(|| format!("requires the label {label}"))
}

/// Parses a dependency such as `db` or `db:healthy`.
fn dependency(text: &str) -> Result<Dependency, String> {
    let (service, condition) = text.split_once(':').unwrap_or((text, ""));
    Ok(Dependency { service: service.to_owned(), condition: parse_enum(condition)? })
}

/// Removes the container settings that Docker has no fields for.
pub(super) fn strip_extensions(container: &mut ContainerSpec) {
    let without = container.isolation.without.iter().copied().filter(|guard| *guard == Protection::Seccomp).collect();
    let mut confinement = std::mem::take(&mut container.isolation.confinement);
    if confinement.requires_apparmor() {
        confinement.profile.clear();
    }
    confinement.file_type.clear();
    (container.readiness, container.domain, container.isolation) = (None, None, Isolation { without, confinement, ..Isolation::default() });
    container.mounts.iter_mut().for_each(|mount| mount.sharing.relabel = None);
    container.values.retain(|value| !value.fills);
}

/// Copies the settings that Docker cannot express from `old` into `spec`. `echo` is `old` after a
/// round trip through Docker's format, so a part of `spec` that equals `echo` was not changed by
/// the client.
pub(super) fn carry_over(old: &ServiceSpec, echo: &ServiceSpec, spec: &mut ServiceSpec) {
    if spec.name.is_empty() {
        spec.name.clone_from(&old.name);
    }
    (spec.schedule, spec.depends_on, spec.routes) = (old.schedule.clone(), old.depends_on.clone(), old.routes.clone());
    (spec.endpoint.affinity, spec.settings) = (old.endpoint.affinity, old.settings.clone());
    for (config, echo, old) in [(&mut spec.update, echo.update, old.update), (&mut spec.rollback, echo.rollback, old.rollback)] {
        *config =
            if *config == echo { old } else { UpdateConfig { progress_deadline: old.progress_deadline, ..config.with_canaries_of(old) } };
    }
    if spec.ports == echo.ports {
        spec.ports.clone_from(&old.ports);
    } else {
        spec.ports.iter_mut().for_each(|port| port.address = address(port, &old.ports));
    }
    // The Docker CLI sorts mounts and ulimits on every update. Restore the old order, so that the
    // sorting alone does not cause tasks to be replaced.
    keep_order(&echo.task.container.mounts, &mut spec.task.container.mounts);
    keep_order(&echo.task.container.ulimits, &mut spec.task.container.ulimits);
    if spec.task == echo.task {
        spec.task.clone_from(&old.task);
    } else {
        // The task template changed, so a new update starts. Reset the canary settings, because
        // they apply to one update only.
        spec.update = spec.update.with_canaries_of(UpdateConfig::default());
        carry_over_task(&old.task, &echo.task, &mut spec.task);
    }
}

fn keep_order<T: PartialEq + Clone>(old: &[T], new: &mut [T]) {
    if old.len() == new.len() && old.iter().all(|item| new.contains(item)) {
        new.clone_from_slice(old);
    }
}

/// Returns the host address that a port was bound to before the update. Keeping it prevents a port
/// that was bound to one address from being exposed on all addresses when its number changes.
fn address(port: &PublishedPort, old: &[PublishedPort]) -> Option<std::net::Ipv4Addr> {
    let alike = || old.iter().filter(|old| (old.protocol, old.mode) == (port.protocol, port.mode));
    let same = alike().find(|old| (old.target, old.published) == (port.target, port.published));
    same.or_else(|| alike().find(|old| old.target == port.target || (old.published == port.published && port.published != 0)))?.address
}

fn carry_over_task(old: &TaskSpec, echo: &TaskSpec, task: &mut TaskSpec) {
    let Placement { affinities, ranking, auto_rebalance, .. } = old.placement.clone();
    task.placement = Placement { affinities, ranking, auto_rebalance, ..std::mem::take(&mut task.placement) };
    task.on_node_lost = old.on_node_lost;
    task.restart.max_delay = old.restart.max_delay.max(task.restart.delay);
    for attachment in &mut task.networks {
        attachment.address = old.networks.iter().find(|old| old.network == attachment.network).and_then(|old| old.address);
    }
    if task.container == echo.container {
        task.container.clone_from(&old.container);
    } else {
        carry_over_container(&old.container, &mut task.container);
    }
}

fn carry_over_container(old: &ContainerSpec, container: &mut ContainerSpec) {
    (container.readiness, container.domain) = (old.readiness.clone(), old.domain.clone());
    let mut without = std::mem::take(&mut container.isolation.without);
    without.extend(old.isolation.without.iter().filter(|guard| **guard != Protection::Seccomp));
    let (mut confinement, before) = (std::mem::take(&mut container.isolation.confinement), &old.isolation.confinement);
    if confinement.profile.is_empty() && before.requires_apparmor() {
        confinement.profile.clone_from(&before.profile);
    }
    confinement.file_type.clone_from(&before.file_type);
    container.isolation = Isolation { without, confinement, ..old.isolation.clone() };
    for mount in &mut container.mounts {
        let same = old.mounts.iter().find(|old| (&old.kind, &old.target) == (&mount.kind, &mount.target));
        mount.sharing.relabel = same.and_then(|old| old.sharing.relabel);
    }
    // Docker's format cannot express a cleared entrypoint (an empty command), so keep it from the
    // old spec unless the client sets a command.
    container.command = container.command.take().or_else(|| old.command.clone().filter(Vec::is_empty));
    for value in &mut container.values {
        value.number = old.values.iter().find(|old| old.object == value.object).map_or(0, |old| old.number);
    }
    let fillings = old.values.iter().filter(|value| value.fills && container.mounts.iter().any(|mount| mount.target == value.target));
    container.values.extend(fillings.cloned());
}
