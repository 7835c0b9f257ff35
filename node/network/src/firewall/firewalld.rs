//! Manages the cluster's zone and policy in firewalld. They are written as configuration files,
//! because firewalld 2.2 and later does not let other processes change its table. firewalld accepts
//! DNAT connections by default, so published ports need no rule.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use cluster_types::Protocol;

use super::{PortCommands, program};
use crate::NetworkError;
use crate::dns::{PORT, RESOLVER};
use crate::naming::{KernelNames, hash};

const COMMAND: &str = "firewall-cmd";

#[derive(Debug)]
pub(super) struct Firewalld {
    zone: String,
    /// The name of the policy. It is abbreviated because firewalld limits policy names to 18
    /// characters.
    policy: String,
    /// The name of the zone of the WireGuard devices, and whether it is needed.
    tunnel_zone: String,
    has_tunnels: bool,
    places: KernelNames,
    /// The services and ports that were copied from the default zone, as pairs such as
    /// `("service", "ssh")`.
    copied: BTreeSet<Opening>,
    /// The digest of firewalld's rules when they were last compared.
    compared: Option<u32>,
    /// Whether firewalld has been reloaded since the files were written. If the zone or the policy
    /// is still missing after that, we report an error instead of reloading again.
    has_reloaded: bool,
}

type Opening = (&'static str, String);

impl Firewalld {
    pub(super) fn new(tag: &str) -> Self {
        let (zone, policy) = (format!("cluster-{tag}"), format!("clu-{tag}-out"));
        Self {
            zone,
            policy,
            tunnel_zone: format!("clu-{tag}-wg"),
            has_tunnels: false,
            places: KernelNames::of(tag),
            copied: BTreeSet::new(),
            compared: None,
            has_reloaded: false,
        }
    }

    /// Creates or removes the zone and the policy. `chains` holds the names of firewalld's chains,
    /// or `None` if firewalld is not running. Returns whether anything had to change.
    pub(super) async fn sync(
        &mut self,
        chains: Option<&BTreeSet<String>>,
        is_wanted: bool,
        has_tunnels: bool,
    ) -> Result<bool, NetworkError> {
        let is_loaded = |name: &String| chains.is_some_and(|chains| chains.iter().any(|chain| chain.contains(name.as_str())));
        if !is_wanted {
            return self.remove(is_loaded(&self.zone)).await;
        }
        if chains.is_none() {
            return Ok(false);
        }
        let is_missing = !is_loaded(&self.zone) || !is_loaded(&self.policy) || has_tunnels && !is_loaded(&self.tunnel_zone);
        let rules = hash(&program::run("nft", &["--stateless", "--terse", "list", "table", "inet", "firewalld"], "").await?);
        if std::mem::replace(&mut self.has_tunnels, has_tunnels) == has_tunnels && self.compared == Some(rules) {
            return Ok(false);
        }
        self.compared = None;
        let default_zone = program::run(COMMAND, &["--list-all"], "").await?;
        // A default zone that accepts everything already allows container traffic.
        let is_created = is_missing && values(&default_zone, "target").all(|target| target != "ACCEPT");
        if is_created {
            self.create().await?;
        }
        if is_created || !is_missing {
            self.copy_openings(&default_zone).await?;
        }
        self.compared = Some(rules).filter(|_| !is_created);
        Ok(is_created)
    }

    /// Returns the paths and contents of the files. The zone comes first, because the policy refers
    /// to it, and the zone of the tunnels comes last.
    fn files(&self) -> [(PathBuf, String); 3] {
        let Self { zone, policy, tunnel_zone, places: KernelNames { links, device, tunnels, .. }, .. } = self;
        let [udp, tcp] = ["udp", "tcp"].map(|protocol| {
            format!(r#"<rule family="ipv4"><destination address="{RESOLVER}"/><port port="{PORT}" protocol="{protocol}"/><accept/></rule>"#)
        });
        let zone_file = format!(
            r#"<zone>
  <description>The containers and the overlay of cluster. `cluster leave` removes this zone.</description>
  <interface name="{links}+"/>
  <interface name="{device}"/>
  {udp}
  {tcp}
  <forward/>
</zone>"#
        );
        let policy_file = format!(r#"<policy target="ACCEPT"><ingress-zone name="{zone}"/><egress-zone name="ANY"/></policy>"#);
        let tunnel_file = format!(r#"<zone target="ACCEPT"><interface name="{tunnels}+"/><forward/></zone>"#);
        [("zones", zone, zone_file), ("policies", policy, policy_file), ("zones", tunnel_zone, tunnel_file)].map(
            |(directory, name, content)| {
                (
                    format!("/etc/firewalld/{directory}/{name}.xml").into(),
                    format!("<?xml version=\"1.0\" encoding=\"utf-8\"?>\n{content}\n"),
                )
            },
        )
    }

    /// Writes the zone and policy files and reloads firewalld. The reload is needed because zones
    /// and policies can only be added to the permanent configuration. Existing files are kept,
    /// because the operator may have edited them.
    async fn create(&mut self) -> Result<(), NetworkError> {
        for (path, content) in self.files().into_iter().take(2 + usize::from(self.has_tunnels)).filter(|(path, _)| !path.exists()) {
            // Write to a temporary file and rename it, because a partial file would keep firewalld
            // from starting.
            let draft = path.with_extension("new");
            let write = || {
                path.parent().map_or(Ok(()), fs::create_dir_all)?;
                fs::write(&draft, content)?;
                fs::File::open(&draft)?.sync_all()?;
                fs::rename(&draft, &path)
            };
            write().map_err(NetworkError::file("writing the cluster's zone and policy to /etc/firewalld"))?;
            self.has_reloaded = false;
        }
        if self.has_reloaded {
            let reason = format!("firewalld has not loaded the zone {} and the policy {}", self.zone, self.policy);
            return Err(NetworkError::Firewall { command: format!("{COMMAND} --reload"), reason });
        }
        self.has_reloaded = true;
        program::run(COMMAND, &["--reload"], "").await.map(drop)
    }

    /// Copies the default zone's services and ports to our zone. Without our zone the containers
    /// would be in the default zone, so this preserves their access to the host, for example to the
    /// routes on port 443. Services and ports that the operator has added to our zone are kept.
    async fn copy_openings(&mut self, default_zone: &str) -> Result<(), NetworkError> {
        let zone = format!("--zone={}", self.zone);
        let (mut wanted, present) = (openings(default_zone), openings(&program::run(COMMAND, &[&zone, "--list-all"], "").await?));
        // A node behind NAT offers its registry only through the overlay.
        wanted.extend(self.has_tunnels.then(|| ("port", format!("{}/tcp", cluster_types::REGISTRY_PORT))));
        for (verb, openings) in [("add", &wanted - &present), ("remove", &(&self.copied - &wanted) & &present)] {
            // `firewall-cmd` accepts only one kind of change per call, so services and ports are
            // changed separately.
            for group in Vec::from_iter(openings).chunk_by(|one, other| one.0 == other.0) {
                let flags: Vec<String> = group.iter().map(|(kind, name)| format!("--{verb}-{kind}={name}")).collect();
                program::run(COMMAND, &[&zone].into_iter().chain(&flags).map(String::as_str).collect::<Vec<_>>(), "").await?;
            }
        }
        self.copied = wanted;
        Ok(())
    }

    async fn remove(&mut self, is_loaded: bool) -> Result<bool, NetworkError> {
        (self.copied, self.compared) = (BTreeSet::new(), None);
        for (path, _) in self.files().into_iter().rev() {
            // Also remove the backup that firewalld creates whenever it changes a file.
            let _ = fs::remove_file(path.with_extension("xml.old"));
            if path.exists() {
                fs::remove_file(&path).map_err(NetworkError::file("removing the cluster's zone and policy from /etc/firewalld"))?;
            }
        }
        if is_loaded {
            program::run(COMMAND, &["--reload"], "").await?;
        }
        Ok(is_loaded)
    }
}

/// Returns the values of a line such as `services: ssh http` in the output of `--list-all`.
fn values<'a>(listing: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    listing.lines().filter_map(move |line| line.trim().strip_prefix(key)?.strip_prefix(':')).flat_map(str::split_whitespace)
}

fn openings(listing: &str) -> BTreeSet<Opening> {
    let services = values(listing, "services").map(|service| ("service", service.to_owned()));
    services.chain(values(listing, "ports").map(|port| ("port", port.to_owned()))).collect()
}

pub(super) fn port_commands(ports: &[(u16, Protocol)]) -> PortCommands {
    let flags: String = ports.iter().map(|(port, protocol)| format!(" --add-port={port}/{}", protocol.as_str())).collect();
    let commands = vec![format!("{COMMAND} --permanent{flags}"), format!("{COMMAND}{flags}")];
    PortCommands { firewall: "firewalld".to_owned(), commands, persistent: true }
}
