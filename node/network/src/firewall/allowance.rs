//! Pure functions that generate the rules that another firewall needs for the cluster's interfaces,
//! in iptables and nftables syntax.

use std::collections::BTreeSet;

use cluster_types::REGISTRY_PORT;

use super::ruleset::Hook;
use crate::dns::{PORT, RESOLVER};
use crate::naming::KernelNames;

/// The interfaces that the rules name. A name that ends in `+` is a prefix.
#[derive(Debug)]
pub(super) struct Interfaces {
    pub(super) tag: String,
    containers: String,
    overlay: String,
    tunnels: Option<String>,
    is_ipv6: bool,
    docker: BTreeSet<String>,
}

/// Which packets a rule matches, apart from their interfaces.
#[derive(Debug, Clone, Copy)]
enum Packets {
    All,
    /// Packets of connections that were accepted before.
    Established,
    /// Packets of connections to a published port or a service VIP.
    Translated,
    /// Queries to the cluster's DNS server over this protocol.
    Dns(&'static str),
    /// Echo requests, with which nodes check each other.
    Ping,
    /// Connections to the registry, which a node behind NAT can offer only through the overlay.
    Registry,
}

/// A rule to add to another firewall.
#[derive(Debug, Clone, Copy)]
pub(super) struct Allowance<'a> {
    from: Option<&'a str>,
    to: Option<&'a str>,
    packets: Packets,
    accepts: bool,
}

impl Interfaces {
    pub(super) fn new(tag: &str, docker_bridges: BTreeSet<String>) -> Self {
        let places = KernelNames::of(tag);
        // `docker0` and `docker_gwbridge` are covered even before Docker starts.
        let docker = docker_bridges.into_iter().filter(|name| !name.starts_with("docker")).chain(["docker+".to_owned()]).collect();
        Self {
            tag: tag.to_owned(),
            containers: format!("{}+", places.links),
            overlay: places.device,
            tunnels: None,
            is_ipv6: false,
            docker,
        }
    }

    pub(super) fn with_tunnels(self, has_tunnels: bool) -> Self {
        Self { tunnels: has_tunnels.then(|| format!("{}+", KernelNames::of(&self.tag).tunnels)), ..self }
    }

    /// Leaves out the rules that apply only to IPv4.
    pub(super) fn for_ipv6(self) -> Self {
        Self { tunnels: None, is_ipv6: true, ..self }
    }

    /// Returns the rules for a hook, in order.
    pub(super) fn rules(&self, hook: Hook) -> Vec<Allowance<'_>> {
        let all = self.container_rules(hook).into_iter().chain(self.tunnel_rules(hook));
        all.filter(|rule| !self.is_ipv6 || !matches!(rule.packets, Packets::Dns(_) | Packets::Ping)).collect()
    }

    /// The cluster's own table restricts what comes out of the tunnels, so these rules need not.
    fn tunnel_rules(&self, hook: Hook) -> Vec<Allowance<'_>> {
        let tunnels @ Some(_) = self.tunnels.as_deref() else { return Vec::new() };
        let accept = |from, to, packets| Allowance { from, to, packets, accepts: true };
        match hook {
            Hook::Input => vec![accept(tunnels, None, Packets::All), accept(Some(&self.overlay), None, Packets::Registry)],
            Hook::Output => vec![accept(None, tunnels, Packets::All)],
            Hook::Forward => vec![accept(tunnels, tunnels, Packets::All)],
        }
    }

    fn container_rules(&self, hook: Hook) -> Vec<Allowance<'_>> {
        let (containers, overlay) = (Some(self.containers.as_str()), Some(self.overlay.as_str()));
        let accept = |from, to, packets| Allowance { from, to, packets, accepts: true };
        match hook {
            Hook::Input => vec![
                accept(containers, None, Packets::Established),
                accept(overlay, None, Packets::Established),
                accept(containers, None, Packets::Dns("udp")),
                accept(containers, None, Packets::Dns("tcp")),
                accept(overlay, None, Packets::Ping),
            ],
            Hook::Output => vec![accept(None, containers, Packets::All), accept(None, overlay, Packets::All)],
            Hook::Forward => {
                let mut rules = Vec::new();
                for packets in [Packets::Established, Packets::Translated] {
                    rules.extend([accept(None, containers, packets), accept(None, overlay, packets), accept(containers, None, packets)]);
                }
                rules.extend([accept(overlay, None, Packets::Established), accept(overlay, containers, Packets::All)]);
                // Our containers reach Docker's only through their published ports.
                let docker = self.docker.iter().map(|bridge| accept(containers, Some(bridge.as_str()), Packets::All));
                rules.extend(docker.map(|rule| Allowance { accepts: false, ..rule }));
                rules.push(accept(containers, None, Packets::All));
                rules
            }
        }
    }
}

impl Allowance<'_> {
    /// Formats the rule exactly as `iptables-save` prints it, so that the two can be compared.
    pub(super) fn iptables(&self) -> String {
        let destination = matches!(self.packets, Packets::Dns(_)).then(|| format!("-d {RESOLVER}/32"));
        let packets = match self.packets {
            Packets::All => None,
            Packets::Established => Some("-m conntrack --ctstate RELATED,ESTABLISHED".to_owned()),
            Packets::Translated => Some("-m conntrack --ctstate DNAT".to_owned()),
            Packets::Dns(protocol) => Some(format!("-p {protocol} -m {protocol} --dport {PORT}")),
            Packets::Ping => Some("-p icmp -m icmp --icmp-type 8".to_owned()),
            Packets::Registry => Some(format!("-p tcp -m tcp --dport {REGISTRY_PORT}")),
        };
        let (from, to) = (self.from.map(|name| format!("-i {name}")), self.to.map(|name| format!("-o {name}")));
        join([destination, from, to, packets], if self.accepts { "-j ACCEPT" } else { "-j DROP" })
    }

    /// Formats the rule for `nft`.
    pub(super) fn nftables(&self) -> String {
        let packets = match self.packets {
            Packets::All => None,
            Packets::Established => Some("ct state established,related".to_owned()),
            Packets::Translated => Some("ct status dnat".to_owned()),
            Packets::Dns(protocol) => Some(format!("ip daddr {RESOLVER} {protocol} dport {PORT}")),
            Packets::Ping => Some("icmp type echo-request".to_owned()),
            Packets::Registry => Some(format!("tcp dport {REGISTRY_PORT}")),
        };
        let interface = |key: &str, name: Option<&str>| name.map(|name| format!("{key} \"{}\"", name.replace('+', "*")));
        join([interface("iifname", self.from), interface("oifname", self.to), packets], if self.accepts { "accept" } else { "drop" })
    }
}

fn join(matches: impl IntoIterator<Item = Option<String>>, verdict: &str) -> String {
    matches.into_iter().flatten().chain([verdict.to_owned()]).collect::<Vec<_>>().join(" ")
}
