//! The top-level command-line definition: global options and subcommands.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use cluster_client::{Failure, Host};

use crate::commands::{
    adopt, alerts, attach, backup, backup_target, certificate, ci, commit, completions, config, context, cp, dashboard, doctor, env,
    events, exec, host, image, init, join, join_token, leave, login, logout, logs, man_pages, network, node, notify, port_forward, ps,
    rebalance, recover, registry, requests, restart, rollout, route, run, secret, service, stack, stats, status, system, token, top,
    uninstall, unlock, unlock_key, update, upgrade, volume, what_if, why,
};
use crate::project::with_full_names;
use crate::target::{TargetSelection, env_var};

/// The version that `--version` prints. `deploy/package` uses the suffix to recognize a client-only
/// binary.
const VERSION: &str = match (cfg!(feature = "node"), cfg!(feature = "daemon")) {
    (true, _) => env!("CARGO_PKG_VERSION"),
    (false, true) => concat!(env!("CARGO_PKG_VERSION"), " (demo)"),
    (false, false) => concat!(env!("CARGO_PKG_VERSION"), " (client only)"),
};
/// The heading of the options that every command accepts.
const GLOBAL_OPTIONS: &str = "Global options";

/// Deploy, scale and manage containers on a cluster of Linux hosts
#[derive(Debug, Parser)]
#[command(name = "cluster", version = VERSION, propagate_version = true, subcommand_required = true, arg_required_else_help = true)]
#[command(after_help = "\
Run `cluster COMMAND --help` for the flags and examples of a command.

Exit codes:
  0   Success
  1   General error
  2   Invalid usage
  3   Not found
  4   Permission denied
  5   Conflict
  6   No node can run the tasks
  7   Tasks are failing
  8   The update was rolled back
  9   Timed out
  75  No leader (output may be stale) or no daemon; retry later
  130 Interrupted")]
pub(crate) struct Arguments {
    /// Daemon or manager to connect to: unix:///PATH, ssh://USER@HOST or HOST:PORT[,HOST:PORT...] [default:
    /// unix:///run/cluster/api.sock] [env: CLUSTER_HOST=]
    #[arg(short = 'H', value_name = "HOST", global = true, help_heading = GLOBAL_OPTIONS)]
    host: Option<Host>,
    // Not global, because `service create --host` has a different meaning.
    /// Long form of -H, as in Docker; only valid before the subcommand
    #[arg(long = "host", id = "long_host", hide = true)]
    long_host: Option<Host>,
    /// Context to use instead of the current one [env: CLUSTER_CONTEXT=]
    #[arg(long, value_name = "NAME", global = true, help_heading = GLOBAL_OPTIONS)]
    context: Option<String>,
    /// Daemon data directory with the node certificate for authenticating to a manager [default:
    /// /var/lib/cluster]
    #[arg(long, value_name = "DIR", env = "CLUSTER_IDENTITY", global = true, help_heading = GLOBAL_OPTIONS)]
    pub(crate) identity: Option<PathBuf>,
    /// Print help with all commands
    #[arg(long, action = clap::ArgAction::HelpShort)]
    help_all: Option<bool>,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Arguments {
    /// Parses the command line of this process. `names` maps short service names to full ones.
    /// Also returns the parser and its raw result.
    pub(crate) fn from_command_line(names: &BTreeMap<String, String>) -> Result<(Self, clap::Command, ArgMatches), clap::Error> {
        let command = crate::help::with_groups(Self::command(), std::env::args_os().any(|word| word == "--help-all"));
        let mut command = if names.is_empty() { command } else { with_full_names(command, names) };
        let matches = command.try_get_matches_from_mut(std::env::args_os())?;
        let arguments = Self::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
        Ok((arguments, command, matches))
    }

    /// Returns an error if an unsupported flag was given. Does not contact the daemon.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        match &self.command {
            Command::Service(service) => service.check(),
            Command::Network(network) => network.check(),
            _ => Ok(()),
        }
    }

    /// Returns the host or context selected by flags or environment variables, if any.
    pub(crate) fn target_selection(&self) -> Result<TargetSelection, Failure> {
        let host = self.long_host.clone().or_else(|| self.host.clone());
        TargetSelection::from_flags_or_env(host, self.context.clone(), env_var)
    }
}

/// The top-level subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a cluster on this host or a remote host
    Init(init::Init),
    /// Join this host to a cluster
    Join(join::Join),
    /// Remove this host from its cluster
    Leave(leave::Leave),
    /// Uninstall cluster from hosts, keeping their volumes and backups
    Uninstall(uninstall::Uninstall),
    /// Upgrade the nodes one at a time, without stopping containers
    Upgrade(upgrade::Upgrade),
    /// Back up the cluster state (no volume data or image content)
    Backup(backup::Backup),
    /// Recover from a permanent loss of quorum, or restore a backup
    Recover(recover::Recover),
    /// Print or rotate the token for joining the cluster
    #[command(name = "join-token")]
    JoinToken(join_token::JoinToken),
    /// Update cluster-wide settings
    Update(update::Update),
    /// Unlock this manager after a restart (autolock)
    Unlock(unlock::Unlock),
    /// Print or rotate the key that unlocks managers
    #[command(name = "unlock-key")]
    UnlockKey(unlock_key::UnlockKey),
    /// Manage the cluster's certificate authority
    #[command(subcommand)]
    Ca(crate::commands::ca::Ca),
    /// Show this node, its cluster, and what is wrong with them
    Status(status::Status),
    /// Open the web dashboard, or publish it for a team
    Dashboard(dashboard::Dashboard),
    /// List and silence alerts, and set the thresholds of services
    #[command(alias = "alert")]
    Alerts(alerts::Alerts),
    /// Manage where alerts are sent
    #[command(subcommand)]
    Notify(notify::Notify),
    /// Diagnose a host and its container network, and suggest fixes
    Doctor(doctor::Doctor),
    /// Take over a running Swarm stack or Compose project from Docker
    Adopt(adopt::Adopt),
    /// Manage nodes
    #[command(subcommand)]
    Node(node::Node),
    /// Manage services
    #[command(subcommand)]
    Service(service::Service),
    /// Monitor, pause, resume and promote rolling updates
    #[command(subcommand)]
    Rollout(rollout::Rollout),
    /// Explain why a task, service or route is not working
    Why(why::Why),
    /// Search the history of a service's HTTP requests
    Requests(requests::Requests),
    /// Predict the effects of losing or adding nodes, or of scaling
    WhatIf(what_if::WhatIf),
    /// Stream cluster events, or list past events
    Events(events::Events),
    /// Redistribute running tasks evenly across the nodes
    Rebalance(rebalance::Rebalance),
    /// Scale services (short for `service scale`)
    Scale(service::scale::Scale),
    /// Show the resource usage of nodes, services or tasks
    Top(top::Top),
    /// Show live resource usage of containers on all nodes
    Stats(stats::Stats),
    /// Run a command in a running container on any node
    Exec(exec::Exec),
    /// Attach to the input and output of a running container
    Attach(attach::Attach),
    /// Copy files between a container and this host
    Cp(cp::Cp),
    /// Create an image from a container's changes
    Commit(Box<commit::Commit>),
    /// Forward local ports to a container
    #[command(name = "port-forward")]
    PortForward(port_forward::PortForward),
    /// Manage networks
    #[command(subcommand)]
    Network(network::Network),
    /// List and configure HTTP routes
    #[command(subcommand)]
    Route(route::Route),
    /// Manage the TLS certificates of routes and their ACME issuers
    #[command(subcommand)]
    Certificate(certificate::Certificate),
    /// Deploy or update an application from a Compose file
    Deploy(stack::deploy::Deploy),
    /// Deploy, with the flags of `docker compose up`
    Up(stack::up::Up),
    /// List the releases of an application, or compare two
    History(stack::history::History),
    /// Return an application to an earlier release
    Rollback(stack::rollback::Rollback),
    /// Store the variables of an application in the cluster
    #[command(subcommand)]
    Env(env::Env),
    /// Set up deploys and previews from GitHub or GitLab
    #[command(subcommand)]
    Ci(ci::Ci),
    /// List the tasks of an application or of its services
    Ps(ps::Ps),
    /// Restart an application or some of its services
    Restart(restart::Restart),
    /// Run a one-off command in a new container of a service
    Run(Box<run::Run>),
    /// Preview the changes that `deploy` would make
    Plan(stack::plan::Plan),
    /// Remove an application that was deployed from a Compose file
    Down(stack::down::Down),
    /// Show the logs of stacks, services or tasks, merged by time
    Logs(logs::Logs),
    /// Manage stacks (applications deployed from Compose files)
    #[command(subcommand)]
    Stack(stack::Stack),
    /// Manage secrets
    #[command(subcommand)]
    Secret(secret::Secret),
    /// Manage configs, or print the resolved Compose file
    Config(config::Config),
    /// Manage volumes
    #[command(subcommand)]
    Volume(volume::Volume),
    /// Manage the buckets and hosts that store backups
    #[command(subcommand)]
    BackupTarget(backup_target::BackupTarget),
    /// Manage access tokens for remote users and automation
    #[command(subcommand)]
    Token(token::Token),
    /// Build and manage images
    #[command(subcommand)]
    Image(image::Image),
    /// Log the whole cluster in to an external registry
    Login(login::Login),
    /// Log the cluster out of an external registry
    Logout(logout::Logout),
    /// Set up access to the built-in registry, and list logins
    #[command(subcommand)]
    Registry(registry::Registry),
    /// Show disk usage
    #[command(subcommand)]
    System(system::System),
    /// Manage contexts (saved connections to clusters)
    #[command(subcommand)]
    Context(context::Context),
    /// Generate a shell completion script
    Completions(completions::Completions),
    /// Write the man pages to a directory
    #[command(hide = true)]
    ManPages(man_pages::ManPages),
    /// Proxy standard input and output to the daemon's socket
    #[command(hide = true)]
    Dial,
    #[command(flatten)]
    Host(host::HostCommand),
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn the_command_line_definition_is_valid() {
        super::Arguments::command().debug_assert();
    }
}
