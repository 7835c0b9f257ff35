//! Converts the project's networks, the services' attachments to them, and `network_mode`.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use cluster_types::compose::is_resolvable_name;
use cluster_types::{NamedAttachment, NetworkMode, NetworkSpec, Subnet};

use super::{Converter, dns_label};
use crate::model::{Attachment, Network, Service};

impl Converter<'_> {
    pub(super) fn networks(&mut self) {
        for (key, network) in &self.loaded.project.networks {
            let path = format!("networks.{key}");
            if !network.external {
                let spec = self.network(&path, network);
                self.stack.networks.push(spec);
            }
        }
    }

    fn network(&mut self, path: &str, network: &Network) -> NetworkSpec {
        let subnets: Vec<&str> = network
            .ipam
            .config
            .iter()
            .map(|pool| pool.subnet.as_str())
            .filter(|subnet| !subnet.is_empty() && !subnet.contains(':'))
            .collect();
        if network.driver == "macvlan" || network.driver == "ipvlan" {
            self.error(&format!("{path}.driver"), format!("the network driver {} is not supported", network.driver), "remove the driver");
        }
        if network.driver_opts.contains_key("encrypted") {
            self.note(&format!("{path}.driver_opts"), "encryption is set for the whole cluster: `cluster status` shows whether it is on");
        }
        let subnet = subnets.first().and_then(|subnet| match subnet.parse() {
            Ok(subnet) => Some(subnet),
            Err(error) => {
                self.error(&format!("{path}.ipam"), format!("{subnet}: {error}"), "remove the subnet to let the cluster choose one");
                None
            }
        });
        NetworkSpec {
            name: dns_label(&network.name),
            labels: network.labels.clone(),
            subnet,
            attachable: network.attachable,
            internal: network.internal,
        }
    }

    /// Converts a service's network attachments. As in Compose, the service's key and its
    /// `container_name` become aliases on each network.
    pub(super) fn attachments(&mut self, path: &str, key: &str, service: &Service) -> Vec<NamedAttachment> {
        if !["", "bridge"].contains(&self.network_mode_of(service)) {
            return Vec::new();
        }
        let mut networks: Vec<_> = service.networks.iter().collect();
        networks.sort_by_key(|(_, own)| Reverse(own.as_ref().map_or((0, 0), |own| (own.gw_priority, own.priority))));
        let attach = |(network, own): (&String, &Option<Attachment>)| {
            let known = self.loaded.project.networks.get(network);
            let more = own.iter().flat_map(|own| &own.aliases).map(String::as_str);
            let names = [key, service.container_name.as_str()].into_iter().chain(more).filter(|name| !name.is_empty());
            let (names, invalid): (Vec<&str>, Vec<&str>) = names.partition(|name| is_resolvable_name(name));
            for name in invalid {
                self.note(&format!("{path}.networks.{network}"), format!("the name {name} is ignored: it is not a valid DNS name"));
            }
            // The spelling with hyphens stays available to applications that were configured with it.
            let spellings = names.into_iter().flat_map(|name| [name.trim_end_matches('.').to_ascii_lowercase(), dns_label(name)]);
            let names: BTreeSet<String> = spellings.filter(|name| !name.is_empty()).collect();
            NamedAttachment {
                network: known.map_or_else(
                    || dns_label(network),
                    |network| if network.external { network.name.clone() } else { dns_label(&network.name) },
                ),
                aliases: names.into_iter().collect(),
                address: own.as_ref().and_then(|own| self.static_address(&format!("{path}.networks.{network}"), known, own)),
            }
        };
        networks.into_iter().map(attach).collect()
    }

    /// Returns the names of a service's networks that the cluster spells differently.
    pub(super) fn network_names(&self, service: &Service) -> BTreeSet<String> {
        let names = service.networks.keys().filter_map(|key| self.loaded.project.networks.get(key)).map(|network| &network.name);
        names.filter(|name| **name != dns_label(name) && is_resolvable_name(name)).cloned().collect()
    }

    /// Returns the names that an entry of `links` defines, each with the service that it stands for.
    /// With `network_mode: bridge`, they are the only short names of that service.
    pub(super) fn link_names(&self, link: &str) -> [(String, String); 2] {
        let (key, alias) = link.split_once(':').unwrap_or((link, link));
        [alias.to_owned(), format!("{key}-1")].map(|name| (name, self.name(key)))
    }

    /// Returns the static address that a service requests. The address is shared by all its tasks.
    fn static_address(&mut self, path: &str, network: Option<&Network>, own: &Attachment) -> Option<Ipv4Addr> {
        if !own.ipv6_address.is_empty() {
            self.note(path, "ipv6_address is ignored: networks support only IPv4");
        }
        if own.ipv4_address.is_empty() {
            return None;
        }
        let path = format!("{path}.ipv4_address");
        let Ok(address) = own.ipv4_address.parse() else {
            self.error(&path, format!("{} is not a valid IPv4 address", own.ipv4_address), "");
            return None;
        };
        // Check that the address is in one of the network's subnets. External networks are skipped,
        // because their subnets are not in the Compose file.
        let subnets = network.into_iter().flat_map(|network| &network.ipam.config).filter_map(|pool| pool.subnet.parse::<Subnet>().ok());
        if network.is_some_and(|network| !network.external) && !subnets.clone().any(|subnet| subnet.contains(address)) {
            let help = "give the network a subnet that contains this address: ipam: {config: [{subnet: …}]}";
            self.error(&path, format!("{address} is not in any subnet defined for this network"), help);
        }
        self.note(&path, "ipv4_address is a virtual IP of the service: the container's interface has another address");
        Some(address)
    }

    /// Returns the service's `network_mode`. Swarm's files select `host` or `none` by attaching to an
    /// external network of that name.
    pub(super) fn network_mode_of<'s>(&self, service: &'s Service) -> &'s str {
        let external =
            || service.networks.keys().filter_map(|key| self.loaded.project.networks.get(key)).filter(|network| network.external);
        let selected = ["host", "none"].into_iter().find(|mode| external().any(|network| network.name == *mode));
        selected.unwrap_or(if service.network_mode == "default" { "bridge" } else { &service.network_mode })
    }

    /// Returns why Docker would ignore a service's ports.
    pub(super) fn why_unpublished(&self, service: &Service) -> Option<&'static str> {
        let is_internal = |key: &String| self.loaded.project.networks.get(key).is_some_and(|network| network.internal);
        match self.network_mode_of(service) {
            "host" => Some("the container listens on its host directly"),
            "none" => Some("the container has no network"),
            _ if !service.networks.is_empty() && service.networks.keys().all(is_internal) => Some("all of its networks are internal"),
            _ => None,
        }
    }

    pub(super) fn network_mode(&mut self, path: &str, service: &Service) -> NetworkMode {
        let mode = self.network_mode_of(service);
        let (kind, name) = mode.split_once(':').unwrap_or((mode, ""));
        let shared = match kind {
            "host" => return NetworkMode::Host,
            "none" => return NetworkMode::None,
            "" | "bridge" => return NetworkMode::Default,
            "service" => Some(name.to_owned()),
            "container" => self.service_of_container(name),
            _ => None,
        };
        let Some(shared) = shared else {
            let help = "to share the network of a service in this project, use network_mode: service:NAME";
            self.error(&format!("{path}.network_mode"), format!("the network mode {} is not supported", service.network_mode), help);
            return NetworkMode::Default;
        };
        if !service.ports.is_empty() {
            let what = format!("a service that shares the network of {shared} cannot publish ports");
            self.error(&format!("{path}.ports"), what, &format!("publish them in services.{shared}.ports"));
        }
        NetworkMode::Service(self.name(&shared))
    }

    /// Returns the service whose container has this name, either from `container_name` or generated
    /// by Compose.
    pub(super) fn service_of_container(&self, name: &str) -> Option<String> {
        let project = &self.loaded.project;
        let is_its = |key: &str, service: &Service| {
            service.container_name == name || ["-", "_"].iter().any(|dash| name == [&project.name, key, "1"].join(dash))
        };
        project.services.iter().find(|(key, service)| is_its(key, service)).map(|(key, _)| key.clone())
    }
}
