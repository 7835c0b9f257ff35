//! The container endpoints. They manage this host's standalone containers, and can inspect and
//! attach to the containers of tasks. `cluster-standalone` implements the operations; this module
//! converts to and from Docker's formats.

mod archive;
mod attach;
mod commit;
mod create;
mod inspect;
pub(crate) mod list;
mod logs;
mod stats;
mod top;
mod verbs;
pub(crate) mod wish;

use std::sync::Arc;

use cluster_standalone::{Container, Plain};

use crate::endpoints::{Endpoint, endpoints};
use crate::engine::Engine;
use crate::wire::{Call, Fault};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {
    GET "/containers/json" Read => list::list,
    POST "/containers/create" Full => create::create,
    POST "/containers/prune" Full => list::prune,
    GET "/containers/{id}/json" Read => inspect::inspect,
    POST "/containers/{id}/start" Full => verbs::start,
    POST "/containers/{id}/stop" Full => verbs::stop,
    POST "/containers/{id}/restart" Full => verbs::restart,
    POST "/containers/{id}/kill" Full => verbs::kill,
    POST "/containers/{id}/pause" Full => verbs::pause,
    POST "/containers/{id}/unpause" Full => verbs::unpause,
    POST "/containers/{id}/rename" Full => verbs::rename,
    POST "/containers/{id}/update" Full => create::update,
    POST "/containers/{id}/wait" Read => verbs::wait,
    DELETE "/containers/{id}" Full => verbs::remove,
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
pub(crate) async fn named<'a>(engine: &'a Engine, call: &Call) -> Result<(&'a Arc<Plain>, Arc<Container>), Fault> {
    let plain = engine.plain()?;
    Ok((plain, plain.find(&call.object).await?))
}
