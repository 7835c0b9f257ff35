//! `cluster init`: creates a cluster with this host, or a remote host, as its first manager.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Destination, Failure, call_without_timeout};
use cluster_types::Subnet;

use super::unlock_key::storage_advice;
use crate::print;
use crate::setup::{Machines, SshFlags};
use cluster_client::setup::{HostState, NewCluster, SetupRequest, SetupRole};

/// Arguments of `cluster init`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Create a cluster on this host, whose daemon must be running
  cluster init

  # Install cluster on a remote host over ssh and create the cluster there
  cluster init root@10.0.0.1

  # Choose the advertised address and the address pool
  cluster init --advertise-addr 10.0.0.1 --addr-pool 10.200.0.0/14")]
pub(crate) struct Init {
    /// Linux host to set up over ssh as the first manager [default: this host]
    #[arg(value_name = "USER@HOST")]
    pub(crate) machine: Option<Destination>,
    #[command(flatten)]
    access: SshFlags,
    /// Display name of the cluster [default: generated]
    #[arg(long)]
    name: Option<String>,
    /// Address at which other nodes reach this node [default: the HOST of USER@HOST, or the host's
    /// only address]
    #[arg(long, value_name = "HOST[:PORT]", env = "CLUSTER_ADVERTISE_ADDR")]
    advertise_addr: Option<String>,
    /// Address pool for containers, services and nodes. Must not overlap any network that the hosts
    /// use. Cannot be changed later [default: 10.84.0.0/14]
    #[arg(long, alias = "default-addr-pool", value_name = "SUBNET")]
    addr_pool: Option<Subnet>,
    /// Default prefix length of network subnets. Cannot be changed later [default: that of
    /// --addr-pool plus 8; without --addr-pool: 21]
    #[arg(long = "subnet-prefix", alias = "default-addr-pool-mask-length", value_name = "LENGTH")]
    #[arg( value_parser = clap::value_parser!(u8).range(8..=29))]
    network_size: Option<u8>,
    /// UDP port for container traffic between nodes. Encryption also reserves the next two ports.
    /// Cannot be changed later. On a node of a swarm, the default is 4792 [default: 4789]
    #[arg(long, alias = "data-path-port", value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    data_port: Option<u16>,
    /// Require an unlock key whenever a manager restarts, and print that key
    #[arg(long)]
    autolock: bool,
    /// Encrypt the traffic between containers on different nodes; use `--overlay-encryption=false` only
    /// on a trusted network [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    overlay_encryption: Option<bool>,
    /// Publish ports over IPv6, and let containers reach IPv6 destinations [default: true if the host
    /// has a global IPv6 address]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    ipv6: Option<bool>,
}

impl Init {
    /// Creates the cluster. Prints the node ID to stdout and the next steps to stderr.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.access.is_given() {
            return Err(Failure::usage("-i and --binary apply only to a remote host").fix("specify the host: cluster init USER@HOST"));
        }
        let made = call_without_timeout(client.local()?.init(pb::InitRequest::from(self.first_node_options()))).await?;
        print::status(&local_summary(&made));
        print::status(&unlock_key_message(&made.unlock_key));
        print::data(&format!("{}\n", made.node_id))
    }

    /// Installs the daemon on a remote host over ssh and creates the cluster there.
    pub(crate) async fn run_remote(self) -> Result<(), Failure> {
        let Some(to) = &self.machine else { return Ok(()) };
        let part = SetupRole::First(self.first_node_options());
        let machines = Machines::connect(std::slice::from_ref(to), &self.access).await?;
        for mut machine in machines.check(&part).await? {
            let made = async {
                let made = machine.request(&SetupRequest::Enter(part.clone(), machine.link.via())).await?;
                machine.request(&SetupRequest::Keep).await.map(|_| made)
            };
            match made.await {
                Ok(made) => {
                    print::status(&remote_summary(to, &made));
                    print::status(&unlock_key_message(&made.unlock_key));
                    print::data(&format!("{}\n", made.node))?;
                }
                Err(failure) => return Err(machine.abandon(failure).await),
            }
        }
        Ok(())
    }

    /// Returns the cluster options. The daemon replaces empty and zero values with defaults.
    fn first_node_options(&self) -> NewCluster {
        NewCluster {
            name: self.name.clone().unwrap_or_default(),
            advertise: self.advertise_addr.clone().unwrap_or_default(),
            pool: self.addr_pool.map(|pool| pool.to_string()).unwrap_or_default(),
            network_prefix: self.network_size.unwrap_or_default().into(),
            data_port: self.data_port.unwrap_or_default().into(),
            autolock: self.autolock,
            overlay_encryption: self.overlay_encryption,
            ipv6: self.ipv6,
        }
    }
}

/// Formats the unlock key. Returns an empty string if autolock is off.
fn unlock_key_message(unlock_key: &str) -> String {
    if unlock_key.is_empty() { String::new() } else { format!("\nUnlock key:     {unlock_key}\n{}", storage_advice()) }
}

/// Formats the result and the next steps after setting up a remote host.
fn remote_summary(to: &Destination, made: &HostState) -> String {
    let HostState { hostname, cluster, address, reason, was_member, .. } = made;
    let begin = if *was_member {
        format!("Cluster {cluster} already exists, with {hostname} as a manager. Nothing was changed.")
    } else {
        format!("Cluster {cluster} is ready. {hostname} is its first manager, at {address} ({reason}).")
    };
    [
        begin,
        String::new(),
        format!("Connect to it:  export CLUSTER_HOST={to}"),
        "Add nodes:      cluster node add USER@HOST...     (use --manager to add managers)".to_owned(),
        "Try it:         cluster service create --name web --replicas 3 IMAGE".to_owned(),
    ]
    .join("\n")
}

/// Formats the result and the next steps after initializing this host.
pub(crate) fn local_summary(made: &pb::InitResponse) -> String {
    let pb::InitResponse { cluster_name, advertise_address, advertise_reason, worker_token, address_pool, .. } = made;
    let reason = if advertise_reason.is_empty() { String::new() } else { format!(" ({advertise_reason})") };
    let pool = match address_pool.as_str() {
        "" => String::new(),
        pool => format!("\nContainers get addresses from {pool}, so the hosts cannot reach other machines in that range."),
    };
    [
        format!("Cluster {cluster_name} is ready. This host is its first manager, at {advertise_address}{reason}.{pool}"),
        String::new(),
        format!("Add a worker:   cluster join --token {worker_token} {advertise_address}"),
        "Add a manager:  cluster join-token manager".to_owned(),
        "Try it:         cluster service create --name web --replicas 3 IMAGE".to_owned(),
    ]
    .join("\n")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use cluster_types::NetworkPool;

    /// The defaults in the help text must match the daemon's.
    #[test]
    fn the_defaults_in_the_help_match_the_default_network_pool() {
        let mut command = crate::arguments::Arguments::command();
        let help = command.find_subcommand_mut("init").map(|init| init.render_help().to_string()).unwrap_or_default();
        let NetworkPool { pool, network_prefix, data_port } = NetworkPool::for_new_cluster();
        let words = help.split_whitespace().collect::<Vec<_>>().join(" ");
        for default in [format!("[default: {pool}]"), format!(": {network_prefix}]"), format!("[default: {data_port}]")] {
            assert!(words.contains(&default), "{default} is not in the help:\n{help}");
        }
    }
}
