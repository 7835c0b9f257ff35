//! Reads the cluster's settings, and waits for the changes to them that take time.

use std::time::Duration;

use cluster_api::pb;
use tokio::time::Instant;

use crate::{Client, Exit, Failure, call_with_timeout, request_id};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a change may make no progress before the client stops waiting for it.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the cluster's settings.
pub async fn fetch(client: &Client) -> Result<pb::GetClusterResponse, Failure> {
    client.read(client.control().get_cluster(pb::GetClusterRequest {})).await
}

/// Starts a rotation of the CA, unless one is in progress.
pub async fn begin_ca_rotation(client: &Client) -> Result<(), Failure> {
    let request = pb::UpdateClusterRequest { rotate_ca: true, request_id: request_id(), ..pb::UpdateClusterRequest::default() };
    call_with_timeout(client.control().update_cluster(request)).await.map(drop)
}

/// Waits until `progress` is empty, also through a change of leader, and returns the settings at that
/// time. The progress has the form `ACTIVITY[: DETAIL]`, and each new activity is passed to `report`.
pub async fn wait(
    client: &Client,
    progress: fn(&pb::GetClusterResponse) -> &str,
    report: fn(&str),
) -> Result<pb::GetClusterResponse, Failure> {
    let activity = |text: &str| text.split(':').next().unwrap_or_default().to_owned();
    let (mut last, mut since) = (String::new(), Instant::now());
    while since.elapsed() < STALL_TIMEOUT {
        match fetch(client).await {
            Ok(cluster) if progress(&cluster).is_empty() => return Ok(cluster),
            Ok(cluster) if progress(&cluster) != last => {
                if activity(progress(&cluster)) != activity(&last) {
                    report(&activity(progress(&cluster)));
                }
                (last, since) = (progress(&cluster).to_owned(), Instant::now());
            }
            Err(failure) if !matches!(failure.exit, Exit::Unavailable | Exit::Timeout) => return Err(failure),
            Ok(_) | Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let failure = Failure::new("E0504", format!("the change has made no progress for {} s: {last}", STALL_TIMEOUT.as_secs()));
    Err(failure.exit(Exit::Timeout).fix("check the nodes and the progress: cluster status").note("The change continues in the background."))
}
