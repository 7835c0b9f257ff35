//! The remote side of host setup. Handles the client's requests in order, and rolls back any
//! changes that the client has not confirmed.

use std::io::Write as _;

use cluster_async::compile_once;
use cluster_client::Failure;
use cluster_host::address;
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

use crate::undo_log::UndoLog;
use crate::{Reporter, check, install, service, uninstall};
use cluster_client::setup::{HostState, RemoteFailure, SetupRequest, SetupResponse, SetupRole, SshOrigin};

/// Returns the message of a failure and its causes.
type Describe = fn(&Failure) -> (String, Vec<String>);

/// Serves setup requests from stdin until the client disconnects, then rolls back any unconfirmed
/// changes.
///
/// `describe` returns a failure's message and causes, formatted as the CLI prints them.
///
/// # Errors
/// Fails if a change could not be rolled back.
#[compile_once]
pub async fn serve(describe: Describe) -> Result<(), Failure> {
    let mut asks = BufReader::new(stdin()).lines();
    let mut begun = UndoLog::default();
    let line = |line| send(&SetupResponse::Line(line));
    while let Ok(Some(ask)) = asks.next_line().await {
        let answer = match serde_json::from_str(&ask) {
            Ok(ask) => handle_request(ask, &mut begun, &line).await,
            Err(error) => Err(Failure::usage(format!("invalid request: {error}"))),
        };
        send(&answer.map_or_else(|failure| SetupResponse::Failed(refusal(describe(&failure), failure)), SetupResponse::Done));
    }
    begun.undo().await
}

fn refusal((what, causes): (String, Vec<String>), failure: Failure) -> RemoteFailure {
    RemoteFailure { code: failure.code.unwrap_or_default().into(), what, causes, fixes: failure.fixes, note: failure.note }
}

async fn handle_request(ask: SetupRequest, begun: &mut UndoLog, tell: Reporter<'_>) -> Result<HostState, Failure> {
    match ask {
        SetupRequest::Check(part, via) => check::check(&apply_ssh_address(part, &via)?.0, tell).await,
        SetupRequest::Enter(part, via) => {
            let (part, is_from_ssh) = apply_ssh_address(part, &via)?;
            let host_state = install::install_and_join(part, begun, tell).await?;
            Ok(if is_from_ssh { HostState { reason: "the address that ssh connected to".to_owned(), ..host_state } } else { host_state })
        }
        SetupRequest::Undo => begun.undo().await.map(|()| HostState::default()),
        SetupRequest::Keep => {
            begun.commit();
            Ok(HostState::default())
        }
        SetupRequest::Describe => uninstall::describe().await,
        SetupRequest::Remove { force } => uninstall::remove(force, tell).await.map(|()| HostState::default()),
    }
}

/// Sets the advertise address to the address that SSH connected to, unless the user or the host's
/// configuration sets another. Also returns whether the SSH address was used.
fn apply_ssh_address(mut part: SetupRole, via: &SshOrigin) -> Result<(SetupRole, bool), Failure> {
    let (advertise, manager) = match &mut part {
        SetupRole::First(first) => (&mut first.advertise, None),
        SetupRole::Further { advertise, address, .. } => (advertise, Some(address.as_str())),
    };
    let is_open = advertise.is_empty() && service::config()?.advertise.is_none();
    let default = is_open.then(|| address::from_ssh(&via.host, via.is_default_port, manager)).flatten();
    if let Some(address) = default {
        *advertise = address.to_string();
    }
    Ok((part, default.is_some()))
}

fn send(told: &SetupResponse) {
    if let Ok(line) = serde_json::to_string(told) {
        // Ignore write errors. The request loop detects a disconnected client when stdin closes.
        let _ = writeln!(std::io::stdout(), "{line}");
    }
}
