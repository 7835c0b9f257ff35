//! `cluster attach`: connects the terminal to the input and output of a container's main process.

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::relay_request::What;
use cluster_client::{Client, Failure, RelayStream};

use super::exec::{exit_with_code, forward_output};
use crate::detach::DetachKeys;
use crate::{print, terminal};

/// Arguments of `cluster attach`.
#[derive(Debug, Args)]
pub(crate) struct Attach {
    #[command(flatten)]
    _project: crate::project::Project,
    /// Key sequence for detaching from a container that has a TTY
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q")]
    detach_keys: DetachKeys,
    /// Do not attach standard input
    #[arg(long)]
    no_stdin: bool,
    /// Forward signals, such as SIGINT from Ctrl-C, to a container that has no TTY
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true")]
    sig_proxy: bool,
    /// Service or task, by name (web, web.3) or ID. For a service, one of its running tasks is
    /// chosen
    #[arg(value_name = "SERVICE")]
    reference: String,
}

impl Attach {
    /// Runs until the container exits, passing its exit code through, or until the user types the
    /// detach keys.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut call = RelayStream::open(client, &self.reference, What::Attach(pb::Attach {})).await?;
        let pb::Reached { tty, interactive, .. } = call.reached;
        let types = interactive && !self.no_stdin;
        if types && tty && !terminal::stdin_is_terminal() {
            return Err(Failure::usage("the input device is not a TTY, but the container uses one")
                .fix("add --no-stdin to attach to the output only"));
        }
        if tty {
            cluster_async::spawn(terminal::redraw(call.sender()));
        } else if self.sig_proxy {
            terminal::send_signals(&call.sender())?;
        }
        if !types {
            call.sender().close_input().await;
            return exit_with_code(forward_output(&mut call).await);
        }
        let raw = if tty { terminal::RawMode::enable() } else { None };
        let detached = terminal::send_input(call.sender(), Some(self.detach_keys).filter(|_| tty));
        let code = tokio::select! {
            code = forward_output(&mut call) => code,
            Ok(()) = detached => {
                drop(raw);
                print::status(&format!("detached; {} is still running", call.reached.task_name));
                return Ok(());
            }
        };
        drop(raw);
        exit_with_code(code)
    }
}
