//! Docker's `HostConfig`, which describes a container's access to its host.

use std::collections::BTreeMap;
use std::net::IpAddr;

use cluster_standalone::StandaloneSpec;
use cluster_types::linux::{CAPABILITIES, ULIMITS};
use cluster_types::{
    DeviceMount, DeviceRule, HOST_GATEWAY, HostNamespace, Isolation, LogDriver, Logging, Protection, SecurityOption, Ulimit,
};
use serde::Deserialize;
use serde_json::Value;

use super::mounts::MountConfig;
use super::ports::Binding;
use crate::wire::{ApiError, go};

/// Options that are rejected, each with an explanation. Ignoring them would leave a container less
/// confined than requested, or without something it needs.
const UNSUPPORTED_OPTIONS: [(&str, &str); 1] =
    [("StorageOpt", "the size of the writable layer cannot be limited; use a volume on a disk of that size")];

/// Tuning options that are ignored with a warning.
const IGNORED_OPTIONS: [&str; 6] =
    ["CpuRealtimePeriod", "CpuRealtimeRuntime", "CpusetMems", "KernelMemory", "KernelMemoryTCP", "MaskedPaths"];

/// The supported values of enumerated options.
const ALLOWED_VALUES: [(&str, &[&str]); 7] = [
    ("Runtime", &["", "runc", "cluster"]),
    ("Isolation", &["", "default"]),
    ("UsernsMode", &["", "host"]),
    ("PidMode", &["", "host"]),
    ("IpcMode", &["", "host", "private", "shareable"]),
    ("UTSMode", &["", "host"]),
    ("CgroupnsMode", &["", "host", "private"]),
];

/// The `HostConfig` fields of a create request, except resource limits.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(in crate::container) struct HostConfig {
    pub(in crate::container) network_mode: String,
    pub(in crate::container) links: Vec<String>,
    pub(in crate::container) volumes_from: Vec<String>,
    pub(in crate::container) binds: Vec<String>,
    pub(super) mounts: Vec<MountConfig>,
    pub(super) tmpfs: BTreeMap<String, String>,
    pub(super) port_bindings: BTreeMap<String, Vec<Binding>>,
    pub(super) publish_all_ports: bool,
    auto_remove: bool,
    log_config: LogConfig,
    init: bool,
    readonly_rootfs: bool,
    privileged: bool,
    cap_add: Vec<String>,
    cap_drop: Vec<String>,
    group_add: Vec<String>,
    security_opt: Vec<String>,
    /// An empty list disables the read-only paths, whereas a missing list keeps the defaults.
    readonly_paths: Option<Vec<String>>,
    devices: Vec<Device>,
    device_cgroup_rules: Vec<String>,
    device_requests: Vec<DeviceRequest>,
    pub(in crate::container) pid_mode: String,
    pub(in crate::container) ipc_mode: String,
    #[serde(rename = "UTSMode")]
    uts_mode: String,
    cgroupns_mode: String,
    cgroup_parent: String,
    dns: Vec<String>,
    dns_search: Vec<String>,
    dns_options: Vec<String>,
    extra_hosts: Vec<String>,
    sysctls: BTreeMap<String, String>,
    ulimits: Vec<UlimitConfig>,
    shm_size: u64,
    oom_score_adj: i32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct LogConfig {
    r#type: String,
    config: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Device {
    path_on_host: String,
    path_in_container: String,
    cgroup_permissions: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DeviceRequest {
    driver: String,
    #[serde(rename = "DeviceIDs")]
    device_ids: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct UlimitConfig {
    name: String,
    soft: i64,
    hard: i64,
}

/// Rejects unsupported options, and returns warnings for ignored ones.
pub(in crate::container) fn check_unsupported(given: &Value) -> Result<Vec<String>, ApiError> {
    check_options(given, cluster_runtime::embedded::has_cgroup_v2())
}

/// Returns the keys whose values are not supported, each with its error.
pub(crate) fn unsupported(given: &Value) -> impl Iterator<Item = (&'static str, ApiError)> {
    let set = UNSUPPORTED_OPTIONS.iter().filter(|(key, _)| go::is_set(go::field(given, key)));
    let set = set.map(|(key, why)| (*key, ApiError::not_implemented(format!("HostConfig.{key} is not supported: {why}"))));
    set.chain(ALLOWED_VALUES.iter().filter_map(|(key, words)| {
        let word = go::field(given, key).as_str().filter(|word| !words.contains(word))?;
        if ["PidMode", "IpcMode"].contains(key) && word.starts_with("container:") {
            return None;
        }
        Some((*key, ApiError::bad_request(format!("HostConfig.{key} cannot be {word:?}: omit it, or use {}", words[1..].join(" or ")))))
    }))
}

pub(super) fn check_options(given: &Value, has_cgroup_v2: bool) -> Result<Vec<String>, ApiError> {
    unsupported(given).next().map_or(Ok(()), |(_, fault)| Err(fault))?;
    let given = |key| go::field(given, key);
    // The runtime protects a fixed set of kernel paths. Ignoring any other path would expose data.
    for key in ["MaskedPaths", "ReadonlyPaths"] {
        let mut paths = given(key).as_array().into_iter().flatten().filter_map(Value::as_str);
        if let Some(path) = paths.find(|path| !path.starts_with("/proc/") && !path.starts_with("/sys/")) {
            return Err(ApiError::not_implemented(format!("HostConfig.{key} cannot protect {path}: use a read-only mount at that path")));
        }
    }
    let swappiness = Some("MemorySwappiness").filter(|key| given(key).as_i64().is_some_and(|value| value >= 0));
    let oom = Some("OomKillDisable").filter(|key| go::is_set(given(key)));
    // Only cgroup v1 has these two settings.
    let missing = swappiness.into_iter().chain(oom).filter(|_| has_cgroup_v2);
    let keys = IGNORED_OPTIONS.into_iter().filter(|key| go::is_set(given(key))).chain(missing);
    Ok(keys.map(|key| format!("HostConfig.{key} is not supported and was ignored.")).collect())
}

/// Rejects a volume driver other than `local` if the container has a volume that would use it.
pub(in crate::container) fn check_volume_driver(desired: &StandaloneSpec) -> Result<(), ApiError> {
    match desired.given["HostConfig"]["VolumeDriver"].as_str().filter(|_| desired.spec.container.volumes().next().is_some()) {
        None | Some("" | "local") => Ok(()),
        Some(driver) => Err(ApiError::not_implemented(format!(
            "plugin {driver:?} not found: volume plugins are not available; the `local` driver can mount NFS and CIFS with `--opt`"
        ))),
    }
}

impl HostConfig {
    pub(super) fn apply(&self, desired: &mut StandaloneSpec, warnings: &mut Vec<String>) -> Result<(), ApiError> {
        self.validate()?;
        (desired.auto_remove, desired.standalone.is_lasting) = (self.auto_remove, !self.auto_remove);
        (desired.standalone.shm_size, desired.standalone.oom_score) = (self.shm_size, self.oom_score_adj);
        desired.standalone.cgroup.parent.clone_from(&self.cgroup_parent);
        let spec = &mut desired.spec.container;
        (spec.init, spec.read_only, spec.sysctls) = (self.init, self.readonly_rootfs, self.sysctls.clone());
        (spec.cap_add, spec.cap_drop, spec.groups) = (self.cap_add.clone(), self.cap_drop.clone(), self.group_add.clone());
        (spec.dns, spec.dns_search, spec.dns_options) = (self.dns.clone(), self.dns_search.clone(), self.dns_options.clone());
        spec.hosts = self.extra_hosts.iter().map(|line| parse_extra_host(line)).collect::<Result<_, _>>()?;
        let number = |given: i64| u64::try_from(given).unwrap_or(u64::MAX);
        spec.ulimits = self
            .ulimits
            .iter()
            .map(|given| Ulimit { name: given.name.clone(), soft: number(given.soft), hard: number(given.hard) })
            .collect();
        (spec.logging, spec.isolation) = (self.log_config.logging(warnings)?, self.isolation()?);
        for option in &self.security_opt {
            match SecurityOption::parse(option) {
                Some(option) => option.apply(spec),
                None if option.starts_with("label") => return Err(ApiError::bad_request(format!("invalid label option {option:.40}"))),
                None => {
                    return Err(ApiError::bad_request(format!(
                        "invalid --security-opt {option:.40}: the supported seccomp profiles are `builtin` and `unconfined`"
                    )));
                }
            }
        }
        spec.isolation.confinement.check().map_err(ApiError::bad_request)
    }

    fn validate(&self) -> Result<(), ApiError> {
        let is_known = |name: &&String| {
            let upper = name.to_ascii_uppercase();
            upper == "ALL" || CAPABILITIES.contains(&upper.trim_start_matches("CAP_"))
        };
        let problems = [
            self.cap_add.iter().chain(&self.cap_drop).find(|name| !is_known(name)).map(|name| format!("unknown capability: {name:?}")),
            self.ulimits
                .iter()
                .find(|limit| !ULIMITS.contains(&limit.name.as_str()))
                .map(|limit| format!("invalid ulimit type: {}", limit.name)),
            self.dns.iter().find(|server| server.parse::<IpAddr>().is_err()).map(|server| format!("invalid DNS address: {server}")),
            self.device_cgroup_rules
                .iter()
                .find(|rule| DeviceRule::parse(rule).is_none())
                .map(|rule| format!("invalid device cgroup rule format: '{rule}'")),
            (!(-1000..=1000).contains(&self.oom_score_adj))
                .then(|| format!("Invalid value {}, range for oom score adj is [-1000, 1000]", self.oom_score_adj)),
        ];
        problems.into_iter().flatten().next().map_or(Ok(()), |problem| Err(ApiError::bad_request(problem)))
    }

    fn isolation(&self) -> Result<Isolation, ApiError> {
        let modes = [
            (&self.pid_mode, HostNamespace::Pid),
            (&self.ipc_mode, HostNamespace::Ipc),
            (&self.uts_mode, HostNamespace::Uts),
            (&self.cgroupns_mode, HostNamespace::Cgroup),
        ];
        let mut devices: Vec<DeviceMount> = self.devices.iter().map(Device::mount).collect();
        for request in &self.device_requests {
            if request.driver != "cdi" {
                return Err(ApiError::internal(
                    "could not select device driver: specify GPUs by CDI name, such as --device nvidia.com/gpu=all",
                ));
            }
            devices.extend(request.device_ids.iter().map(|name| DeviceMount {
                source: name.clone(),
                target: String::new(),
                access: String::new(),
            }));
        }
        Ok(Isolation {
            privileged: self.privileged,
            devices,
            device_rules: self.device_cgroup_rules.clone(),
            shares: modes.into_iter().filter(|(mode, _)| *mode == "host").map(|(_, shared)| shared).collect(),
            without: self.readonly_paths.iter().filter(|paths| paths.is_empty()).map(|_| Protection::Paths).collect(),
            ..Isolation::default()
        })
    }
}

impl Device {
    fn mount(&self) -> DeviceMount {
        let or = |given: &str, usual: &str| if given.is_empty() { usual } else { given }.to_owned();
        DeviceMount {
            source: self.path_on_host.clone(),
            target: or(&self.path_in_container, &self.path_on_host),
            access: or(&self.cgroup_permissions, "rwm"),
        }
    }
}

impl LogConfig {
    fn logging(&self, warnings: &mut Vec<String>) -> Result<Logging, ApiError> {
        let word = if self.r#type.is_empty() { LogDriver::JsonFile.as_str() } else { &self.r#type };
        // Clients compare this whole message, so it has no explanation.
        let unknown = || ApiError::bad_request(format!("logger: no log driver named '{word}' is registered"));
        let driver = LogDriver::from_name(word).ok_or_else(unknown)?;
        let (options, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
            self.config.clone().into_iter().partition(|(option, _)| driver.supports_option(option));
        warnings.extend(others.keys().map(|option| format!("The log option {option} is not supported and was ignored.")));
        let logging = Logging { driver, options };
        logging.destination().map_err(ApiError::bad_request)?;
        Ok(logging)
    }
}

/// Parses `NAME:ADDRESS` or `NAME=ADDRESS`.
fn parse_extra_host(line: &str) -> Result<String, ApiError> {
    let parts = line.split_once(['=', ':']).map(|(name, address)| (name, address.trim_matches(['[', ']'])));
    let parts = parts.filter(|(_, address)| *address == HOST_GATEWAY || address.parse::<IpAddr>().is_ok());
    parts
        .map(|(name, address)| format!("{name}:{address}"))
        .ok_or_else(|| ApiError::bad_request(format!("invalid IP address in add-host: {line:?}")))
}
