//! The remote side of host setup. Handles the client's requests in order, and rolls back any
//! changes that the client has not confirmed.

use std::io::Write as _;

use cluster_client::Failure;
use cluster_host::address;
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

use crate::undo_log::Begun;
use crate::{Tell, check, install, removal, service};
use cluster_client::setup::{Ask, Part, Refusal, Standing, Told, Via};

/// Until the caller is gone.
///
/// `describe` returns the message and the causes of a failure as the command line prints them.
///
/// # Errors
/// A change could not be rolled back.
pub async fn serve(describe: fn(&Failure) -> (String, Vec<String>)) -> Result<(), Failure> {
    let mut asks = BufReader::new(stdin()).lines();
    let mut begun = Begun::default();
    let line = |line| say(&Told::Line(line));
    while let Ok(Some(ask)) = asks.next_line().await {
        let answer = match serde_json::from_str(&ask) {
            Ok(ask) => answer(ask, &mut begun, &line).await,
            Err(error) => Err(Failure::usage(format!("invalid request: {error}"))),
        };
        say(&answer.map_or_else(|failure| Told::Failed(refusal(describe(&failure), failure)), Told::Done));
    }
    begun.undo().await
}

fn refusal((what, causes): (String, Vec<String>), failure: Failure) -> Refusal {
    Refusal { code: failure.code.unwrap_or_default().into(), what, causes, fixes: failure.fixes, note: failure.note }
}

async fn answer(ask: Ask, begun: &mut Begun, tell: Tell<'_>) -> Result<Standing, Failure> {
    match ask {
        Ask::Check(part, via) => check::check(&addressed(part, &via)?.0, tell).await,
        Ask::Enter(part, via) => {
            let (part, is_from_ssh) = addressed(part, &via)?;
            let standing = install::enter(part, begun, tell).await?;
            Ok(if is_from_ssh { Standing { reason: "the address that ssh connected to".to_owned(), ..standing } } else { standing })
        }
        Ask::Undo => begun.undo().await.map(|()| Standing::default()),
        Ask::Keep => {
            begun.keep();
            Ok(Standing::default())
        }
        Ask::Remove { force } => removal::remove(force, tell).await.map(|()| Standing::default()),
    }
}

/// Advertises the address that ssh connected to, unless the user or the host's configuration sets
/// another. Also returns whether that address was used.
fn addressed(mut part: Part, via: &Via) -> Result<(Part, bool), Failure> {
    let (advertise, manager) = match &mut part {
        Part::First(first) => (&mut first.advertise, None),
        Part::Further { advertise, address, .. } => (advertise, Some(address.as_str())),
    };
    let is_open = advertise.is_empty() && service::config()?.advertise.is_none();
    let default = is_open.then(|| address::from_ssh(&via.host, via.is_default_port, manager)).flatten();
    if let Some(address) = default {
        *advertise = address.to_string();
    }
    Ok((part, default.is_some()))
}

fn say(told: &Told) {
    if let Ok(line) = serde_json::to_string(told) {
        // A disconnected client is detected when stdin closes.
        let _ = writeln!(std::io::stdout(), "{line}");
    }
}
