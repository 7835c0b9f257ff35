//! Reports the values that have no effect and are safe to ignore. A value that asks for what happens
//! anyway is not reported.
//!
//! The model is destructured exhaustively, so that a new field causes a compile error until it is
//! handled here.

use std::collections::{BTreeMap, BTreeSet};

use super::STANDARD_RUNTIMES;
use crate::model::{Attachment, BindOptions, Config, Deploy, Mount, Network, Pool, Secret, Service};
use crate::stack::Converter;

/// The maximum number of objects that one note names.
const MAX_NAMED_OBJECTS: usize = 8;

const DISK: &str = "disk limits are not supported yet";
const WINDOWS: &str = "it applies only to Windows";
const REAL_TIME: &str = "real-time scheduling is not supported";
const MAC: &str = "the cluster assigns the MAC addresses";
const ADDRESSES: &str = "the cluster assigns all addresses in the subnet";
const PULL: &str = "a deploy resolves the image's tag, and a node pulls the image if it does not have it";
const EXTERNAL: &str = "it is external, so the deploy does not create it";

/// The places where one value is ignored.
struct Occurrences {
    /// The path of the first occurrence.
    path: String,
    /// The keys of the services, networks or other objects that have the value.
    objects: BTreeSet<String>,
}

/// Collects the ignored values, so that a value that several objects share produces one note.
struct Collector<'c, 'a> {
    converter: &'c Converter<'a>,
    /// The kind and the key of the object that is being examined.
    object: (&'static str, &'a str),
    /// The occurrences by the object's kind, the value's name and the reason.
    found: BTreeMap<(&'static str, String, &'static str), Occurrences>,
}

impl Converter<'_> {
    pub(in crate::stack) fn report_ignored(&mut self) {
        let loaded = self.loaded;
        let mut collector = Collector { converter: self, object: ("", ""), found: BTreeMap::new() };
        collector.each("service", &loaded.project.services, Collector::service);
        collector.each("network", &loaded.project.networks, Collector::network);
        collector.each("secret", &loaded.project.secrets, Collector::secret);
        collector.each("config", &loaded.project.configs, Collector::config);
        let found = collector.found;
        for ((kind, name, reason), Occurrences { path, objects }) in found {
            let named: Vec<&str> = objects.iter().take(MAX_NAMED_OBJECTS).map(String::as_str).collect();
            let more = if objects.len() > named.len() { format!(" and {} more", objects.len() - named.len()) } else { String::new() };
            let plural = if objects.len() > 1 { "s" } else { "" };
            self.note(&path, format!("{name} is ignored in the {kind}{plural} {}{more}: {reason}", named.join(", ")));
        }
    }
}

impl<'a> Collector<'_, 'a> {
    fn each<T>(&mut self, kind: &'static str, objects: &'a BTreeMap<String, T>, examine: fn(&mut Self, &str, &T)) {
        for (key, object) in objects {
            self.object = (kind, key.as_str());
            examine(self, &format!("{kind}s.{key}"), object);
        }
    }

    fn add(&mut self, path: String, name: String, reason: &'static str) {
        let (kind, key) = self.object;
        self.found.entry((kind, name, reason)).or_insert(Occurrences { path, objects: BTreeSet::new() }).objects.insert(key.to_owned());
    }

    /// Adds the keys below `path` that are set. `prefix` precedes each key in the note.
    fn add_keys(&mut self, path: &str, prefix: &str, keys: &[(&str, bool, &'static str)]) {
        for (key, _, reason) in keys.iter().filter(|(_, is_set, _)| *is_set) {
            self.add(format!("{path}.{key}"), format!("{prefix}{key}"), reason);
        }
    }

    fn service(&mut self, path: &str, service: &Service) {
        #[rustfmt::skip]
        let Service {
            annotations, attach, cpu_percent, cpu_rt_period, cpu_rt_runtime, credential_spec, develop,
            isolation, mac_address, mem_swappiness, platform, pull_policy, runtime, storage_opt, userns_mode,
            // `service_parts` examines these.
            depends_on: _, deploy: _, networks: _, ports: _, volumes: _,
            // These are rejected.
            gpus: _, models: _, post_start: _, pre_stop: _, provider: _,
            // These are supported.
            build, cap_add: _, cap_drop: _, cgroup: _, command: _, configs: _, container_name: _, cpu_count: _, cpu_period: _,
            cpu_quota: _, cpu_shares: _, cpus: _, cpuset: _, device_cgroup_rules: _, devices: _, dns: _, dns_opt: _, dns_search: _,
            domainname: _, entrypoint: _, env_file: _, environment: _, expose: _, extensions: _, external_links: _, extra_hosts: _,
            group_add: _, healthcheck: _, hostname: _, image: _, init: _, ipc: _, label_file: _, labels: _, links: _, logging: _,
            mem_limit: _, mem_reservation: _, memswap_limit: _, network_mode: _, oom_score_adj: _, pid: _, pids_limit: _, privileged: _,
            profiles: _, read_only: _, restart: _, scale: _, secrets: _, security_opt: _, shm_size: _, stdin_open: _,
            stop_grace_period: _, stop_signal: _, sysctls: _, tmpfs: _, tty: _, ulimits: _, use_api_socket: _, user: _, uts: _,
            volumes_from: _, working_dir: _, blkio_config: _, cgroup_parent: _, oom_kill_disable: _,
        } = service;
        let converter = self.converter;
        let pulls_as_asked = match pull_policy.as_str() {
            "" | "missing" | "always" => true,
            "build" | "never" => build.is_some(),
            _ => false,
        };
        let keys = [
            ("annotations", !annotations.is_empty(), "the runtime has no annotations; use labels"),
            ("attach", *attach == Some(false), "`cluster logs` shows the output of all services"),
            ("cpu_percent", *cpu_percent != 0.0, WINDOWS),
            ("cpu_rt_period", *cpu_rt_period != 0, REAL_TIME),
            ("cpu_rt_runtime", *cpu_rt_runtime != 0, REAL_TIME),
            ("credential_spec", credential_spec.is_some(), WINDOWS),
            ("develop", develop.is_some(), "files are not watched; deploy again to apply a change"),
            ("isolation", !["", "default"].contains(&isolation.as_str()), WINDOWS),
            ("mac_address", !mac_address.is_empty(), MAC),
            (
                "mem_swappiness",
                mem_swappiness.0 == 0 && converter.is_written(path, "mem_swappiness"),
                "as in Compose, 0 means unset; use 1",
            ),
            ("pull_policy", !pulls_as_asked, PULL),
            ("pull_refresh_after", converter.is_written(path, "pull_refresh_after"), PULL),
            ("runtime", STANDARD_RUNTIMES.contains(&runtime.as_str()), "containers run in the cluster's built-in runtime"),
            ("storage_opt", !storage_opt.is_empty(), DISK),
            ("userns_mode", !["", "host"].contains(&userns_mode.as_str()), "containers use the host's user namespace"),
        ];
        self.add_keys(path, "", &keys);
        // Each of these architectures has a variant that all of its hosts support.
        let variant = platform.splitn(3, '/').nth(2).filter(|_| !platform.ends_with("/arm64/v8") && !platform.ends_with("/amd64/v1"));
        if let Some(variant) = variant {
            let reason = "nodes are selected by operating system and architecture";
            self.add(format!("{path}.platform"), format!("the variant {variant} of platform"), reason);
        }
        self.service_parts(path, service);
    }

    fn service_parts(&mut self, path: &str, service: &Service) {
        if let Some(deploy) = &service.deploy {
            self.deploy(path, service, deploy);
        }
        let loaded = self.converter.loaded;
        for (key, dependency) in service.depends_on.iter().filter(|(key, _)| loaded.project.services.contains_key(*key)) {
            let path = format!("{path}.depends_on.{key}");
            // `links` and shared namespaces imply a dependency with `restart`.
            let restarts = dependency.restart && self.converter.is_written(&path, "restart");
            let keys = [
                ("restart", restarts, "a service keeps running when one of its dependencies is updated"),
                ("required", !dependency.required, "a service waits for every dependency that is part of the stack"),
            ];
            self.add_keys(&path, &format!("depends_on.{key}."), &keys);
        }
        for (key, attachment) in &service.networks {
            if let Some(attachment) = attachment {
                self.attachment(&format!("{path}.networks.{key}"), key, attachment);
            }
        }
        for (index, port) in service.ports.iter().enumerate() {
            let keys = [
                ("name", !port.name.is_empty(), "ports have no names"),
                ("app_protocol", !port.app_protocol.is_empty(), "a published port forwards any application protocol"),
            ];
            self.add_keys(&format!("{path}.ports[{index}]"), "a port's ", &keys);
        }
        for (index, mount) in service.volumes.iter().enumerate() {
            self.mount(&format!("{path}.volumes[{index}]"), mount);
        }
    }

    fn deploy(&mut self, path: &str, service: &Service, deploy: &Deploy) {
        const GLOBAL: &str = "a global service has one task on each node";
        #[rustfmt::skip]
        let Deploy {
            mode, replicas, restart_policy, endpoint_mode,
            labels: _, update_config: _, rollback_config: _, resources: _, placement: _, extensions: _,
        } = deploy;
        let is_global = mode.starts_with("global");
        let condition = match service.restart.split(':').next().unwrap_or_default() {
            "always" | "unless-stopped" => "any",
            "no" => "none",
            other => other,
        };
        let is_overridden = restart_policy.as_ref().is_some_and(|policy| {
            let effective = if policy.condition.is_empty() { "any" } else { policy.condition.as_str() };
            !condition.is_empty() && condition != effective
        });
        let keys = [
            ("restart", is_overridden, "deploy.restart_policy takes precedence"),
            ("scale", is_global && service.scale.is_some(), GLOBAL),
            ("deploy.replicas", is_global && replicas.is_some(), GLOBAL),
            ("deploy.endpoint_mode", !["", "vip", "dnsrr"].contains(&endpoint_mode.as_str()), "the only modes are vip and dnsrr"),
        ];
        self.add_keys(path, "", &keys);
    }

    fn attachment(&mut self, path: &str, network: &str, attachment: &Attachment) {
        #[rustfmt::skip]
        let Attachment {
            driver_opts, interface_name, link_local_ips, mac_address,
            aliases: _, gw_priority: _, ipv4_address: _, ipv6_address: _, priority: _, extensions: _,
        } = attachment;
        let keys = [
            ("driver_opts", !driver_opts.is_empty(), "the cluster's networks have no driver options"),
            ("interface_name", !interface_name.is_empty(), "the cluster names the interfaces"),
            ("link_local_ips", !link_local_ips.is_empty(), "containers have no link-local addresses"),
            ("mac_address", !mac_address.is_empty(), MAC),
        ];
        self.add_keys(path, &format!("networks.{network}."), &keys);
    }

    fn mount(&mut self, path: &str, mount: &Mount) {
        const OTHER_TYPE: &str = "it applies to another type of mount";
        let Mount { kind, source, bind, volume, tmpfs, image, target: _, is_relative, read_only, consistency: _, extensions: _ } = mount;
        let keys = [
            ("source", kind == "tmpfs" && !source.is_empty(), OTHER_TYPE),
            ("volume", kind != "volume" && volume.is_some() && self.converter.is_written(path, "volume"), OTHER_TYPE),
            ("tmpfs", kind != "tmpfs" && tmpfs.is_some(), OTHER_TYPE),
            ("image", kind != "image" && image.is_some(), OTHER_TYPE),
        ];
        self.add_keys(path, "a mount's ", &keys);
        if kind != "volume" && volume.as_ref().is_some_and(|volume| volume.nocopy) && !self.converter.is_written(path, "volume") {
            self.add(path.to_owned(), "the mount option nocopy".to_owned(), OTHER_TYPE);
        }
        let Some(BindOptions { selinux: _, propagation, recursive, create_host_path: _, extensions: _ }) = bind else { return };
        // Submounts are always included, and are read-only if the mount is.
        let is_recursion_usual = match recursive.as_str() {
            "disabled" => false,
            "writable" => !read_only,
            _ => true,
        };
        let is_private = ["", "private", "rprivate"].contains(&propagation.as_str());
        let is_applied = kind == "bind" && !is_relative && propagation.parse::<cluster_types::Propagation>().is_ok();
        let options = [
            (
                "propagation",
                propagation,
                !is_private && !is_applied,
                "only a mount of an absolute path can be slave, rslave, shared or rshared",
            ),
            ("recursive", recursive, !is_recursion_usual, "a mount and all its submounts get the same options"),
        ];
        let is_long_syntax = self.converter.is_written(path, "bind");
        for (key, value, _, reason) in options.into_iter().filter(|(_, _, is_set, _)| *is_set) {
            let name = if is_long_syntax { format!("bind.{key}") } else { format!("the mount option {value}") };
            self.add(format!("{path}.bind.{key}"), name, reason);
        }
    }

    fn network(&mut self, path: &str, network: &Network) {
        let Network { driver, driver_opts, external, internal, attachable, labels, enable_ipv4, enable_ipv6, ipam, name: _, extensions: _ } =
            network;
        // `macvlan` and `ipvlan` are rejected, unless the network is external.
        let is_usual_driver = ["", "default", "bridge", "overlay"].contains(&driver.as_str());
        let is_rejected = !external && ["macvlan", "ipvlan"].contains(&driver.as_str());
        let keys = [
            ("driver", !is_usual_driver && !is_rejected, "every network is an overlay network"),
            ("enable_ipv4", *enable_ipv4 == Some(false), "networks support only IPv4"),
            ("enable_ipv6", *enable_ipv6 == Some(true), "networks support only IPv4"),
            ("ipam.driver", !["", "default"].contains(&ipam.driver.as_str()), ADDRESSES),
            ("ipam.options", self.converter.is_written(&format!("{path}.ipam"), "options"), ADDRESSES),
            ("ipam.config", *external && !ipam.config.is_empty(), EXTERNAL),
            ("internal", *external && *internal, EXTERNAL),
            ("attachable", *external && *attachable, EXTERNAL),
            ("labels", *external && !labels.is_empty(), EXTERNAL),
            ("driver_opts", *external && !driver_opts.is_empty(), EXTERNAL),
        ];
        self.add_keys(path, "", &keys);
        if *external {
            return;
        }
        // `encrypted` gets its own note when the network is converted.
        for (option, _) in driver_opts.iter().filter(|(option, value)| *option != "encrypted" && !is_usual_option(option, value)) {
            let key = format!("driver_opts.{option}");
            self.add_keys(path, "", &[(key.as_str(), true, "the cluster's networks have no driver options")]);
        }
        let used = ipam.config.iter().position(|pool| !pool.subnet.is_empty() && !pool.subnet.contains(':'));
        for (index, Pool { subnet, gateway, ip_range, aux_addresses, extensions: _ }) in ipam.config.iter().enumerate() {
            let path = format!("{path}.ipam.config[{index}]");
            if !subnet.is_empty() && used != Some(index) {
                self.add(path, format!("the subnet {subnet}"), "a network has only one subnet, for IPv4");
                continue;
            }
            let keys = [
                ("gateway", !gateway.is_empty(), ADDRESSES),
                ("ip_range", !ip_range.is_empty() && ip_range != subnet, ADDRESSES),
                ("aux_addresses", !aux_addresses.is_empty(), ADDRESSES),
            ];
            self.add_keys(&path, "ipam.config.", &keys);
        }
    }

    fn secret(&mut self, path: &str, secret: &Secret) {
        const DRIVER: &str = "secrets are stored in the cluster";
        let Secret { file, environment, external, labels, driver, driver_opts, template_driver, name: _, content: _, extensions: _ } =
            secret;
        let keys = [
            ("driver", !driver.is_empty(), DRIVER),
            ("driver_opts", !driver_opts.is_empty(), DRIVER),
            ("file", *external && !file.is_empty(), EXTERNAL),
            ("environment", *external && !environment.is_empty(), EXTERNAL),
            ("labels", *external && !labels.is_empty(), EXTERNAL),
            ("template_driver", *external && !template_driver.is_empty(), EXTERNAL),
        ];
        self.add_keys(path, "", &keys);
    }

    fn config(&mut self, path: &str, config: &Config) {
        let Config { file, environment, content, external, labels, template_driver, name: _, extensions: _ } = config;
        let keys = [
            ("file", !file.is_empty(), EXTERNAL),
            ("environment", !environment.is_empty(), EXTERNAL),
            ("content", !content.is_empty() && environment.is_empty(), EXTERNAL),
            ("labels", !labels.is_empty(), EXTERNAL),
            ("template_driver", !template_driver.is_empty(), EXTERNAL),
        ];
        if *external {
            self.add_keys(path, "", &keys);
        }
    }
}

/// Returns whether an option of Docker's bridge driver asks for what every network does.
fn is_usual_option(option: &str, value: &str) -> bool {
    let option = option.strip_prefix("com.docker.network.bridge.").unwrap_or_default();
    matches!((option, value), ("enable_icc" | "enable_ip_masquerade", "true") | ("host_binding_ipv4", "0.0.0.0"))
}
