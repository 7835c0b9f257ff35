//! Removes the local host from its cluster, once it has finished or passed on its work.

use std::time::Duration;

use cluster_api::pb;
use cluster_api::status::code;
use tokio::time::{Instant, sleep};

use crate::{Client, Exit, Failure, call_without_timeout, format_elapsed};

/// How long a host waits for its work, unless the caller chooses another limit.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Leaves the cluster, and returns the names of the volumes that remain on the host. `tell` gets each new reason for
/// waiting. A `timeout` of zero means no limit, and `force` waits for nothing.
///
/// # Errors
/// The managers refuse or do not respond, or the time is up. The host is then still a node.
pub async fn leave(client: &Client, force: bool, timeout: Duration, tell: &(dyn Fn(&str) + Sync)) -> Result<Vec<String>, Failure> {
    let (started, mut awaited) = (Instant::now(), None);
    loop {
        let failure = match call_without_timeout(client.local()?.leave(pb::LeaveRequest { force })).await {
            Ok(response) => return Ok(response.volumes),
            Err(failure) => failure,
        };
        if failure.code.as_deref() == Some(code::LEAVING) {
            if awaited.as_ref() != Some(&failure.what) {
                tell(&failure.what);
            }
            awaited = Some(failure.what);
        } else if awaited.is_none() {
            return Err(failure);
        } else if failure.exit != Exit::Unavailable {
            return Err(with_drain_note(failure));
        }
        if !timeout.is_zero() && started.elapsed() >= timeout {
            let what = format!("this host has not left after {}: {}", format_elapsed(timeout), awaited.unwrap_or_default());
            let failure = Failure::new(code::LEAVING, what).exit(Exit::Timeout);
            return Err(with_drain_note(failure.fix("to keep waiting, run the command again; to cut that work short, add --force")));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn with_drain_note(failure: Failure) -> Failure {
    failure.note("The node stays drained. To keep it, run this on a manager: cluster node update --availability active HOST")
}
