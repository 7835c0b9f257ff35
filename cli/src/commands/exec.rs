//! `cluster exec`: runs a command in a running container on any node.

mod all;

use std::io::Write as _;

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::errand::What;
use cluster_api::pb::to_node::Item as Say;
use cluster_client::{Call, Client, Failure, Heard};

use crate::detach::Keys;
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
    /// Forward standard input to the command
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    tty: bool,
    /// Key sequence for detaching. The command keeps running until it exits or its node's daemon
    /// restarts
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q")]
    detach_keys: Keys,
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
        if self.interactive && self.tty && !terminal::is_input() {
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
        let mut call = Call::open(client, &self.reference, wanted).await?;
        if self.tty {
            tokio::spawn(terminal::send_sizes(call.speaker()));
        }
        if !self.interactive {
            call.speaker().end().await;
            return ended(show(&mut call).await);
        }
        let raw = if self.tty { terminal::Raw::take() } else { None };
        let detached = terminal::send_input(call.speaker(), Some(self.detach_keys).filter(|_| self.tty && !call.is_old));
        let code = tokio::select! {
            code = show(&mut call) => code,
            Ok(()) = detached => {
                call.speaker().say(Say::Detach(pb::Detach {})).await;
                show(&mut call).await
            }
        };
        drop(raw);
        ended(code)
    }
}

/// Converts the exit code of the remote program into the result of this command.
pub(super) fn ended(code: Result<u8, Failure>) -> Result<(), Failure> {
    match code? {
        0 => Ok(()),
        code => Err(Failure::of_program(code)),
    }
}

/// Copies the remote program's output to stdout and stderr, and returns its exit code.
pub(super) async fn show(call: &mut Call) -> Result<u8, Failure> {
    loop {
        match call.next().await? {
            Heard::Output(bytes) => print::bytes(&bytes)?,
            // A failed write to stderr cannot be reported anywhere.
            Heard::Errors(bytes) => drop(std::io::stderr().lock().write_all(&bytes)),
            Heard::OutputEnds => {}
            Heard::Exited(code) => return Ok(code),
        }
    }
}
