//! `cluster init`: a new cluster with this host as its first manager.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Destination, Failure, outcome};
use cluster_types::Subnet;

use super::unlock_key::advice;
use crate::print;
use crate::setup::{Access, Machines};
use cluster_client::setup::{Ask, First, Part, Standing};

/// Flags of `init`.
#[derive(Debug, Args)]
pub(crate) struct Init {
    /// Machine with Linux and an ssh server that becomes the first manager; this host when absent
    #[arg(value_name = "USER@HOST")]
    pub(crate) machine: Option<Destination>,
    #[command(flatten)]
    access: Access,
    /// Name of the cluster, for people; made up when absent
    #[arg(long)]
    name: Option<String>,
    /// HOST[:PORT] under which other nodes reach this one [default: the HOST of USER@HOST, or the host's only address]
    #[arg(long, value_name = "HOST[:PORT]", env = "CLUSTER_ADVERTISE_ADDR")]
    advertise_addr: Option<String>,
    /// Addresses of containers, services and nodes within the cluster, used nowhere around its hosts. Cannot change [default: 10.84.0.0/14]
    #[arg(long, alias = "default-addr-pool", value_name = "SUBNET")]
    addr_pool: Option<Subnet>,
    /// Prefix of the subnet of a network that asks for none. Cannot change [default: 8 more than that of --addr-pool, or without it: 21]
    #[arg(long, alias = "default-addr-pool-mask-length", value_name = "PREFIX", value_parser = clap::value_parser!(u8).range(8..=29))]
    network_size: Option<u8>,
    /// UDP port that carries the containers' traffic between hosts. Cannot change [default: 4789]
    #[arg(long, alias = "data-path-port", value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    data_port: Option<u16>,
    /// Lock managers that start again until people unlock them, with a key that is shown now
    #[arg(long)]
    autolock: bool,
}

impl Init {
    /// Makes the cluster; prints the node's id, and in words what comes next.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.access.is_given() {
            return Err(Failure::usage("-i and --binary are for another machine").fix("name it: cluster init USER@HOST"));
        }
        let made = outcome(client.local()?.init(pb::InitRequest::from(self.wanted()))).await?;
        print::words(&words(&made));
        print::words(&key(&made.unlock_key));
        print::data(&format!("{}\n", made.node_id))
    }

    /// The same on a machine that has nothing yet.
    pub(crate) async fn run_on(self) -> Result<(), Failure> {
        let Some(to) = &self.machine else { return Ok(()) };
        let part = Part::First(self.wanted());
        let machines = Machines::reach(std::slice::from_ref(to), &self.access).await?;
        for mut machine in machines.check(&part).await? {
            let made = async {
                let made = machine.ask(&Ask::Enter(part.clone(), machine.link.via())).await?;
                machine.ask(&Ask::Keep).await.map(|_| made)
            };
            match made.await {
                Ok(made) => {
                    print::words(&words_on(to, &made));
                    print::words(&key(&made.unlock_key));
                    print::data(&format!("{}\n", made.node))?;
                }
                Err(failure) => return Err(machine.abandon(failure).await),
            }
        }
        Ok(())
    }

    /// What is empty or zero the daemon fills in.
    fn wanted(&self) -> First {
        First {
            name: self.name.clone().unwrap_or_default(),
            advertise: self.advertise_addr.clone().unwrap_or_default(),
            pool: self.addr_pool.map(|pool| pool.to_string()).unwrap_or_default(),
            network_prefix: self.network_size.unwrap_or_default().into(),
            data_port: self.data_port.unwrap_or_default().into(),
            autolock: self.autolock,
        }
    }
}

/// What a manager is unlocked with, when it is to be locked.
fn key(unlock_key: &str) -> String {
    if unlock_key.is_empty() { String::new() } else { format!("\nUnlock key:     {unlock_key}\n{}", advice()) }
}

/// What the user needs next, who is not on that machine.
fn words_on(to: &Destination, made: &Standing) -> String {
    let Standing { hostname, cluster, address, reason, was_member, .. } = made;
    let begin = if *was_member {
        format!("Cluster {cluster} was there already, with {hostname} as a manager. Nothing was changed.")
    } else {
        format!("Cluster {cluster} is ready. {hostname} is its first manager, at {address} ({reason}).")
    };
    [
        begin,
        String::new(),
        format!("Talk to it:     export CLUSTER_HOST={to}"),
        "Add machines:   cluster node add USER@HOST...     (--manager: as managers)".to_owned(),
        "Try it:         cluster service create --name web --replicas 3 IMAGE".to_owned(),
    ]
    .join("\n")
}

/// What the user needs next.
pub(crate) fn words(made: &pb::InitResponse) -> String {
    let pb::InitResponse { cluster_name, advertise_address, advertise_reason, worker_token, address_pool, .. } = made;
    let reason = if advertise_reason.is_empty() { String::new() } else { format!(" ({advertise_reason})") };
    // An older daemon does not report its pool.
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

    /// The help names the defaults, which are the daemon's.
    #[test]
    fn the_defaults_in_the_help_are_those_of_the_pool() {
        let mut command = crate::arguments::Arguments::command();
        let help = command.find_subcommand_mut("init").map(|init| init.render_help().to_string()).unwrap_or_default();
        let NetworkPool { pool, network_prefix, data_port } = NetworkPool::for_new_cluster();
        let words = help.split_whitespace().collect::<Vec<_>>().join(" ");
        for default in [format!("[default: {pool}]"), format!(": {network_prefix}]"), format!("[default: {data_port}]")] {
            assert!(words.contains(&default), "{default} is not in the help:\n{help}");
        }
    }
}
