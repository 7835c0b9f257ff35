//! `cluster dial`: proxies standard input and output to the daemon's socket. `-H ssh://HOST` runs
//! this hidden command on the remote host. It ignores contexts, because the remote user's current
//! context could point to another cluster.

use cluster_client::{Failure, GREETING, Host, daemon_connect_error};
use tokio::io::{AsyncWriteExt as _, copy, stdin, stdout};
use tokio::net::UnixStream;

use crate::target::TargetSelection;

/// Copies data in both directions until one side closes.
pub(crate) async fn run(said: TargetSelection) -> Result<(), Failure> {
    let host = if let TargetSelection::Host(host) = said { host } else { Host::default() };
    let Host::Socket(path) = host else { return Err(Failure::usage("dial requires a daemon socket: -H unix:///PATH")) };
    let mut daemon = UnixStream::connect(&path).await.map_err(|error| daemon_connect_error(&path, &error))?;
    // Each tokio stdout handle writes in the background, so writes stay in order only if they use
    // the same handle.
    let (mut said, mut hears) = (stdin(), stdout());
    hears.write_all(GREETING).await?;
    hears.flush().await?;
    let (mut from, mut to) = daemon.split();
    tokio::select! {
        ended = copy(&mut said, &mut to) => drop(ended?),
        ended = copy(&mut from, &mut hears) => drop(ended?),
    }
    // Exit directly, because the runtime would wait for a read of standard input that may never
    // finish.
    std::process::exit(0)
}
