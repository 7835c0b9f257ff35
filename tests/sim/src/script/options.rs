//! The options for creating and updating a service in a script. They are named after the CLI's
//! flags.

use std::time::Duration;

use cluster_types::{
    Dependency, DependencyCondition, FailureAction, FileKind, FileMount, Mount, MountKind, NetworkMode, NodeLossPolicy, OverlapPolicy,
    Ratio, RestartCondition, Schedule, ServiceMode, ServiceSpec, UpdateOrder, VolumeMount,
};

use super::command::{Options, duration, number};

/// Returns the default spec. Its containers use the host network, because scripts do not cover
/// addresses.
pub(super) fn default_spec(name: &str) -> ServiceSpec {
    let mut spec = ServiceSpec { name: name.to_owned(), ..ServiceSpec::default() };
    spec.task.container.image = format!("{name}:1");
    spec.task.network = NetworkMode::Host;
    spec
}

/// Applies all options to `spec`.
pub(super) fn apply_all(spec: &mut ServiceSpec, options: &Options) -> Result<(), String> {
    options.iter().try_for_each(|(key, value)| set(spec, key, value))
}

fn set(spec: &mut ServiceSpec, key: &str, value: &str) -> Result<(), String> {
    match (key, &mut spec.mode) {
        ("image", _) => value.clone_into(&mut spec.task.container.image),
        ("mode", mode) => *mode = mode_of(value)?,
        ("replicas", ServiceMode::Replicated { replicas }) => *replicas = number(value)?,
        ("total", ServiceMode::ReplicatedJob { total, .. }) => *total = number(value)?,
        ("concurrent", ServiceMode::ReplicatedJob { max_concurrent, .. }) => *max_concurrent = number(value)?,
        ("schedule", _) => {
            spec.schedule = Some(Schedule { cron: value.to_owned(), time_zone: "UTC".to_owned(), overlap: OverlapPolicy::Forbid });
        }
        ("secret", _) => spec.task.container.values.push(FileMount::newest(FileKind::Secret, value, value)),
        ("config", _) => spec.task.container.values.push(FileMount::newest(FileKind::Config, value, value)),
        ("volume", _) => spec.task.container.mounts.push(volume(value)),
        ("depends-on", _) => spec.depends_on.push(dependency(value)?),
        ("restart", _) => spec.task.restart.condition = restart(value)?,
        ("on-node-lost", _) => spec.task.on_node_lost = on_node_lost(value)?,
        ("spread", _) => spec.task.placement.preferences.push(value.to_owned()),
        ("constraint", _) => spec.task.placement.constraints.push(value.parse().map_err(|error| format!("{error}"))?),
        ("max-per-node", _) => spec.task.placement.max_per_node = number(value)?,
        ("auto-rebalance", _) => spec.task.placement.auto_rebalance = value == "true",
        ("parallelism", _) => spec.update.parallelism = number(value)?,
        ("delay", _) => spec.update.delay = duration(value)?,
        ("order", _) => spec.update.order = order(value)?,
        ("failure-action", _) => spec.update.failure_action = failure_action(value)?,
        ("max-failure-ratio", _) => spec.update.max_failure_ratio = ratio(value)?,
        ("monitor", _) => spec.update.monitor = duration(value)?,
        ("progress-deadline", _) => spec.update.progress_deadline = duration(value)?,
        ("canary", _) => spec.update.canary = number(value)?,
        (_, mode) => return Err(format!("`{key}` is not an option of a {} service", mode.as_str())),
    }
    Ok(())
}

fn mode_of(value: &str) -> Result<ServiceMode, String> {
    let modes = [
        ServiceMode::Replicated { replicas: 1 },
        ServiceMode::Global,
        ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 },
        ServiceMode::GlobalJob,
    ];
    modes.into_iter().find(|mode| mode.as_str() == value).ok_or_else(|| format!("unknown mode `{value}`"))
}

fn volume(name: &str) -> Mount {
    let kind = MountKind::Volume(VolumeMount { name: name.to_owned(), ..VolumeMount::default() });
    Mount { kind, target: "/data".to_owned(), read_only: false, sharing: Default::default() }
}

/// Parses a dependency such as `db:healthy`.
fn dependency(value: &str) -> Result<Dependency, String> {
    let (service, condition) = value.split_once(':').unwrap_or((value, "started"));
    let condition = match condition {
        "started" => DependencyCondition::Started,
        "healthy" => DependencyCondition::Healthy,
        "completed" => DependencyCondition::Completed,
        _ => return Err(format!("`{value}`: expected started, healthy or completed")),
    };
    Ok(Dependency { service: service.to_owned(), condition })
}

fn restart(value: &str) -> Result<RestartCondition, String> {
    match value {
        "any" => Ok(RestartCondition::Any),
        "on-failure" => Ok(RestartCondition::OnFailure),
        "none" => Ok(RestartCondition::None),
        _ => Err(format!("`{value}`: expected any, on-failure or none")),
    }
}

fn on_node_lost(value: &str) -> Result<NodeLossPolicy, String> {
    match value {
        "keep" => Ok(NodeLossPolicy::Keep),
        "replace" => Ok(NodeLossPolicy::default()),
        "fresh" => Ok(NodeLossPolicy::Fresh { after: Duration::ZERO }),
        after => Ok(NodeLossPolicy::Replace { after: duration(after)? }),
    }
}

fn order(value: &str) -> Result<UpdateOrder, String> {
    match value {
        "stop-first" => Ok(UpdateOrder::StopFirst),
        "start-first" => Ok(UpdateOrder::StartFirst),
        _ => Err(format!("`{value}`: expected stop-first or start-first")),
    }
}

fn failure_action(value: &str) -> Result<FailureAction, String> {
    match value {
        "pause" => Ok(FailureAction::Pause),
        "continue" => Ok(FailureAction::Continue),
        "rollback" => Ok(FailureAction::Rollback),
        _ => Err(format!("`{value}`: expected pause, continue or rollback")),
    }
}

/// Parses a percentage such as `25%`.
fn ratio(value: &str) -> Result<Ratio, String> {
    let hundredths = value.strip_suffix('%').and_then(|value| value.parse::<u32>().ok()).filter(|share| *share <= 100);
    hundredths.map(|share| Ratio(10 * share)).ok_or_else(|| format!("`{value}` is not a percentage such as `25%`"))
}
