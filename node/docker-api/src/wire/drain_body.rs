//! Drains a request body that no endpoint reads. A response can be ready before the client has sent
//! its body, and hyper would then close a connection that the client is about to reuse.

use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use tokio::time::timeout;

/// How long to read and discard an unused body.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(900);

/// A request body that is drained when dropped, unless an endpoint has taken it.
pub(crate) struct DrainOnDrop(pub(super) Option<Incoming>);

impl From<Incoming> for DrainOnDrop {
    fn from(body: Incoming) -> Self {
        Self(Some(body))
    }
}

impl Drop for DrainOnDrop {
    fn drop(&mut self) {
        if let (Some(mut body), Ok(runtime)) = (self.0.take().filter(|body| !body.is_end_stream()), tokio::runtime::Handle::try_current()) {
            runtime.spawn(async move { timeout(DRAIN_TIMEOUT, async { while let Some(Ok(_)) = body.frame().await {} }).await });
        }
    }
}
