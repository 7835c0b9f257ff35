//! Reports the service settings that the cluster does not implement. Settings that are safe to
//! ignore produce a note, and the others produce an error. `Service` is destructured exhaustively,
//! so that a new field causes a compile error until it is handled here.

use super::Converter;
use crate::model::Service;

impl Converter<'_> {
    pub(super) fn report_unsupported(&mut self, path: &str, service: &Service) {
        for (key, what) in ignored_keys(service) {
            self.note(&format!("{path}.{key}"), format!("{key} is ignored: {what}"));
        }
        for (key, what) in unsupported_keys(service) {
            self.error(&format!("{path}.{key}"), format!("{key}: {what} not supported yet"), "remove it if the service works without it");
        }
    }
}

/// Returns the ignored keys that are set, each with the reason.
fn ignored_keys(service: &Service) -> Vec<(&'static str, &'static str)> {
    const DISK: &str = "disk limits are not supported yet";
    const CPU: &str = "use cpus or deploy.resources instead";
    const SWAP: &str = "memory limits do not allow swap";
    const OOM: &str = "the kernel's default OOM handling applies";
    let all = [
        ("blkio_config", service.blkio_config.is_some(), DISK),
        ("cgroup_parent", !service.cgroup_parent.is_empty(), "the cluster manages the containers' cgroups"),
        ("cpu_count", service.cpu_count != 0, CPU),
        ("cpu_percent", service.cpu_percent != 0.0, CPU),
        ("cpu_period", service.cpu_period != 0, CPU),
        ("cpu_quota", service.cpu_quota != 0, CPU),
        ("cpu_rt_period", service.cpu_rt_period != 0, CPU),
        ("cpu_rt_runtime", service.cpu_rt_runtime != 0, CPU),
        ("cpu_shares", service.cpu_shares != 0, CPU),
        ("cpuset", !service.cpuset.is_empty(), "containers are not pinned to CPUs"),
        ("external_links", !service.external_links.is_empty(), "services on the same network reach each other by name"),
        ("isolation", !service.isolation.is_empty(), "it applies only to Windows"),
        ("mac_address", !service.mac_address.is_empty(), "networks are routed, so containers do not see each other's MAC addresses"),
        ("mem_swappiness", service.mem_swappiness.0 != 0, SWAP),
        ("memswap_limit", service.memswap_limit.0 != 0, SWAP),
        ("oom_kill_disable", service.oom_kill_disable, OOM),
        ("oom_score_adj", service.oom_score_adj != 0, OOM),
        ("storage_opt", !service.storage_opt.is_empty(), DISK),
        ("userns_mode", !service.userns_mode.is_empty(), "containers use the host's user namespace"),
    ];
    all.into_iter().filter(|(_, is_set, _)| *is_set).map(|(key, _, what)| (key, what)).collect()
}

/// Returns the unsupported keys that are set. They are errors, because ignoring them would change
/// the service's behavior.
fn unsupported_keys(service: &Service) -> Vec<(&'static str, &'static str)> {
    #[rustfmt::skip]
    let Service {
        credential_spec, gpus, models, post_start, pre_stop, provider, runtime, volumes_from,
        // These are supported, or reported as ignored above.
        profiles: _, annotations: _, attach: _, build: _, develop: _, blkio_config: _, cap_add: _, cap_drop: _, cgroup_parent: _,
        cpu_count: _, cpu_percent: _, cpu_period: _, cpu_quota: _, cpu_rt_period: _, cpu_rt_runtime: _, cpus: _, cpuset: _, cpu_shares: _,
        configs: _, container_name: _, depends_on: _, deploy: _, dns: _, dns_opt: _, dns_search: _, environment: _, env_file: _, expose: _,
        external_links: _, extra_hosts: _, group_add: _, hostname: _, healthcheck: _, image: _, init: _, isolation: _, labels: _,
        label_file: _, links: _, logging: _, mem_limit: _, mem_reservation: _, memswap_limit: _, mem_swappiness: _, mac_address: _,
        networks: _, network_mode: _, oom_kill_disable: _, oom_score_adj: _, pids_limit: _, platform: _, ports: _, pull_policy: _, read_only: _, restart: _,
        scale: _, secrets: _, security_opt: _, shm_size: _, stdin_open: _, stop_grace_period: _, stop_signal: _, storage_opt: _, sysctls: _,
        tmpfs: _, tty: _, cgroup: _, domainname: _, device_cgroup_rules: _, devices: _, ipc: _, pid: _, privileged: _, uts: _, ulimits: _,
        use_api_socket: _, user: _, userns_mode: _, volumes: _, working_dir: _, command: _, entrypoint: _, extensions: _,
    } = service;
    let gpus =
        !gpus.is_empty() || service.deploy.iter().any(|deploy| deploy.resources.reservations.iter().any(|asked| !asked.devices.is_empty()));
    let all = [
        ("credential_spec", credential_spec.is_some(), "Windows credential specs are"),
        ("gpus", gpus, "GPUs are"),
        ("models", !models.is_empty(), "models are"),
        ("post_start", !post_start.is_empty(), "lifecycle hooks are"),
        ("pre_stop", !pre_stop.is_empty(), "lifecycle hooks are"),
        ("provider", provider.is_some(), "service providers are"),
        ("runtime", !runtime.is_empty(), "alternative runtimes are"),
        ("volumes_from", !volumes_from.is_empty(), "mounting the volumes of another container is"),
    ];
    all.into_iter().filter(|(_, is_set, _)| *is_set).map(|(key, _, what)| (key, what)).collect()
}
