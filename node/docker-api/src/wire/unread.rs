//! The body of a request until an endpoint takes it. One that none takes is heard out: an answer may be ready before the client has sent it, and
//! hyper would close a connection that he is about to use again.

use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use tokio::time::timeout;

/// For how long. Nothing of it is kept.
const TIME: Duration = Duration::from_millis(900);

/// See the module.
pub(super) struct Unread(pub(super) Option<Incoming>);

impl From<Incoming> for Unread {
    fn from(body: Incoming) -> Self {
        Self(Some(body))
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        if let (Some(mut body), Ok(runtime)) = (self.0.take().filter(|body| !body.is_end_stream()), tokio::runtime::Handle::try_current()) {
            runtime.spawn(async move { timeout(TIME, async { while let Some(Ok(_)) = body.frame().await {} }).await });
        }
    }
}
