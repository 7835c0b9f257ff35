//! Stops the node when its host reboots or powers off. systemd stops the daemon's unit before it
//! stops the network, so containers can still finish their requests and reach their peers.

use std::time::Duration;

use sd_notify::NotifyState;

use crate::containers::Containers;
use crate::shutdown_unit;
use cluster_membership::Membership;

/// The extension of the stop timeout that is requested from systemd, in microseconds.
const EXTENSION_MICROS: u32 = 60_000_000;
const EXTEND_EVERY: Duration = Duration::from_secs(5);

/// Stops the node for a restart of the daemon. Its containers keep running.
pub(crate) async fn stop_daemon(membership: &Membership, containers: &Containers) {
    if let Some(standbys) = &containers.standbys {
        standbys.suspend().await;
    }
    membership.stop().await;
}

/// Removes the tasks from load balancing, stops all containers, and then stops the node's manager.
pub(crate) async fn shut_down(membership: &Membership, containers: &Containers) {
    let steps = membership.shut_down(async {
        let stop = containers.runtime.stop_for_shutdown();
        match &containers.standbys {
            Some(standbys) => standbys.shut_down(stop).await,
            None => stop.await,
        }
        shutdown_unit::mark_stopped();
    });
    tokio::select! {
        () = steps => {}
        () = extend_timeout() => {}
    }
}

/// Repeatedly extends systemd's stop timeout, so that it does not kill the daemon during the
/// containers' stop grace periods.
async fn extend_timeout() {
    loop {
        // This does nothing without systemd.
        let _ = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(EXTENSION_MICROS)]);
        tokio::time::sleep(EXTEND_EVERY).await;
    }
}
