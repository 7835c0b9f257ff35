//! Sets up several hosts together. No host is changed until all have passed their checks.

use std::cell::RefCell;
use std::io::IsTerminal as _;
use std::path::PathBuf;

use clap::Args;
use cluster_client::{Destination, Failure};
use futures::future::join_all;

use super::session::SetupSession;
use crate::print;
use crate::upgrade::BinarySources;
use cluster_client::setup::{HostState, SetupRequest, SetupRole};

/// The flags of commands that set up hosts over ssh.
#[derive(Debug, Args)]
pub(crate) struct SshFlags {
    /// Private key for ssh [default: from your ssh configuration]
    #[arg(short = 'i', value_name = "FILE")]
    key: Option<PathBuf>,
    /// URL of this version's release, or a binary, .deb or .tar.gz for each architecture, to install
    /// on the hosts [default: this binary, or the release that install.sh installed it from]
    #[arg(long = "binary", value_name = "URL|FILE")]
    binaries: Vec<PathBuf>,
}

impl SshFlags {
    /// Returns whether any of the flags was given.
    pub(crate) fn is_given(&self) -> bool {
        self.key.is_some() || !self.binaries.is_empty()
    }
}

/// The hosts that are set up together.
pub(crate) struct Machines(Vec<Machine>);

/// A connected host.
pub(crate) struct Machine {
    /// The prefix of this host's output lines. Empty if it is the only host.
    column: String,
    /// Whether the check found that the host is already a node.
    pub(crate) is_member: bool,
    pub(crate) link: SetupSession,
}

impl Machines {
    /// Connects to all hosts concurrently, with ssh prompts disabled. On a terminal, the hosts that
    /// failed are then retried one at a time, so that ssh can prompt for a password or host key
    /// confirmation.
    pub(crate) async fn connect(wanted: &[Destination], access: &SshFlags) -> Result<Self, Failure> {
        let (key, program) = (access.key.as_deref(), BinarySources::for_setup(&access.binaries).await?);
        let mut links = join_all(wanted.iter().map(|to| SetupSession::open(to, key, false, &program))).await;
        for (link, to) in links.iter_mut().zip(wanted).filter(|(link, _)| link.is_err()) {
            if std::io::stdin().is_terminal() {
                *link = SetupSession::open(to, key, true, &program).await;
            }
        }
        let width = wanted.iter().map(|to| to.host.len() + 2).max().unwrap_or_default();
        let column = |to: &Destination| if wanted.len() > 1 { format!("{:<width$}", to.host) } else { String::new() };
        let machines = links
            .into_iter()
            .zip(wanted)
            .map(|(link, to)| (column(to), link.map(|link| Machine { column: column(to), is_member: false, link })));
        all_or_close(machines.collect()).await.map(Self)
    }

    /// Runs the checks on all hosts concurrently.
    pub(crate) async fn check(self, part: &SetupRole) -> Result<Vec<Machine>, Failure> {
        let checked = self.0.into_iter().map(async |mut machine| {
            let column = machine.column.clone();
            match machine.request(&SetupRequest::Check(part.clone(), machine.link.via())).await {
                Ok(host_state) => (column, Ok(Machine { is_member: host_state.was_member, ..machine })),
                Err(failure) => {
                    machine.link.close().await;
                    (column, Err(failure))
                }
            }
        });
        all_or_close(join_all(checked).await).await
    }

    /// Returns the hosts without checking them.
    pub(crate) fn unchecked(self) -> Vec<Machine> {
        self.0
    }
}

impl Machine {
    /// Sends a request and prints its progress lines. With several hosts, check results are
    /// buffered so that each host's lines stay together.
    pub(crate) async fn request(&mut self, ask: &SetupRequest) -> Result<HostState, Failure> {
        let column = &self.column;
        if column.is_empty() || !matches!(ask, SetupRequest::Check(..)) {
            return self.link.request(ask, |line| print::status(&line.text(column))).await;
        }
        let lines = RefCell::new(Vec::new());
        let answer = self.link.request(ask, |line| lines.borrow_mut().push(line.text(column))).await;
        print::status(&lines.into_inner().join("\n"));
        answer
    }

    /// Rolls back after a failure, and adds a note about whether the rollback succeeded.
    pub(crate) async fn abandon(mut self, failure: Failure) -> Failure {
        let note = match self.request(&SetupRequest::Undo).await {
            Ok(_) => "The changes to that host were rolled back.".to_owned(),
            Err(left) => format!("The host may be partially set up ({}). Clean it up with: cluster uninstall --force USER@HOST", left.what),
        };
        let failure = self.with_host_prefix(failure).note(note);
        self.link.close().await;
        failure
    }

    /// Prefixes a failure with the host's name if there are several hosts.
    pub(crate) fn with_host_prefix(&self, failure: Failure) -> Failure {
        prefix_failure(&self.column, failure)
    }
}

fn prefix_failure(column: &str, failure: Failure) -> Failure {
    let name = column.trim();
    if failure.what.contains(name) { failure } else { Failure { what: format!("{name}: {}", failure.what), ..failure } }
}

/// Returns all hosts if none failed. Otherwise, closes the sessions of the successful hosts, which
/// rolls back their changes. It then returns the last failure and prints the earlier ones.
async fn all_or_close(machines: Vec<(String, Result<Machine, Failure>)>) -> Result<Vec<Machine>, Failure> {
    let (mut ready, mut failures) = (Vec::new(), Vec::new());
    for (column, machine) in machines {
        match machine {
            Ok(machine) => ready.push(machine),
            Err(failure) => failures.push(prefix_failure(&column, failure)),
        }
    }
    let Some(last) = failures.pop() else { return Ok(ready) };
    join_all(ready.into_iter().map(|machine| machine.link.close())).await;
    failures.iter().for_each(print::failure);
    Err(last.note("Nothing was changed."))
}
