//! Handles `--network`: the networks that a service is attached to, or the modes `host`, `none` and
//! `service:NAME`. Names are replaced with IDs, which `commands/service/networks.rs` looks up on
//! the server.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use cluster_client::Failure;
use cluster_types::{DEFAULT_NETWORK, NetworkAttachment, NetworkId, NetworkMode, TaskSpec};

use super::removals::no_match;

/// The IDs of the networks named in flags, keyed by the name as given.
pub(crate) type NetworkIds = BTreeMap<String, NetworkId>;

/// One `--network` value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NetworkFlag {
    /// `host`, `none` or `service:NAME`: the container is not attached to a cluster network itself.
    Mode(NetworkMode),
    /// A cluster network.
    Named {
        /// The network's name or ID.
        name: String,
        /// Additional DNS names for the service on this network.
        aliases: Vec<String>,
        /// A static address on this network.
        address: Option<Ipv4Addr>,
    },
}

impl NetworkFlag {
    /// Returns the network name to look up on the server, if any.
    pub(crate) fn reference(&self) -> Option<&str> {
        match self {
            Self::Mode(_) => None,
            Self::Named { name, .. } => Some(name),
        }
    }
}

/// Parses `back`, `host`, `none`, `service:vpn`, or `name=back,alias=db,ip=10.20.0.5`.
pub(crate) fn network(text: &str) -> Result<NetworkFlag, String> {
    if text.contains('=') { parse_long(text) } else { parse_short(text) }
}

fn parse_short(text: &str) -> Result<NetworkFlag, String> {
    if let Some((kind, name)) = text.split_once(':') {
        return match kind {
            "service" if !name.is_empty() => Ok(NetworkFlag::Mode(NetworkMode::Service(name.to_owned()))),
            "container" => {
                Err(format!("container:{name} is not supported because containers get replaced: specify the service as service:NAME"))
            }
            _ => Err(format!("invalid network `{text}`: use a network name, host, none, or service:NAME")),
        };
    }
    match text {
        "" => Err("the name of the network is missing".to_owned()),
        "host" => Ok(NetworkFlag::Mode(NetworkMode::Host)),
        "none" => Ok(NetworkFlag::Mode(NetworkMode::None)),
        name => Ok(NetworkFlag::Named { name: name.to_owned(), aliases: Vec::new(), address: None }),
    }
}

fn parse_long(text: &str) -> Result<NetworkFlag, String> {
    let (mut name, mut aliases, mut address) = (None, Vec::new(), None);
    for part in text.split(',') {
        let (key, value) =
            part.split_once('=').filter(|(_, value)| !value.is_empty()).ok_or_else(|| format!("`{part}` is not KEY=VALUE"))?;
        match key.trim().to_ascii_lowercase().as_str() {
            "name" if name.is_none() => name = Some(parse_short(value)?),
            "name" => return Err(format!("`{text}` names two networks: use a separate --network for each")),
            "alias" => aliases.push(value.to_owned()),
            "ip" => address = Some(value.parse().map_err(|_| format!("`{value}` is not an IPv4 address"))?),
            "driver-opt" => return Err("network driver options are not supported yet".to_owned()),
            other => return Err(format!("unknown network option `{other}`: use name, alias or ip")),
        }
    }
    match name {
        None => Err(format!("`{text}` has no network name: add name=NETWORK")),
        Some(NetworkFlag::Named { name, .. }) => Ok(NetworkFlag::Named { name, aliases, address }),
        Some(mode) if aliases.is_empty() && address.is_none() => Ok(mode),
        Some(_) => Err(format!("`{text}`: alias and ip require a cluster network")),
    }
}

/// Sets the networks of a new task template.
pub(super) fn attach(task: &mut TaskSpec, flags: &[NetworkFlag], ids: &NetworkIds) -> Result<(), Failure> {
    for flag in flags {
        match flag {
            NetworkFlag::Mode(mode) => task.network = mode.clone(),
            NetworkFlag::Named { name, aliases, address } => {
                let network = id(ids, name)?;
                if task.networks.iter().any(|other| other.network == network) {
                    return Err(Failure::usage(format!("the network {name} is given twice")));
                }
                task.networks.push(NetworkAttachment { network, aliases: aliases.clone(), address: *address });
            }
        }
    }
    let alone = flags.iter().any(|flag| matches!(flag, NetworkFlag::Mode(_)));
    if alone && flags.len() > 1 {
        Err(Failure::usage("--network host, none and service:NAME cannot be combined with other networks"))
    } else {
        Ok(())
    }
}

/// Applies network removals, then additions, to a task template. Adding a network that is already
/// attached replaces its aliases and address.
pub(super) fn edit(task: &mut TaskSpec, remove: &[NetworkFlag], add: &[NetworkFlag], ids: &NetworkIds) -> Result<(), Failure> {
    if remove.is_empty() && add.is_empty() {
        return Ok(());
    }
    if task.network == NetworkMode::Default && task.networks.is_empty() {
        // A task without networks is implicitly on the default network. List that network
        // explicitly, so that the task stays attached to it when others are added.
        task.networks.push(default_attachment());
    }
    for flag in remove {
        remove_network(task, flag, ids)?;
    }
    for flag in add {
        add_network(task, flag, ids)?;
    }
    let removed_default = remove.iter().filter_map(NetworkFlag::reference).any(|name| ids.get(name) == Some(&DEFAULT_NETWORK));
    if task.network == NetworkMode::Default && task.networks.is_empty() && removed_default {
        return Err(Failure::usage("cannot remove the default network from a service that has no other network")
            .fix("add another network: --network-add NETWORK"));
    }
    if task.networks.as_slice() == [default_attachment()] {
        task.networks.clear();
    }
    Ok(())
}

fn remove_network(task: &mut TaskSpec, flag: &NetworkFlag, ids: &NetworkIds) -> Result<(), Failure> {
    match flag {
        NetworkFlag::Mode(mode) if task.network == *mode => task.network = NetworkMode::Default,
        NetworkFlag::Mode(mode) => return Err(no_match("network-rm", &mode_name(mode), names(task, ids))),
        NetworkFlag::Named { name, .. } => {
            let gone = id(ids, name)?;
            if task.networks.iter().all(|other| other.network != gone) {
                return Err(no_match("network-rm", name, names(task, ids)));
            }
            task.networks.retain(|other| other.network != gone);
        }
    }
    Ok(())
}

fn add_network(task: &mut TaskSpec, flag: &NetworkFlag, ids: &NetworkIds) -> Result<(), Failure> {
    match flag {
        NetworkFlag::Mode(mode) if task.network == *mode => {}
        NetworkFlag::Mode(mode) if task.network == NetworkMode::Default && has_only_default(task) => {
            task.networks.clear();
            task.network = mode.clone();
        }
        NetworkFlag::Mode(_) => {
            return Err(Failure::usage(
                "--network-add host, none and service:NAME cannot be combined with other networks: \
                 remove the current networks with --network-rm",
            ));
        }
        NetworkFlag::Named { name, .. } if task.network != NetworkMode::Default => {
            let word = mode_name(&task.network);
            return Err(Failure::usage(format!("the service uses --network {word}, so the network {name} cannot be added"))
                .fix(format!("remove that network mode in the same command: --network-rm {word}")));
        }
        NetworkFlag::Named { name, aliases, address } => {
            let attachment = NetworkAttachment { network: id(ids, name)?, aliases: aliases.clone(), address: *address };
            match task.networks.iter_mut().find(|other| other.network == attachment.network) {
                Some(old) => *old = attachment,
                None => task.networks.push(attachment),
            }
        }
    }
    Ok(())
}

/// Returns the names of a service's networks, or their IDs if the names are unknown.
fn names<'a>(task: &'a TaskSpec, ids: &'a NetworkIds) -> impl Iterator<Item = String> + use<'a> {
    let name = move |wanted: NetworkId| ids.iter().find(|(_, id)| **id == wanted).map_or_else(|| wanted.short(), |(name, _)| name.clone());
    let mode = (task.network != NetworkMode::Default).then(|| mode_name(&task.network));
    mode.into_iter().chain(task.networks.iter().map(move |attachment| name(attachment.network)))
}

fn mode_name(mode: &NetworkMode) -> String {
    match mode {
        NetworkMode::Default => "default".to_owned(),
        NetworkMode::Host => "host".to_owned(),
        NetworkMode::None => "none".to_owned(),
        NetworkMode::Service(name) => format!("service:{name}"),
    }
}

/// Returns an explicit attachment to the default network.
fn default_attachment() -> NetworkAttachment {
    NetworkAttachment { network: DEFAULT_NETWORK, aliases: Vec::new(), address: None }
}

/// Returns whether the task has no network other than the default one.
fn has_only_default(task: &TaskSpec) -> bool {
    task.networks.iter().all(|attachment| attachment.network == DEFAULT_NETWORK)
}

fn id(ids: &NetworkIds, name: &str) -> Result<NetworkId, Failure> {
    // The commands look up every name that appears in a flag, so this error indicates a bug.
    ids.get(name).copied().ok_or_else(|| Failure::new("E0901", format!("internal error: no ID was resolved for network {name}")))
}
