//! Builds as buildx and Compose ask for them: BuildKit's calls, with the cluster's builder behind them.
//!
//! A client opens two connections. On `/grpc` it calls us (`control`), on `/session` we call it for files, secrets and logins (`session`). It
//! never looks into what a Dockerfile is turned into, so no graph is made, and none that a client brings is run.

mod control;
mod job;
mod messages;
mod order;
mod policy;
mod session;
mod source;
mod status;
mod transfer;

use std::sync::Arc;

use hyper::server::conn::http2;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioExecutor;

use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, reply};
use control::Control;
pub(super) use session::Sessions;

/// Calls at a time on one connection. A build has three, and Compose builds all its services at once.
const CALLS: u32 = 1024;

/// It is never refused to who may build: buildx would then build in a container of its own, and leave no image.
pub(super) async fn grpc(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let (upgrade, control) = (upgrade(&mut call)?, Arc::new(Control::new(Arc::clone(engine))));
    tokio::spawn(call.gone.run_until_cancelled_owned(async move {
        let service = hyper::service::service_fn(|request| Arc::clone(&control).answer(request));
        if let Ok(connection) = upgrade.await {
            drop(http2::Builder::new(TokioExecutor::new()).max_concurrent_streams(CALLS).serve_connection(connection, service).await);
        }
    }));
    switched()
}

pub(super) async fn session(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let (names, upgrade, engine) = (session::Names::of(&call.headers)?, upgrade(&mut call)?, Arc::clone(engine));
    tokio::spawn(async move {
        if let Ok(connection) = upgrade.await {
            engine.images.sessions.keep(names, connection, call.gone).await;
        }
    });
    switched()
}

fn upgrade(call: &mut Call) -> Result<OnUpgrade, Fault> {
    call.upgrade().filter(|_| call.header("upgrade") == "h2c").ok_or_else(|| Fault::bad("this request needs `Upgrade: h2c`"))
}

fn switched() -> Answer {
    reply::switching("h2c", "application/grpc")
}
