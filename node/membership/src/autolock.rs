//! A locked manager (autolock): its keyring opens with a key that only people have, so after a start it can neither read its log nor speak as itself.
//!
//! It answers on its socket alone, and there only to who unlocks it, or gives it up. All others are told why, and what to do. Containers run on.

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
use crate::service_switch::Gate;
use cluster_host::error::DaemonError;
use cluster_host::socket;

/// What every other call is told.
fn locked() -> Status {
    let what = "this manager is locked: since its daemon was started, nobody has given it the cluster's unlock key (autolock)";
    let error = ApiError::new(ApiErrorKind::Precondition, code::LOCKED, what);
    error.hint("cluster unlock     (another manager shows the key: cluster unlock-key). Containers run on").into()
}

/// How the wait ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Freed {
    /// The keyring is open.
    Unlocked,
    /// This host is to be in no cluster.
    Abandoned,
}

/// The service. Beside a manager that is not locked, it says so.
struct Door {
    keyring: Keyring,
    freed: watch::Sender<Option<Freed>>,
}

impl Door {
    /// The service as a server takes it, and who hears what came of it.
    fn new(keyring: Keyring) -> (LockServer<Self>, watch::Receiver<Option<Freed>>) {
        let (freed, heard) = watch::channel(None);
        (LockServer::new(Self { keyring, freed }), heard)
    }

    fn is_locked(&self) -> Result<(), ApiError> {
        if self.keyring.is_locked() { Ok(()) } else { Err(ApiError::precondition("this host is not locked")) }
    }
}

#[tonic::async_trait]
impl Lock for Door {
    async fn unlock(&self, request: Request<pb::UnlockRequest>) -> Result<Response<pb::UnlockResponse>, Status> {
        self.is_locked()?;
        let wrong = |text: String| ApiError::new(ApiErrorKind::Denied, code::LOCKED, text);
        let key: UnlockKey = request.get_ref().key.parse().map_err(|error: InvalidToken| wrong(error.to_string()))?;
        self.keyring.unlock(key).map_err(|error| {
            wrong(error.to_string())
                .hint("take the key that held when this manager was up last; another manager shows the one of now: cluster unlock-key")
        })?;
        tracing::info!("this manager was unlocked");
        self.freed.send_replace(Some(Freed::Unlocked));
        Ok(Response::new(pb::UnlockResponse {}))
    }

    async fn abandon(&self, _: Request<pb::AbandonRequest>) -> Result<Response<pb::AbandonResponse>, Status> {
        self.is_locked()?;
        self.freed.send_replace(Some(Freed::Abandoned));
        Ok(Response::new(pb::AbandonResponse {}))
    }
}

/// Returns the lock service for a daemon that is not locked. It rejects every request.
#[must_use]
pub fn routes(keyring: Keyring, routes: Routes) -> Routes {
    routes.add_service(Door::new(keyring).0)
}

/// Opens the keyring of a manager with `key`, which an upgrade hands over, or else waits on the
/// socket until an operator unlocks or abandons the manager. Returns early, with its output, if
/// `interrupt` completes during that wait.
///
/// # Errors
/// The identity cannot be read, or the socket cannot be served.
pub async fn unlock<T>(
    host: &Host,
    listener: &UnixListener,
    key: Option<UnlockKey>,
    interrupt: impl Future<Output = T>,
) -> Result<Option<T>, DaemonError> {
    let has_seat = host.identities.has_seat().map_err(DaemonError::host("reading this node's identity"))?;
    if !has_seat {
        // The daemon may have been killed while the node became a manager, or stopped being one.
        host.keyring.forget().map_err(DaemonError::host("removing an old keyring"))?;
    }
    if !host.keyring.is_locked() || key.is_some_and(|key| host.keyring.unlock(key).is_ok()) {
        return Ok(None);
    }
    let listener = socket::again(listener).map_err(DaemonError::host("opening the socket"))?;
    let freed = tokio::select! {
        freed = wait(&host.keyring, listener) => freed?,
        output = interrupt => return Ok(Some(output)),
    };
    if freed == Freed::Abandoned {
        tracing::warn!("this manager is given up without its key: this host is in no cluster now");
        leave::vanish(host).await;
    }
    Ok(None)
}

/// Waits until somebody frees this manager.
///
/// # Errors
/// When the socket cannot be served.
async fn wait(keyring: &Keyring, listener: UnixListener) -> Result<Freed, DaemonError> {
    tracing::warn!("this manager is locked: `cluster unlock` lets it go on");
    // It has started, as far as it can alone. Without systemd there is nobody to tell.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready, sd_notify::NotifyState::Status("locked: cluster unlock")]);
    let (door, mut heard) = Door::new(keyring.clone());
    let routes = Gate::closed(locked).routes(Routes::new(door));
    let server = Server::builder().layer(AuthzLayer::new(Arc::new(|_, _: Option<&Identity>| CallerStatus::Removed))).add_routes(routes);
    let stop = CancellationToken::new();
    let serving = server.serve_with_incoming_shutdown(socket::connections(listener), stop.clone().cancelled_owned());
    let serving = AbortOnDropHandle::new(tokio::spawn(serving));
    let freed = heard.wait_for(Option::is_some).await.ok().and_then(|freed| *freed);
    // Who is answered now may keep his connection: he is given a moment.
    stop.cancel();
    drop(timeout(socket::DRAIN_TIMEOUT, serving).await);
    freed.ok_or_else(|| DaemonError::Host { step: "serving the socket", reason: "it has closed".to_owned() })
}
