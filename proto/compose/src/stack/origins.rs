//! Finds the key of a Compose file that a field of a service's spec comes from, so that the managers'
//! errors can point to what the user wrote.

use super::service_name;
use crate::diagnostic::Diagnostic;
use crate::load::LoadedProject;

/// The fields of a spec, each with the keys that can set it. The first matching field applies.
const ORIGINS: [(&str, &[&str]); 53] = [
    ("task.container.command", &["entrypoint"]),
    ("task.container.args", &["command"]),
    ("task.container.env", &["environment", "env_file"]),
    ("task.container.dir", &["working_dir"]),
    ("task.container.groups", &["group_add"]),
    ("task.container.mounts", &["volumes", "tmpfs", "volumes_from"]),
    ("task.container.hosts", &["extra_hosts"]),
    ("task.container.dns_options", &["dns_opt"]),
    ("task.container.domain", &["domainname"]),
    ("task.container.stop_grace", &["stop_grace_period"]),
    ("task.container.health", &["healthcheck"]),
    ("task.container.readiness", &["x-readiness"]),
    ("task.container.values", &["secrets", "configs", "volumes"]),
    ("task.container.isolation.devices", &["devices"]),
    ("task.container.isolation.device_rules", &["device_cgroup_rules"]),
    ("task.container.isolation", &["security_opt", "privileged", "pid", "ipc", "uts"]),
    ("task.container.compose.fixed_name", &["container_name"]),
    ("task.container.compose.memory_and_swap", &["memswap_limit"]),
    ("task.container.compose.oom_score", &["oom_score_adj"]),
    ("task.container.compose.mounts", &["volumes", "tmpfs"]),
    ("task.container.compose.uploads", &["volumes"]),
    ("task.container.compose.joins", &["pid", "ipc"]),
    ("task.container.compose.unset_env", &["environment"]),
    ("task.container.compose.cgroup", &[]),
    ("task.container.compose", &[]),
    ("task.container", &[]),
    ("task.limits.memory", &["mem_limit", "deploy.resources.limits.memory"]),
    ("task.limits.nano_cpus", &["cpus", "cpu_quota", "deploy.resources.limits.cpus"]),
    ("task.limits.pids", &["pids_limit", "deploy.resources.limits.pids"]),
    ("task.reservation.memory", &["mem_reservation", "deploy.resources.reservations.memory"]),
    ("task.reservation", &["deploy.resources.reservations"]),
    ("task.generic", &["deploy.resources.reservations.generic_resources"]),
    ("task.restart", &["deploy.restart_policy", "restart"]),
    ("task.placement.constraints", &["deploy.placement.constraints"]),
    ("task.placement.preferences", &["deploy.placement.preferences"]),
    ("task.placement.platforms", &["platform"]),
    ("task.placement.max_per_node", &["deploy.placement.max_replicas_per_node"]),
    ("task.placement", &["deploy.placement"]),
    ("task.networks", &["networks"]),
    ("task.network", &["network_mode"]),
    ("task.on_node_lost", &["x-on-node-lost"]),
    ("task", &[]),
    ("mode", &["deploy.replicas", "scale", "deploy.mode"]),
    ("update", &["deploy.update_config"]),
    ("rollback", &["deploy.rollback_config"]),
    ("labels", &["deploy.labels"]),
    ("ports", &["ports"]),
    ("endpoint", &["deploy.endpoint_mode"]),
    ("depends_on", &["depends_on"]),
    ("routes", &["x-route", "deploy.labels", "labels"]),
    ("schedule", &["x-schedule"]),
    ("settings.run_timeout", &["x-run-timeout"]),
    ("settings.alerts", &["x-alerts"]),
];

/// The keys whose items have the same positions in the spec.
const PARALLEL_LISTS: [&str; 9] =
    ["entrypoint", "command", "group_add", "volumes", "dns_opt", "devices", "device_cgroup_rules", "deploy.placement.constraints", "ports"];

impl LoadedProject {
    /// Describes an error of the managers at its place in the files. `field` is a path such as
    /// `shop-web.task.container.dns_search[0]`. Returns `None` if it names no service of the project.
    #[must_use]
    pub fn explain(&self, field: &str, reason: &str) -> Option<Diagnostic> {
        let (name, inner) = field.split_once('.').unwrap_or((field, ""));
        let key = self.project.services.keys().find(|key| service_name(&self.project.name, key) == name)?;
        let service = format!("services.{key}");
        let paths = candidates(inner).into_iter().map(|own| format!("{service}.{own}"));
        let path = paths.into_iter().find(|path| self.has_key(path)).unwrap_or(service);
        Some(self.diagnostic(&path, format!("{path}: {reason}")))
    }
}

/// Returns the paths below a service that may have set a field, the most specific first.
fn candidates(field: &str) -> Vec<String> {
    let rest_of = |start: &str| field.strip_prefix(start).filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
    let Some((rest, keys)) = ORIGINS.iter().find_map(|(start, keys)| Some((rest_of(start)?, *keys))) else { return Vec::new() };
    if keys.is_empty() {
        // The field has the name of its key.
        let rest = rest.trim_start_matches('.');
        return vec![rest.to_owned(), rest.split(['.', '[']).next().unwrap_or_default().to_owned()];
    }
    let position = rest.split_inclusive(']').next().filter(|start| start.starts_with('[')).unwrap_or_default();
    let precise = |key: &&str| format!("{key}{}", if PARALLEL_LISTS.contains(key) { position } else { rest });
    keys.iter().flat_map(|key| [precise(key), (*key).to_owned()]).filter(|path| !path.starts_with("environment[")).collect()
}
