//! Allows container traffic through the host's other firewalls, and generates the commands that
//! open the cluster's ports in them.
//!
//! A packet must be accepted by every chain at a hook, so an `accept` in the cluster's own table
//! does not override a `drop` in ufw, firewalld or Docker. Where another firewall drops by default,
//! the daemon adds rules for its own interfaces just before that default. The operator's specific
//! rules still apply, and the cluster's own table still decides which containers can reach each
//! other.
//!
//! `ruleset` and `allowance` are pure. `iptables`, `nftables` and `firewalld` each change a
//! firewall through its own interface, so that it can still read its rules afterwards.
//! `host_network::firewall` decides when to synchronize.

mod allowance;
mod firewalld;
mod iptables;
mod nftables;
mod program;
mod ruleset;

use std::collections::BTreeSet;

use cluster_async::compile_once;
use cluster_types::Protocol;

use crate::NetworkError;
use allowance::Interfaces;
use firewalld::Firewalld;
use iptables::Backend;
use ruleset::{Hook, Table};

/// A firewall that rejects incoming connections by default, and the commands that open ports in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortCommands {
    /// The firewall's name, such as `ufw`.
    pub firewall: String,
    /// Shell commands to run as root, in order. They take effect at once.
    pub commands: Vec<String>,
    /// Whether the ports stay open after a reboot. If not, the operator must also save the rules.
    pub persistent: bool,
}

/// Detects the active firewalls of this host and returns the commands that open `ports` in each.
/// The result is empty if no firewall rejects incoming connections by default. This function
/// changes nothing and does not check whether the ports are already open.
///
/// # Errors
/// Fails if the rules cannot be listed, for example without root privileges.
#[compile_once]
pub async fn port_commands(ports: &[(u16, Protocol)]) -> Result<Vec<PortCommands>, NetworkError> {
    Ok(Snapshot::read().await?.port_commands(ports))
}

/// Like [`port_commands`] for one TCP port, but the result is also empty if a rule seems to open that port to any client.
///
/// # Errors
/// Fails if the rules cannot be listed.
pub async fn commands_if_closed(port: u16) -> Result<Vec<PortCommands>, NetworkError> {
    let mut snapshot = Snapshot::read().await?;
    let commands = snapshot.port_commands(&[(port, Protocol::Tcp)]);
    if snapshot.firewalld.is_some() {
        snapshot.nftables.push(nftables::ForeignTable::read("inet", "firewalld", false).await?);
    }
    let mut tables = snapshot.iptables.iter().map(|(_, table)| table).chain(snapshot.nftables.iter().map(|it| &it.table));
    Ok(if tables.any(|table| table.may_open(port)) { Vec::new() } else { commands })
}

/// The rules of all other firewalls on the host.
struct Snapshot {
    iptables: Vec<(Backend, Table)>,
    ip6tables: Vec<(Backend, Table)>,
    nftables: Vec<nftables::ForeignTable>,
    /// The names of firewalld's chains, if it runs with its nftables back end.
    firewalld: Option<BTreeSet<String>>,
}

impl Snapshot {
    async fn read() -> Result<Self, NetworkError> {
        let chains = nftables::Chains::read().await?;
        let mut iptables = Vec::new();
        if chains.has_iptables_filter() {
            iptables.extend(Backend::Nft.read().await?.map(|table| (Backend::Nft, table)));
        }
        let nftables = chains.foreign_tables(!iptables.is_empty()).await?;
        iptables.extend(Backend::Legacy.read().await?.map(|table| (Backend::Legacy, table)));
        let mut ip6tables = Vec::new();
        for backend in chains.has_ip6tables_filter().then_some(Backend::Nft6).into_iter().chain([Backend::Legacy6]) {
            ip6tables.extend(backend.read().await?.map(|table| (backend, table)));
        }
        Ok(Self { iptables, ip6tables, nftables, firewalld: chains.of_firewalld() })
    }

    fn docker_bridges(&self) -> BTreeSet<String> {
        self.iptables.iter().flat_map(|(_, table)| table.docker_bridges.iter().cloned()).collect()
    }

    fn port_commands(&self, ports: &[(u16, Protocol)]) -> Vec<PortCommands> {
        let iptables = self.iptables.iter().filter(|(_, table)| table.dropping(Hook::Input).next().is_some());
        let iptables = iptables.map(|(backend, table)| match (table.has_chain("ufw-user-input"), table.has_chain("INPUT_ZONES")) {
            (true, _) => ufw_commands(ports),
            (false, true) => firewalld::port_commands(ports),
            (false, false) => backend.port_commands(ports),
        });
        let firewalld = self.firewalld.iter().map(|_| firewalld::port_commands(ports));
        firewalld.chain(iptables).chain(self.nftables.iter().filter_map(|table| table.port_commands(ports))).collect()
    }
}

fn ufw_commands(ports: &[(u16, Protocol)]) -> PortCommands {
    let commands = ports.iter().map(|(port, protocol)| format!("ufw allow {port}/{}", protocol.as_str())).collect();
    PortCommands { firewall: "ufw".to_owned(), commands, persistent: true }
}

/// The rules of one daemon in the host's other firewalls.
#[derive(Debug)]
pub(crate) struct Firewalls {
    tag: String,
    firewalld: Firewalld,
    /// The legacy iptables rules at the last synchronization. The kernel sends no notification when
    /// these rules change, so we detect changes by comparing with this copy.
    legacy: Option<Table>,
}

/// The optional features that need rules of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Features {
    pub(crate) tunnels: bool,
    pub(crate) ipv6: bool,
}

/// The result of a synchronization.
#[derive(Debug, Default)]
pub(crate) struct SyncResult {
    /// Whether any rule had to be changed.
    pub(crate) changed: bool,
    /// One message for each firewall that could not be read or changed.
    pub(crate) errors: Vec<String>,
}

impl SyncResult {
    fn record(&mut self, result: Result<bool, NetworkError>) {
        match result {
            Ok(changed) => self.changed |= changed,
            Err(error) => self.errors.push(error.to_string()),
        }
    }
}

impl Firewalls {
    pub(crate) fn new(tag: &str) -> Self {
        Self { tag: tag.to_owned(), firewalld: Firewalld::new(tag), legacy: None }
    }

    /// Returns whether the legacy iptables rules have changed since the last synchronization.
    pub(crate) async fn has_legacy_changed(&self) -> bool {
        Backend::Legacy.read().await.is_ok_and(|table| table != self.legacy)
    }

    /// Adds the rules where they are needed, or removes them all. A failure in one firewall does
    /// not affect the others.
    pub(crate) async fn sync(&mut self, is_wanted: bool, features: Features) -> SyncResult {
        let snapshot = match Snapshot::read().await {
            Ok(snapshot) => snapshot,
            Err(error) => return SyncResult { changed: false, errors: vec![error.to_string()] },
        };
        let interfaces = Interfaces::new(&self.tag, snapshot.docker_bridges()).with_tunnels(features.tunnels);
        let mut synced = SyncResult::default();
        for (backend, table) in &snapshot.iptables {
            // Our firewalld policy lets our containers reach every destination, including Docker's
            // containers. The iptables rules must therefore block that traffic, even if iptables
            // accepts by default.
            let guards_docker = snapshot.firewalld.is_some() && !table.docker_bridges.is_empty();
            synced.record(backend.sync(table, &interfaces, is_wanted, guards_docker).await);
        }
        for table in &snapshot.nftables {
            synced.record(table.sync(&interfaces, is_wanted).await);
        }
        let interfaces = interfaces.for_ipv6();
        for (backend, table) in &snapshot.ip6tables {
            let guards_docker = snapshot.firewalld.is_some() && !table.docker_bridges.is_empty();
            synced.record(backend.sync(table, &interfaces, is_wanted && features.ipv6, guards_docker).await);
        }
        synced.record(self.firewalld.sync(snapshot.firewalld.as_ref(), is_wanted, features.tunnels).await);
        self.legacy = snapshot.iptables.into_iter().find_map(|(backend, table)| (backend == Backend::Legacy).then_some(table));
        synced
    }
}

/// Sets the policy of iptables' `FORWARD` chain to `DROP` if Docker has rules there. Docker does
/// the same when it enables forwarding itself, so this gives the host the state that it would have
/// had without the cluster.
pub(crate) async fn hand_forwarding_to_docker() -> Result<(), NetworkError> {
    for (backend, _) in Snapshot::read().await?.iptables.iter().filter(|(_, table)| !table.docker_bridges.is_empty()) {
        backend.drop_forwarded_by_default().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
