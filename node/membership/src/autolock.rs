//! Autolock: a locked manager's keyring is encrypted with an unlock key that only operators have.
//! After a restart, the manager cannot read its Raft log or its private key until it is unlocked.
//!
//! Until then it serves only its Unix socket, and accepts only requests to unlock or abandon it.
//! Other requests fail with an error that explains how to unlock it. Containers keep running.

use std::sync::Arc;

use cluster_api::authz::{AuthzLayer, CallerStatus};
use cluster_api::pb::lock_server::{Lock, LockServer};
use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, Identity, pb};
use cluster_types::UnlockKey;
use cluster_types::token::InvalidToken;
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use crate::host::Host;
use crate::keyring::Keyring;
use crate::leave;
use crate::service_switch::ServiceSwitch;
use cluster_host::error::DaemonError;
use cluster_host::socket;

/// Returns the error for all other requests to a locked manager.
fn locked_status() -> Status {
    let what = "this manager is locked: autolock is enabled, and the daemon needs the cluster's unlock key after a restart";
    let error = ApiError::new(ApiErrorKind::Precondition, code::LOCKED, what);
    error.hint("cluster unlock     (to get the key, run `cluster unlock-key` on another manager). Containers keep running").into()
}

/// The outcome of waiting for an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum UnlockOutcome {
    /// The keyring was unlocked.
    Unlocked,
    /// The operator chose to discard the host's cluster state.
    Abandoned,
}

/// The `Lock` gRPC service. It rejects requests if the manager is not locked.
struct LockService {
    keyring: Keyring,
    freed: watch::Sender<Option<UnlockOutcome>>,
}

impl LockService {
    /// Returns the gRPC server and a receiver for the outcome.
    fn new(keyring: Keyring) -> (LockServer<Self>, watch::Receiver<Option<UnlockOutcome>>) {
        let (freed, heard) = watch::channel(None);
        (LockServer::new(Self { keyring, freed }), heard)
    }

    fn require_locked(&self) -> Result<(), ApiError> {
        if self.keyring.is_locked() { Ok(()) } else { Err(ApiError::precondition("this host is not locked")) }
    }
}

#[tonic::async_trait]
impl Lock for LockService {
    async fn unlock(&self, request: Request<pb::UnlockRequest>) -> Result<Response<pb::UnlockResponse>, Status> {
        self.require_locked()?;
        let wrong = |text: String| ApiError::new(ApiErrorKind::Denied, code::LOCKED, text);
        let key: UnlockKey = request.get_ref().key.parse().map_err(|error: InvalidToken| wrong(error.to_string()))?;
        self.keyring.unlock(key).map_err(|error| {
            wrong(error.to_string()).hint(
                "use the key that was current when this manager last ran; `cluster \
                 unlock-key` on another manager shows the current key",
            )
        })?;
        tracing::info!("this manager was unlocked");
        self.freed.send_replace(Some(UnlockOutcome::Unlocked));
        Ok(Response::new(pb::UnlockResponse {}))
    }

    async fn abandon(&self, _: Request<pb::AbandonRequest>) -> Result<Response<pb::AbandonResponse>, Status> {
        self.require_locked()?;
        self.freed.send_replace(Some(UnlockOutcome::Abandoned));
        Ok(Response::new(pb::AbandonResponse {}))
    }
}

/// Returns the lock service for a daemon that is not locked. It rejects every request.
#[must_use]
pub fn routes(keyring: Keyring, routes: Routes) -> Routes {
    routes.add_service(LockService::new(keyring).0)
}

/// Unlocks a manager's keyring. Tries `key` first, which the previous daemon hands over during an
/// upgrade. Otherwise serves the socket until an operator unlocks or abandons the manager. If
/// `interrupt` completes during that wait, returns early with its output.
///
/// # Errors
/// The identity cannot be read, or the socket cannot be served.
pub async fn unlock<T>(
    host: &Host,
    listener: &UnixListener,
    key: Option<UnlockKey>,
    interrupt: impl Future<Output = T>,
) -> Result<Option<T>, DaemonError> {
    let has_membership = host.identities.is_raft_member().map_err(DaemonError::host("failed to read this node's identity"))?;
    if !has_membership {
        // Only Raft members have a keyring. Remove any that was left behind because the daemon was
        // killed during a promotion or demotion.
        host.keyring.remove().map_err(DaemonError::host("failed to remove an old keyring"))?;
    }
    if !host.keyring.is_locked() || key.is_some_and(|key| host.keyring.unlock(key).is_ok()) {
        return Ok(None);
    }
    let listener = socket::duplicate(listener).map_err(DaemonError::host("failed to open the socket"))?;
    let freed = tokio::select! {
        freed = wait_for_unlock(&host.keyring, listener) => freed?,
        output = interrupt => return Ok(Some(output)),
    };
    if freed == UnlockOutcome::Abandoned {
        tracing::warn!("this manager left the cluster without being unlocked; removing its cluster state");
        leave::remove_cluster_state(host).await;
    }
    Ok(None)
}

/// Serves the lock service until an operator unlocks or abandons this manager.
///
/// # Errors
/// The socket cannot be served.
async fn wait_for_unlock(keyring: &Keyring, listener: UnixListener) -> Result<UnlockOutcome, DaemonError> {
    tracing::warn!("this manager is locked: run `cluster unlock` to continue");
    // Tell systemd that the daemon is ready, because startup cannot proceed until an operator
    // unlocks the manager. This does nothing without systemd.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready, sd_notify::NotifyState::Status("locked: run `cluster unlock`")]);
    let (door, mut heard) = LockService::new(keyring.clone());
    let routes = ServiceSwitch::closed(locked_status).routes(Routes::new(door));
    let server = Server::builder().layer(AuthzLayer::new(Arc::new(|_, _: Option<&Identity>| CallerStatus::Removed))).add_routes(routes);
    let stop = CancellationToken::new();
    let serving = server.serve_with_incoming_shutdown(socket::connections(listener), stop.clone().cancelled_owned());
    let serving = AbortOnDropHandle::new(cluster_async::spawn(serving));
    let freed = heard.wait_for(Option::is_some).await.ok().and_then(|freed| *freed);
    // Limit the wait for the server to stop, because the client may keep its connection open after
    // the response.
    stop.cancel();
    drop(timeout(socket::DRAIN_TIMEOUT, serving).await);
    freed.ok_or_else(|| DaemonError::Host { step: "failed to serve the socket", reason: "the listener was closed".to_owned() })
}
