//! The command line as a whole: the options before the command, and the commands.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use cluster_client::{Failure, Host};

use crate::commands::{
    attach, backup, certificate, commit, completions, config, context, cp, daemon, doctor, events, exec, image, init, join, join_token,
    leave, login, logout, logs, network, node, port_forward, rebalance, recover, registry, rollout, route, secret, service, stack, stats,
    status, system, token, top, uninstall, unlock, unlock_key, update, upgrade, volume, why,
};
use crate::target::{Said, environment};
use cluster_install::Successor;

/// Runs containers on many hosts: services that are kept running, scaled and healed.
#[derive(Debug, Parser)]
#[command(name = "cluster", version, propagate_version = true, subcommand_required = true, arg_required_else_help = true)]
#[command(
    after_help = "Exit codes: 0 done, 1 error, 2 usage, 3 not found, 4 denied, 5 conflict, 6 no node fits, 7 tasks fail, 8 rolled back, 9 timeout, \
    75 no leader (what is printed may be old) or no daemon: try again."
)]
pub(crate) struct Arguments {
    /// Daemon or manager to talk to: unix:///PATH, ssh://USER@HOST or HOST:PORT [default: unix:///run/cluster/api.sock] [env: CLUSTER_HOST=]
    #[arg(short = 'H', value_name = "HOST", global = true)]
    host: Option<Host>,
    // Docker's long form; only before the command, where `service create --host` has another meaning.
    #[arg(long = "host", id = "long_host", hide = true)]
    long_host: Option<Host>,
    /// Context that says where the cluster is; else the one in use counts [env: CLUSTER_CONTEXT=]
    #[arg(long, value_name = "NAME", global = true)]
    context: Option<String>,
    /// Data directory of the daemon whose certificate is shown to a manager [default: /var/lib/cluster]
    #[arg(long, value_name = "DIR", env = "CLUSTER_IDENTITY", global = true)]
    pub(crate) identity: Option<PathBuf>,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Arguments {
    /// What can be said without a daemon: fails when something was asked for that is not honoured yet.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        match &self.command {
            Command::Service(service) => service.check(),
            Command::Network(network) => network.check(),
            _ => Ok(()),
        }
    }

    /// Where the commands go, as far as anybody said it.
    pub(crate) fn said(&self) -> Result<Said, Failure> {
        let host = self.long_host.clone().or_else(|| self.host.clone());
        Said::by(host, self.context.clone(), environment)
    }
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Make a new cluster with this host as its first manager
    Init(init::Init),
    /// Make this host a node of a cluster
    Join(join::Join),
    /// Take this host out of its cluster
    Leave(leave::Leave),
    /// Take everything of cluster away from hosts, but volumes
    Uninstall(uninstall::Uninstall),
    /// Bring a new build to every host, one after the other; containers go on
    Upgrade(upgrade::Upgrade),
    /// Write the cluster's whole state into a file
    Backup(backup::Backup),
    /// Go on with this host as the only manager, when a majority of them is gone for good
    Recover(recover::Recover),
    /// Print what another host needs to join
    #[command(name = "join-token")]
    JoinToken(join_token::JoinToken),
    /// Change settings of the cluster as a whole
    Update(update::Update),
    /// Let the manager of this host go on, which is locked since it was started (autolock)
    Unlock(unlock::Unlock),
    /// Print the key that managers are unlocked with
    #[command(name = "unlock-key")]
    UnlockKey(unlock_key::UnlockKey),
    /// Show this host's daemon and its cluster
    Status(status::Status),
    /// Check a host and the network of its containers, and print the fix for each failure
    Doctor(doctor::Doctor),
    /// Nodes: the hosts of the cluster
    #[command(subcommand)]
    Node(node::Node),
    /// Services: what runs, and how many of it
    #[command(subcommand)]
    Service(service::Service),
    /// Updates that are under way
    #[command(subcommand)]
    Rollout(rollout::Rollout),
    /// Show the verdict of every node on a task or service, and what would make it fit
    Why(why::Why),
    /// Follow what happens in the cluster, or print what did
    Events(events::Events),
    /// Spread running tasks evenly over the nodes
    Rebalance(rebalance::Rebalance),
    /// Change how many tasks services have (short for service scale)
    Scale(service::scale::Scale),
    /// Show what nodes, services or tasks use of processors, memory, network and disks
    Top(top::Top),
    /// Show what containers use, on whatever host they are, again and again
    Stats(stats::Stats),
    /// Run a command in a container, on whatever host it is
    Exec(exec::Exec),
    /// See what a container prints from now on, and type to it
    Attach(attach::Attach),
    /// Copy files into or out of a container
    Cp(cp::Cp),
    /// Make an image of what a container has changed of its own
    Commit(Box<commit::Commit>),
    /// Reach ports of a container from this host
    #[command(name = "port-forward")]
    PortForward(port_forward::PortForward),
    /// Networks: what containers reach each other through
    #[command(subcommand)]
    Network(network::Network),
    /// See which requests of the world lead where
    #[command(subcommand)]
    Route(route::Route),
    /// Certificates of routes, and whom they are ordered from
    #[command(subcommand)]
    Certificate(certificate::Certificate),
    /// Deploy the application of a compose file: all of it at once
    Deploy(stack::deploy::Deploy),
    /// Show what a deploy would change
    Plan(stack::plan::Plan),
    /// Remove the application of a compose file
    Down(stack::down::Down),
    /// Print what the containers of stacks or services wrote, in the order of time
    Logs(logs::Logs),
    /// Stacks: applications that compose files describe
    #[command(subcommand)]
    Stack(stack::Stack),
    /// Secrets: passwords and keys that services get as files
    #[command(subcommand)]
    Secret(secret::Secret),
    /// Configs: files that services get, in versions. Alone it prints compose files
    Config(config::Config),
    /// Volumes: what containers keep on nodes
    #[command(subcommand)]
    Volume(volume::Volume),
    /// Access tokens: let people and programs command the cluster from elsewhere
    #[command(subcommand)]
    Token(token::Token),
    /// Images of this host and of the cluster
    #[command(subcommand)]
    Image(image::Image),
    /// Log the cluster in to a registry outside: all hosts can run its images then
    Login(login::Login),
    /// Forget the login to a registry outside
    Logout(logout::Logout),
    /// The registry that every node is: what docker and others need to use it
    #[command(subcommand)]
    Registry(registry::Registry),
    /// What cluster has on the disks of its hosts
    #[command(subcommand)]
    System(system::System),
    /// Contexts: clusters that are managed from here
    #[command(subcommand)]
    Context(context::Context),
    /// Run the daemon of this host
    Daemon(Box<daemon::Daemon>),
    /// Print the completions for a shell
    Completions(completions::Completions),
    /// Join standard input and output to the daemon's socket
    #[command(hide = true)]
    Dial,
    /// The host's end of `upgrade`, started by the daemon
    #[command(hide = true)]
    Successor(Successor),
    /// End the daemon and its containers; its files stay. What the removal of a package does
    #[command(hide = true)]
    Halt,
    /// Stop all containers if the host is shutting down; systemd runs this
    #[command(hide = true)]
    StopContainers {
        /// The daemon's data directory
        data_dir: std::path::PathBuf,
    },
    /// The machine's end of `node add` and the like
    #[command(hide = true)]
    Setup,
    /// Measure: each prints one JSON line
    #[command(subcommand, hide = true)]
    Bench(cluster_bench::Bench),
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_sound() {
        super::Arguments::command().debug_assert();
    }
}
