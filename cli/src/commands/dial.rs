//! `cluster dial`: joins standard input and output to the daemon's socket. What `-H ssh://HOST` runs there; hidden, for it is no command for people.
//! Contexts do not count: one that is in use there would lead on to another cluster.

use cluster_client::{Failure, GREETING, Host, no_daemon};
use tokio::io::{AsyncWriteExt as _, copy, stdin, stdout};
use tokio::net::UnixStream;

use crate::target::Said;

/// Until one side closes.
pub(crate) async fn run(said: Said) -> Result<(), Failure> {
    let host = if let Said::Host(host) = said { host } else { Host::default() };
    let Host::Socket(path) = host else { return Err(Failure::usage("dial is for the socket of a daemon: -H unix:///PATH")) };
    let mut daemon = UnixStream::connect(&path).await.map_err(|error| no_daemon(&path, &error))?;
    // Each handle of tokio's standard output writes in the background, so only writes through the same handle keep their order.
    let (mut said, mut hears) = (stdin(), stdout());
    hears.write_all(GREETING).await?;
    hears.flush().await?;
    let (mut from, mut to) = daemon.split();
    tokio::select! {
        ended = copy(&mut said, &mut to) => drop(ended?),
        ended = copy(&mut from, &mut hears) => drop(ended?),
    }
    // Standard input may never end, and a runtime would wait for it.
    std::process::exit(0)
}
