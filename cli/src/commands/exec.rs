//! `cluster exec`: runs a command in a running container on any node.

mod all;

use std::io::Write as _;

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::relay_request::What;
use cluster_api::pb::to_node::Item as Say;
use cluster_client::{Client, Failure, RelayMessage, RelayStream};

use crate::detach::DetachKeys;
use crate::project::Project;
use crate::spec::env;
use crate::{print, terminal};

/// Arguments of `cluster exec`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Open a shell in one of a service's containers
  cluster exec -it web sh

  # Run a command in a specific replica
  cluster exec web.3 cat /etc/hosts

  # Run a command in every replica
  cluster exec --all web nginx -s reload")]
pub(crate) struct Exec {
    #[command(flatten)]
    _project: Project,
    /// Forward standard input to the command
    // Compose's `exec -T` forwards the input without a terminal.
    #[arg(short, long, short_alias = 'T')]
    interactive: bool,
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    tty: bool,
    /// Key sequence for detaching. The command keeps running until it exits or its node's daemon
    /// restarts
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q")]
    detach_keys: DetachKeys,
    /// Run the command in the background
    #[arg(short, long, conflicts_with_all = ["interactive", "tty", "all"])]
    detach: bool,
    /// Run the command in every running container of the service, and prefix each output line with
    /// the task name
    #[arg(long, conflicts_with_all = ["interactive", "tty"])]
    all: bool,
    /// Set an environment variable; KEY alone copies the value from the local environment
    #[arg(short, long, value_name = "KEY=VALUE")]
    env: Vec<String>,
    /// Read environment variables from a file
    #[arg(long, value_name = "FILE")]
    env_file: Vec<std::path::PathBuf>,
    /// User and optional group, by name or numeric ID
    #[arg(short, long, value_name = "USER[:GROUP]", default_value = "", hide_default_value = true)]
    user: String,
    /// Working directory in the container
    #[arg(short, long, value_name = "DIR", default_value = "", hide_default_value = true)]
    workdir: String,
    /// Service or task, by name (web, web.3) or ID. For a service, one of its running tasks is
    /// chosen
    #[arg(value_name = "SERVICE")]
    reference: String,
    /// Command to run, and its arguments
    #[arg(required = true, value_name = "COMMAND", trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

impl Exec {
    /// Runs the command and passes its exit code through.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.interactive && self.tty && !terminal::stdin_is_terminal() {
            return Err(Failure::usage("the input device is not a TTY").fix("omit -t; -i is enough to forward piped input"));
        }
        let wanted = What::Exec(pb::Exec {
            command: self.command,
            env: env::variables(&self.env_file, &self.env)?,
            dir: self.workdir,
            user: self.user,
            terminal: self.tty.then(terminal::size),
            detached: self.detach,
        });
        if self.all {
            return all::run(client, &self.reference, wanted).await;
        }
        let mut call = RelayStream::open(client, &self.reference, wanted).await?;
        if self.tty {
            cluster_async::spawn(terminal::send_sizes(call.sender()));
        }
        if !self.interactive {
            call.sender().close_input().await;
            return exit_with_code(forward_output(&mut call).await);
        }
        let raw = if self.tty { terminal::RawMode::enable() } else { None };
        let detached = terminal::send_input(call.sender(), Some(self.detach_keys).filter(|_| self.tty));
        let code = tokio::select! {
            code = forward_output(&mut call) => code,
            Ok(()) = detached => {
                call.sender().send(Say::Detach(pb::Detach {})).await;
                forward_output(&mut call).await
            }
        };
        drop(raw);
        exit_with_code(code)
    }
}

/// Converts the exit code of the remote program into the result of this command.
pub(super) fn exit_with_code(code: Result<u8, Failure>) -> Result<(), Failure> {
    match code? {
        0 => Ok(()),
        code => Err(Failure::from_exit_code(code)),
    }
}

/// Copies the remote program's output to stdout and stderr, and returns its exit code.
pub(super) async fn forward_output(call: &mut RelayStream) -> Result<u8, Failure> {
    loop {
        match call.next().await? {
            RelayMessage::Stdout(bytes) => print::bytes(&bytes)?,
            // Ignore a failed write to stderr, because there is nowhere to report it.
            RelayMessage::Stderr(bytes) => drop(std::io::stderr().lock().write_all(&bytes)),
            RelayMessage::OutputClosed => {}
            RelayMessage::Exited(code) => return Ok(code),
        }
    }
}
