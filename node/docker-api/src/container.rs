//! The container endpoints. They manage this host's standalone containers, and can inspect and
//! attach to the containers of tasks. `cluster-standalone` implements the operations; this module
//! converts to and from Docker's formats.

mod archive;
mod attach;
mod commit;
mod create;
pub(crate) mod create_request;
pub(crate) mod exec;
mod inspect;
mod lifecycle;
pub(crate) mod list;
mod logs;
mod stats;
mod task;
mod top;

use std::sync::Arc;

use cluster_standalone::{Container, StandaloneEngine};

use crate::engine::Engine;
use crate::handler::{Endpoint, endpoints};
use crate::wire::{ApiError, Call};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {
    GET "/containers/json" Read => list::list,
    POST "/containers/create" Full => create::create,
    POST "/containers/prune" Full => list::prune,
    GET "/containers/{id}/json" Read => inspect::inspect,
    POST "/containers/{id}/start" Full => lifecycle::start,
    POST "/containers/{id}/stop" Full => lifecycle::stop,
    POST "/containers/{id}/restart" Full => lifecycle::restart,
    POST "/containers/{id}/kill" Full => lifecycle::kill,
    POST "/containers/{id}/pause" Full => lifecycle::pause,
    POST "/containers/{id}/unpause" Full => lifecycle::unpause,
    POST "/containers/{id}/rename" Full => lifecycle::rename,
    POST "/containers/{id}/update" Full => create::update,
    POST "/containers/{id}/wait" Read => lifecycle::wait,
    DELETE "/containers/{name}" Full => lifecycle::remove,
    POST "/containers/{id}/attach" Full => attach::attach,
    GET "/containers/{id}/attach/ws" Full => attach::websocket,
    POST "/containers/{id}/resize" Full => attach::resize,
    GET "/containers/{id}/logs" Read => logs::logs,
    GET "/containers/{id}/stats" Read => stats::stats,
    GET "/containers/{id}/top" Full => top::top,
    HEAD "/containers/{id}/archive" Full => archive::stat,
    GET "/containers/{id}/archive" Full => archive::get,
    PUT "/containers/{id}/archive" Full => archive::put,
    GET "/containers/{id}/export" Full => archive::export,
    GET "/containers/{id}/changes" Full => archive::changes,
    POST "/commit" Full => commit::commit,
};

/// Returns the container that the request path refers to.
pub(crate) async fn find_container<'a>(engine: &'a Engine, call: &Call) -> Result<(&'a Arc<StandaloneEngine>, Arc<Container>), ApiError> {
    let plain = engine.standalone()?;
    Ok((plain, plain.find(&call.object).await?))
}
