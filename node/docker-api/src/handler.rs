//! Defines an endpoint: its method, path, required access level and handler. Each resource module
//! declares its endpoints with the macro in this module.

use std::sync::Arc;

use futures::future::BoxFuture;

use crate::engine::Engine;
use crate::wire::{Access, ApiResult, Call};

/// One API endpoint.
pub(crate) struct Endpoint {
    pub(crate) method: &'static str,
    /// The path pattern. `{id}` matches one segment, and `{name}` matches an image name, which may
    /// contain slashes.
    pub(crate) path: &'static str,
    pub(crate) needs: Access,
    pub(crate) answer: fn(Arc<Engine>, Call) -> BoxFuture<'static, ApiResult>,
}

/// Defines a table of endpoints: `GET "/containers/{id}/json" Read => inspect,` with
/// `async fn inspect(engine: &Arc<Engine>, call: Call) -> ApiResult`.
macro_rules! endpoints {
    ($($method:ident $path:literal $needs:ident => $answer:path,)*) => {
        &[$($crate::handler::Endpoint {
            method: stringify!($method),
            path: $path,
            needs: $crate::wire::Access::$needs,
            answer: |engine, call| Box::pin(async move { $answer(&engine, call).await }),
        }),*]
    };
}
pub(crate) use endpoints;
