//! Converts a service's mode, replicas, placement, resources, and restart and update policies.

use std::time::Duration;

use cluster_types::constraint::{ConstraintKey, as_node_label};
use cluster_types::limits::{MAX_PIDS, MAX_RESTART_ATTEMPTS};
use cluster_types::verdict::ReleasePolicy;
use cluster_types::{
    Constraint, EndpointMode, EndpointSpec, FailureAction, GenericRequests, Limits, Placement, Platform, Ratio, Reservation,
    RestartCondition, RestartPolicy, ServiceMode, UpdateConfig, UpdateOrder,
};

use super::Converter;
use crate::ComposeDuration;
use crate::model::{self, Deploy, Service};

/// The `depends_on` condition that waits for a service to complete.
pub(super) const COMPLETED_CONDITION: &str = "service_completed_successfully";
/// The first and the longest delay before Docker restarts a container.
const RESTART_DELAYS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(60));
/// The default of `cpu_period`, in microseconds.
const DEFAULT_CPU_PERIOD: i64 = 100_000;

impl Converter<'_> {
    /// Returns the mode, and whether the replica count is unspecified.
    pub(super) fn mode(&mut self, path: &str, service: &Service) -> (ServiceMode, bool) {
        let deploy = service.deploy.as_ref();
        let replicas = deploy.and_then(|deploy| deploy.replicas).or(service.scale);
        let count = replicas.and_then(|replicas| u64::try_from(replicas).ok()).unwrap_or(1);
        let mode = match deploy.map_or("", |deploy| deploy.mode.as_str()) {
            "" | "replicated-job" if count == 0 => ServiceMode::Replicated { replicas: 0 },
            "" if self.runs_once(path, service) => ServiceMode::ReplicatedJob { max_concurrent: count, total: count },
            "" | "replicated" => ServiceMode::Replicated { replicas: count },
            "global" => ServiceMode::Global,
            "replicated-job" => ServiceMode::ReplicatedJob { max_concurrent: count, total: count },
            "global-job" => ServiceMode::GlobalJob,
            other => {
                let help = "use replicated, global, replicated-job or global-job";
                self.error(&format!("{path}.deploy.mode"), format!("invalid mode {other}"), help);
                ServiceMode::Replicated { replicas: count }
            }
        };
        (mode, replicas.is_none())
    }

    /// Returns the restart policy from `deploy.restart_policy`, or else from `restart`. By
    /// default, a service that exits with 0 has completed. Unlike with Compose, one that fails is
    /// restarted, because the loss of its node also counts as a failure.
    pub(super) fn restart(&mut self, path: &str, service: &Service) -> RestartPolicy {
        if let Some(policy) = service.deploy.as_ref().and_then(|deploy| deploy.restart_policy.as_ref()) {
            return self.policy(&format!("{path}.deploy.restart_policy"), policy);
        }
        let (word, tries) = service.restart.split_once(':').unwrap_or((&service.restart, "0"));
        let condition = match word {
            "no" => RestartCondition::None,
            "on-failure" | "" => RestartCondition::OnFailure,
            _ => RestartCondition::Any,
        };
        let policy = RestartPolicy {
            condition,
            max_attempts: self.attempts(&format!("{path}.restart"), tries.parse().unwrap_or_default()),
            ..RestartPolicy::default()
        };
        let is_job = self.runs_once(path, service) || service.deploy.as_ref().is_some_and(|deploy| deploy.mode.ends_with("-job"));
        if is_job { policy } else { RestartPolicy { delay: RESTART_DELAYS.0, max_delay: RESTART_DELAYS.1, ..policy } }
    }

    /// Returns whether the service runs once and therefore becomes a job. That is the case if
    /// another service waits for it to complete, or if it has `restart: no` and publishes no ports.
    fn runs_once(&self, path: &str, service: &Service) -> bool {
        self.is_awaited_to_complete(path) || (service.restart == "no" && service.ports.is_empty())
    }

    pub(super) fn is_awaited_to_complete(&self, path: &str) -> bool {
        let key = path.trim_start_matches("services.");
        let mut others = self.loaded.project.services.values();
        others.any(|other| other.depends_on.get(key).is_some_and(|dependency| dependency.condition == COMPLETED_CONDITION))
    }

    fn policy(&mut self, path: &str, policy: &model::RestartPolicy) -> RestartPolicy {
        let default = RestartPolicy::default();
        let condition = match policy.condition.as_str() {
            "" | "any" => RestartCondition::Any,
            "on-failure" => RestartCondition::OnFailure,
            "none" => RestartCondition::None,
            other => {
                self.error(path, format!("invalid restart condition {other}"), "use any, on-failure or none");
                default.condition
            }
        };
        RestartPolicy {
            condition,
            delay: policy.delay.map_or(default.delay, |delay| delay.0),
            max_attempts: self.attempts(path, policy.max_attempts.and_then(|attempts| u64::try_from(attempts).ok()).unwrap_or_default()),
            window: policy.window.map_or(default.window, |window| window.0),
            ..default
        }
    }

    fn attempts(&mut self, path: &str, requested: u64) -> u64 {
        let counted = RestartPolicy::countable(requested);
        if counted != requested {
            self.note(path, format!("more than {MAX_RESTART_ATTEMPTS} restart attempts count as no limit"));
        }
        counted
    }

    pub(super) fn placement(&mut self, path: &str, service: &Service) -> Placement {
        let asked = service.deploy.as_ref().map(|deploy| deploy.placement.clone()).unwrap_or_default();
        let mut constraints: Vec<Constraint> = Vec::new();
        for (place, text) in asked.constraints.iter().enumerate() {
            match self.without_engine_labels(path, text).parse() {
                Ok(constraint) => constraints.push(constraint),
                Err(error) => self.error(&format!("{path}.deploy.placement.constraints[{place}]"), format!("{text}: {error}"), ""),
            }
        }
        let mut preferences = Vec::new();
        for preference in &asked.preferences {
            let key = self.without_engine_labels(path, &preference.spread);
            if key.parse::<ConstraintKey>().is_err() {
                self.note(&format!("{path}.deploy.placement"), format!("the preference {key} is ignored: nodes have no such attribute"));
            } else if !preferences.contains(&key) {
                preferences.push(key);
            }
        }
        Placement {
            constraints,
            max_per_node: u64::try_from(asked.max_replicas_per_node).unwrap_or_default(),
            preferences,
            platforms: platform(&service.platform).into_iter().collect(),
            ..Placement::default()
        }
    }

    /// Replaces a label of Docker's engine with the node label of the same name.
    fn without_engine_labels(&mut self, path: &str, text: &str) -> String {
        let Some(on_nodes) = as_node_label(text) else { return text.to_owned() };
        self.note(&format!("{path}.deploy.placement"), "engine.labels are read as node labels: set them with `cluster node update`");
        on_nodes
    }

    /// Each key of `config` changes only its own setting of `default`.
    pub(super) fn update(&mut self, path: &str, config: Option<&model::UpdateConfig>, default: UpdateConfig) -> UpdateConfig {
        let Some(config) = config else { return default };
        let failure_action = match config.failure_action.as_str() {
            "" => default.failure_action,
            "pause" => FailureAction::Pause,
            "continue" => FailureAction::Continue,
            "rollback" => FailureAction::Rollback,
            other => {
                self.error(path, format!("invalid failure_action {other}"), "use pause, continue or rollback");
                default.failure_action
            }
        };
        let monitor = if config.monitor == ComposeDuration::default() { default.monitor } else { config.monitor.0 };
        UpdateConfig {
            parallelism: config.parallelism.and_then(|count| u64::try_from(count).ok()).unwrap_or(default.parallelism),
            delay: config.delay.0,
            order: match config.order.as_str() {
                "" => default.order,
                "start-first" => UpdateOrder::StartFirst,
                _ => UpdateOrder::StopFirst,
            },
            monitor,
            failure_action,
            max_failure_ratio: Ratio(thousandths(config.max_failure_ratio)),
            ..default
        }
    }
}

/// Returns the policy that says which update settings the files have chosen.
pub(super) fn release_policy(deploy: &Deploy) -> ReleasePolicy {
    let config = deploy.update_config.as_ref();
    ReleasePolicy {
        has_own_order: config.is_some_and(|config| !config.order.is_empty()),
        has_own_parallelism: config.is_some_and(|config| config.parallelism.is_some()),
        ..ReleasePolicy::default()
    }
}

/// Removes the safe defaults from the spec of a job, which has no rolling updates.
pub(super) fn drop_update_defaults(spec: &mut cluster_types::ServiceSpec, deploy: &Deploy) {
    spec.settings.release = None;
    for (config, given) in [(&mut spec.update, &deploy.update_config), (&mut spec.rollback, &deploy.rollback_config)] {
        if given.as_ref().is_none_or(|given| given.order.is_empty()) {
            config.order = UpdateOrder::default();
        }
        if given.as_ref().is_none_or(|given| given.failure_action.is_empty()) {
            config.failure_action = FailureAction::default();
        }
    }
}

pub(super) fn reservation(service: &Service) -> Reservation {
    let asked = service.deploy.as_ref().and_then(|deploy| deploy.resources.reservations.clone()).unwrap_or_default();
    Reservation { nano_cpus: nano_cpus(asked.cpus), memory: max_amount(&[asked.memory.0, service.mem_reservation.0]) }
}

pub(super) fn limits(service: &Service) -> Limits {
    let asked = service.deploy.as_ref().and_then(|deploy| deploy.resources.limits.clone()).unwrap_or_default();
    let period = if service.cpu_period > 0 { service.cpu_period } else { DEFAULT_CPU_PERIOD };
    Limits {
        nano_cpus: nano_cpus(asked.cpus.max(service.cpus).max(service.cpu_quota as f64 / period as f64)),
        memory: max_amount(&[asked.memory.0, service.mem_limit.0]),
        pids: Some(max_amount(&[asked.pids, service.pids_limit])).filter(|pids| *pids > 0).unwrap_or(MAX_PIDS),
    }
}

pub(super) fn generic(deploy: &Deploy) -> GenericRequests {
    let asked = deploy.resources.reservations.iter().flat_map(|reservations| &reservations.generic_resources);
    let asked = asked.filter_map(|resource| resource.discrete_resource_spec.as_ref());
    asked.map(|resource| (resource.kind.clone(), u64::try_from(resource.value).unwrap_or_default())).collect()
}

pub(super) fn endpoint(deploy: &Deploy) -> EndpointSpec {
    let mode = if deploy.endpoint_mode == "dnsrr" { EndpointMode::Dnsrr } else { EndpointMode::Vip };
    EndpointSpec { mode, ..EndpointSpec::default() }
}

/// Parses a platform such as `linux/amd64`. A variant suffix is ignored.
fn platform(text: &str) -> Option<Platform> {
    let mut parts = text.split('/').map(str::to_owned);
    Some(Platform { os: parts.next().filter(|os| !os.is_empty())?, arch: parts.next()? })
}

fn max_amount(amounts: &[i64]) -> u64 {
    amounts.iter().filter_map(|amount| u64::try_from(*amount).ok()).max().unwrap_or_default()
}

/// Converts CPUs to nano-CPUs. The managers validate the upper limit.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "float-to-integer casts saturate")]
fn nano_cpus(cpus: f64) -> u64 {
    (cpus * 1e9).round() as u64
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "float-to-integer casts saturate")]
fn thousandths(share: f64) -> u32 {
    (share * 1e3).round() as u32
}
