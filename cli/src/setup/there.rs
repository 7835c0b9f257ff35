//! The remote side of host setup. Handles the client's requests in order, and rolls back any
//! changes that the client has not confirmed.

use cluster_client::Failure;
use cluster_daemon::address;
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

use super::begun::Begun;
use super::{Ask, Line, Part, Standing, Tell, Told, Via, check, place, removal, service};
use crate::print;

/// Serves requests until stdin is closed.
pub(crate) async fn run() -> Result<(), Failure> {
    let mut asks = BufReader::new(stdin()).lines();
    let mut begun = Begun::default();
    let line = |line| say(&Told::Line(line));
    while let Ok(Some(ask)) = asks.next_line().await {
        let answer = match serde_json::from_str(&ask) {
            Ok(ask) => answer(ask, &mut begun, &line).await,
            Err(error) => Err(Failure::usage(format!("invalid request: {error}"))),
        };
        say(&answer.map_or_else(|failure| Told::Failed(failure.into()), Told::Done));
    }
    if let Err(failure) = begun.undo().await {
        print::failure(&failure);
    }
    // A read from stdin cannot be canceled, and the runtime's shutdown would wait for it.
    std::process::exit(0)
}

async fn answer(ask: Ask, begun: &mut Begun, tell: Tell<'_>) -> Result<Standing, Failure> {
    match ask {
        Ask::Check(part, via) => check::check(&addressed(part, &via)?.0, tell).await,
        Ask::Enter(part, via) => {
            let (part, is_from_ssh) = addressed(part, &via)?;
            let standing = place::enter(part, begun, tell).await?;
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
        let _ = print::data(&format!("{line}\n"));
    }
}

/// Uninstalls the local host, for `uninstall` without a destination.
pub(crate) async fn remove_here(force: bool, tell: &(dyn Fn(Line) + Send + Sync)) -> Result<(), Failure> {
    removal::remove(force, tell).await
}
