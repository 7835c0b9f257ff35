//! A service.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize, Serializer};

use super::{Build, Deploy, Develop, DeviceRequest, FileReference, Mount, Names, Variables, model};
use crate::value::{Bytes, Period};

model! {
    /// A service: what its containers run, and with what around them.
    pub struct Service {
        profiles: Vec<String>,
        annotations: Names,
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
        /// Also what follows from `links`, `volumes_from` and shared namespaces.
        depends_on: BTreeMap<String, Dependency>,
        deploy: Option<Deploy>,
        device_cgroup_rules: Vec<String>,
        devices: Vec<Device>,
        dns: Vec<String>,
        dns_opt: Vec<String>,
        dns_search: Vec<String>,
        domainname: String,
        provider: Option<Provider>,
        /// All variables, also those of `env_file`.
        environment: Variables,
        /// The files whose variables are in `environment`.
        #[serde(skip_serializing)]
        env_file: Vec<EnvFile>,
        expose: Vec<String>,
        external_links: Vec<String>,
        extra_hosts: Vec<Host>,
        group_add: Vec<String>,
        gpus: Vec<DeviceRequest>,
        hostname: String,
        healthcheck: Option<Healthcheck>,
        image: String,
        init: Option<bool>,
        ipc: String,
        isolation: String,
        /// All labels, also those of `label_file`.
        labels: Names,
        /// The files whose labels are in `labels`.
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
        /// `default` is there when the file names no network.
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
        stop_grace_period: Option<Period>,
        stop_signal: String,
        storage_opt: Names,
        sysctls: Names,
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
        /// An empty list is another thing than none: it clears what the image says.
        command: Option<Vec<String>>,
        /// As `command`.
        entrypoint: Option<Vec<String>>,
    }

    /// When a service may start.
    pub struct Dependency {
        /// `service_started`, `service_healthy` or `service_completed_successfully`.
        condition: String,
        restart: bool,
    } always {
        required: bool,
    }

    /// A file with variables.
    pub struct EnvFile {
        path: String,
        required: bool,
        format: String,
    }

    /// How to find out whether a container is well. What is missing the image says.
    pub struct Healthcheck {
        /// Begins with `CMD`, `CMD-SHELL` or `NONE`.
        test: Vec<String>,
        timeout: Option<Period>,
        interval: Option<Period>,
        retries: Option<i64>,
        start_period: Option<Period>,
        start_interval: Option<Period>,
        disable: bool,
    }

    /// Where the output goes.
    pub struct Logging {
        driver: String,
        options: Names,
    }

    /// What a service has in a network.
    pub struct Attachment {
        aliases: Vec<String>,
        driver_opts: Names,
        gw_priority: i64,
        interface_name: String,
        ipv4_address: String,
        ipv6_address: String,
        link_local_ips: Vec<String>,
        mac_address: String,
        priority: i64,
    }

    /// A port of the container, and where it is to be reached.
    pub struct Port {
        name: String,
        mode: String,
        host_ip: String,
        target: u16,
        /// A port of the host, a range of which any free one will do, or nothing for any free one at all.
        published: String,
        protocol: String,
        app_protocol: String,
    }

    /// A device of the host.
    pub struct Device {
        source: String,
        target: String,
        permissions: String,
    }

    /// The variables that tell a service of a model.
    pub struct ModelReference {
        endpoint_var: String,
        model_var: String,
    }

    /// A command that is run in the container when it has started, or before it stops.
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

    /// A credential of Windows.
    pub struct CredentialSpec {
        config: String,
        file: String,
        registry: String,
    }

    /// Shares and limits of disks.
    pub struct Blkio {
        weight: i64,
        weight_device: Vec<Weight>,
        device_read_bps: Vec<Rate>,
        device_read_iops: Vec<Rate>,
        device_write_bps: Vec<Rate>,
        device_write_iops: Vec<Rate>,
    }

    /// The share of a disk.
    pub struct Weight {
        path: String,
        weight: i64,
    }

    /// The limit of a disk.
    pub struct Rate {
        path: String,
        rate: Bytes,
    }
}

/// A name for `/etc/hosts`. It is printed as `name=address`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Host {
    /// The name.
    pub name: String,
    /// Its address, or `host-gateway`.
    pub address: String,
}

impl fmt::Display for Host {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}={}", self.name, self.address)
    }
}

impl Serialize for Host {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(self)
    }
}

/// A limit of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Ulimit {
    /// The same for both.
    Both(i64),
    /// Each for itself.
    Each {
        /// What holds.
        soft: i64,
        /// How far the process may raise it.
        hard: i64,
    },
}
