//! The model of a service.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize, Serializer};

use super::{Build, Deploy, Develop, DeviceRequest, FileReference, Mount, StringMap, Variables, model};
use crate::value::{Bytes, ComposeDuration};

model! {
    /// A service definition.
    pub struct Service {
        profiles: Vec<String>,
        annotations: StringMap,
        attach: Option<bool>,
        build: Option<Build>,
        develop: Option<Develop>,
        blkio_config: Option<Blkio>,
        cap_add: Vec<String>,
        cap_drop: Vec<String>,
        cgroup_parent: String,
        cgroup: String,
        cpu_count: i64,
        cpu_percent: f64,
        cpu_period: i64,
        cpu_quota: i64,
        cpu_rt_period: i64,
        cpu_rt_runtime: i64,
        cpus: f64,
        cpuset: String,
        cpu_shares: i64,
        configs: Vec<FileReference>,
        container_name: String,
        credential_spec: Option<CredentialSpec>,
        /// Includes the dependencies implied by `links`, `volumes_from` and shared namespaces.
        depends_on: BTreeMap<String, Dependency>,
        deploy: Option<Deploy>,
        device_cgroup_rules: Vec<String>,
        devices: Vec<Device>,
        dns: Vec<String>,
        dns_opt: Vec<String>,
        dns_search: Vec<String>,
        domainname: String,
        provider: Option<Provider>,
        /// All environment variables, including those from `env_file`.
        environment: Variables,
        /// The files whose variables were added to `environment`.
        #[serde(skip_serializing)]
        env_file: Vec<EnvFile>,
        expose: Vec<String>,
        external_links: Vec<String>,
        extra_hosts: Vec<HostEntry>,
        group_add: Vec<String>,
        gpus: Vec<DeviceRequest>,
        hostname: String,
        healthcheck: Option<Healthcheck>,
        image: String,
        init: Option<bool>,
        ipc: String,
        isolation: String,
        /// All labels, including those from `label_file`.
        labels: StringMap,
        /// The files whose labels were added to `labels`.
        #[serde(skip_serializing)]
        label_file: Vec<String>,
        links: Vec<String>,
        logging: Option<Logging>,
        mem_limit: Bytes,
        mem_reservation: Bytes,
        memswap_limit: Bytes,
        mem_swappiness: Bytes,
        mac_address: String,
        models: BTreeMap<String, Option<ModelReference>>,
        network_mode: String,
        /// Contains `default` if the file lists no network.
        networks: BTreeMap<String, Option<Attachment>>,
        oom_kill_disable: bool,
        oom_score_adj: i64,
        pid: Option<String>,
        pids_limit: i64,
        platform: String,
        ports: Vec<Port>,
        privileged: bool,
        pull_policy: String,
        read_only: bool,
        restart: String,
        runtime: String,
        scale: Option<i64>,
        secrets: Vec<FileReference>,
        security_opt: Vec<String>,
        shm_size: Bytes,
        stdin_open: bool,
        stop_grace_period: Option<ComposeDuration>,
        stop_signal: String,
        storage_opt: StringMap,
        sysctls: StringMap,
        tmpfs: Vec<String>,
        tty: bool,
        ulimits: BTreeMap<String, Ulimit>,
        use_api_socket: bool,
        user: String,
        userns_mode: String,
        uts: String,
        volumes: Vec<Mount>,
        volumes_from: Vec<String>,
        working_dir: String,
        post_start: Vec<Hook>,
        pre_stop: Vec<Hook>,
    } always {
        /// An empty list differs from `None`: it clears the image's command.
        command: Option<Vec<String>>,
        /// An empty list differs from `None`: it clears the image's entrypoint.
        entrypoint: Option<Vec<String>>,
    }

    /// A dependency on another service.
    pub struct Dependency {
        /// `service_started`, `service_healthy` or `service_completed_successfully`.
        condition: String,
        restart: bool,
    } always {
        required: bool,
    }

    /// A file of environment variables.
    pub struct EnvFile {
        path: String,
        required: bool,
        format: String,
    }

    /// A health check. Unset fields are inherited from the image.
    pub struct Healthcheck {
        /// Starts with `CMD`, `CMD-SHELL` or `NONE`.
        test: Vec<String>,
        timeout: Option<ComposeDuration>,
        interval: Option<ComposeDuration>,
        retries: Option<i64>,
        start_period: Option<ComposeDuration>,
        start_interval: Option<ComposeDuration>,
        disable: bool,
    }

    /// The logging configuration.
    pub struct Logging {
        driver: String,
        options: StringMap,
    }

    /// A service's settings on one network.
    pub struct Attachment {
        aliases: Vec<String>,
        driver_opts: StringMap,
        gw_priority: i64,
        interface_name: String,
        ipv4_address: String,
        ipv6_address: String,
        link_local_ips: Vec<String>,
        mac_address: String,
        priority: i64,
    }

    /// A published port.
    pub struct Port {
        name: String,
        mode: String,
        host_ip: String,
        target: u16,
        /// A host port, a range from which any free port is chosen, or empty for any free port.
        published: String,
        protocol: String,
        app_protocol: String,
    }

    /// A host device.
    pub struct Device {
        source: String,
        target: String,
        permissions: String,
    }

    /// The environment variables that pass a model's endpoint and name to a service.
    pub struct ModelReference {
        endpoint_var: String,
        model_var: String,
    }

    /// A command that runs in the container after it starts or before it stops.
    pub struct Hook {
        user: String,
        privileged: bool,
        working_dir: String,
        environment: Variables,
    } always {
        command: Option<Vec<String>>,
    }

    /// A program that provides the service instead of a container.
    pub struct Provider {
        #[serde(rename = "type")]
        kind: String,
        options: BTreeMap<String, Vec<String>>,
    }

    /// A Windows credential spec.
    pub struct CredentialSpec {
        config: String,
        file: String,
        registry: String,
    }

    /// Block I/O weights and limits.
    pub struct Blkio {
        weight: i64,
        weight_device: Vec<Weight>,
        device_read_bps: Vec<Rate>,
        device_read_iops: Vec<Rate>,
        device_write_bps: Vec<Rate>,
        device_write_iops: Vec<Rate>,
    }

    /// The I/O weight of a block device.
    pub struct Weight {
        path: String,
        weight: i64,
    }

    /// The I/O rate limit of a block device.
    pub struct Rate {
        path: String,
        rate: Bytes,
    }
}

/// An `/etc/hosts` entry. It is printed as `name=address`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct HostEntry {
    /// The hostname.
    pub name: String,
    /// The address, or `host-gateway`.
    pub address: String,
}

impl fmt::Display for HostEntry {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}={}", self.name, self.address)
    }
}

impl Serialize for HostEntry {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(self)
    }
}

/// A process resource limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Ulimit {
    /// One value for both the soft and the hard limit.
    Both(i64),
    /// Separate soft and hard limits.
    Each {
        /// The limit in effect.
        soft: i64,
        /// The maximum to which the process may raise the soft limit.
        hard: i64,
    },
}
