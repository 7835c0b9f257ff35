//! The BuildKit API that buildx and Compose use, implemented on top of the cluster's builder.
//!
//! A client opens two connections. On `/grpc`, the client calls the server (`control`). On
//! `/session`, the server calls the client for files, secrets and credentials (`session`). Clients
//! never inspect the LLB graph (BuildKit's low-level build format) of a Dockerfile, so the server
//! does not generate one. It does not run LLB graphs that clients send either.

mod control;
mod job;
mod messages;
mod policy;
mod request;
mod session;
mod source;
mod status;
mod transfer;

use std::sync::Arc;

use hyper::server::conn::http2;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioExecutor;

use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, reply};
use control::Control;
use session::Sessions;

/// The maximum number of concurrent RPCs on one connection. A build uses three, and Compose builds
/// all its services at once.
const MAX_CONCURRENT_STREAMS: u32 = 1024;

/// Serves the control connection. This must succeed for every caller that is allowed to build. If
/// it fails, buildx falls back to building in its own container, and the image is not stored on
/// this host.
pub(super) async fn grpc(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (upgrade, control) = (upgrade(&mut call)?, Arc::new(Control::new(Arc::clone(engine))));
    cluster_async::spawn(call.gone.run_until_cancelled_owned(async move {
        let service = hyper::service::service_fn(|request| Arc::clone(&control).handle(request));
        if let Ok(connection) = upgrade.await {
            drop(
                http2::Builder::new(TokioExecutor::new())
                    .max_concurrent_streams(MAX_CONCURRENT_STREAMS)
                    .serve_connection(connection, service)
                    .await,
            );
        }
    }));
    switching_protocols()
}

pub(super) async fn session(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (names, upgrade, engine) = (session::SessionHeaders::parse(&call.headers)?, upgrade(&mut call)?, Arc::clone(engine));
    cluster_async::spawn(async move {
        if let Ok(connection) = upgrade.await {
            engine.state::<Sessions>().register(names, connection, call.gone).await;
        }
    });
    switching_protocols()
}

fn upgrade(call: &mut Call) -> Result<OnUpgrade, ApiError> {
    call.upgrade()
        .filter(|_| call.header("upgrade") == "h2c")
        .ok_or_else(|| ApiError::bad_request("this request requires the `Upgrade: h2c` header"))
}

fn switching_protocols() -> ApiResult {
    reply::switching("h2c", "application/grpc")
}
