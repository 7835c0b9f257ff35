//! Validates the settings for autoscaling and sleep.

use cluster_types::scaling::Autoscale;
use cluster_types::{NetworkMode, Protocol, ServiceMode, ServiceSpec};

use super::{Problems, job, networks};

pub(super) fn check(problems: &mut Problems, spec: &ServiceSpec) {
    if let Err(reason) = spec.try_autoscale().and_then(|policy| policy.map_or(Ok(()), |policy| autoscale(spec, policy))) {
        problems.add("autoscale", reason);
    }
    if let Err(reason) = spec.task.container.try_sleep_after().and_then(|time| time.map_or(Ok(()), |_| sleep(spec))) {
        problems.add("sleep_after", reason);
    }
}

fn autoscale(spec: &ServiceSpec, policy: Autoscale) -> Result<(), String> {
    if !matches!(spec.mode, ServiceMode::Replicated { .. }) {
        return Err(format!("a {} service has no replica count to adjust: use the mode replicated", spec.mode.as_str()));
    }
    let mut shared = spec.task.container.writable_volumes().filter(|volume| !volume.name.contains(".Task."));
    if let Some(volume) = shared.next().filter(|_| policy.max > 1) {
        return Err(format!(
            "all replicas would write to the volume {}, which could corrupt it: mount it read-only, or do not autoscale this service",
            volume.name
        ));
    }
    if policy.needs_routers() && spec.routes.is_empty() {
        return Err("a minimum of 0 and targets for requests need a route, because the router counts the requests: add one, or use a CPU target and a minimum of 1".to_owned());
    }
    if policy.min == 0 && !spec.ports.is_empty() {
        return Err("a connection to a published port cannot start a stopped service: use a minimum of 1, and --sleep-after to freeze it"
            .to_owned());
    }
    let (mut problems, largest) =
        (Problems::default(), ServiceSpec { mode: ServiceMode::Replicated { replicas: policy.max.into() }, ..spec.clone() });
    job::check(&mut problems, &largest);
    networks::addresses(&mut problems, &largest);
    problems.list.first().map_or(Ok(()), |problem| Err(format!("the maximum cannot be reached: {}", problem.reason)))
}

fn sleep(spec: &ServiceSpec) -> Result<(), String> {
    let reason = match spec.task.network {
        _ if spec.mode.is_job() => "a sleeping job would never complete",
        _ if spec.ports.iter().any(|port| port.protocol != Protocol::Tcp) => {
            "only TCP wakes a container, but this service publishes another protocol"
        }
        NetworkMode::Default => return Ok(()),
        NetworkMode::Host | NetworkMode::None | NetworkMode::Service(_) => "only a container with a network of its own can be woken",
    };
    Err(format!("{reason}: remove this setting"))
}
