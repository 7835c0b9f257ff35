//! The swarm endpoints: the cluster, nodes, services, tasks, secrets and configs, and the cluster
//! data that other endpoints include.
//!
//! Reads are served through `cache`, and changes are sent to the managers. This module has no state
//! that the managers do not have.

mod cluster;
pub(crate) mod events;
mod fields;
mod logs;
mod membership;
mod memory;
pub(crate) mod networks;
mod nodes;
mod removal;
mod services;
mod spec;
mod standing;
mod tasks;
mod values;

use cluster_client::{Config, Secret};

use crate::endpoints::{Endpoint, endpoints};
pub(crate) use standing::{info, state};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {
    GET "/swarm" Read => cluster::inspect,
    POST "/swarm/update" Full => cluster::update,
    GET "/swarm/unlockkey" Full => cluster::unlock_key,
    POST "/swarm/init" Full => membership::init,
    POST "/swarm/join" Full => membership::join,
    POST "/swarm/leave" Full => membership::leave,
    POST "/swarm/unlock" Full => membership::unlock,

    GET "/nodes" Read => nodes::list,
    GET "/nodes/{id}" Read => nodes::inspect,
    POST "/nodes/{id}/update" Full => nodes::update,
    DELETE "/nodes/{id}" Full => nodes::remove,

    GET "/services" Read => services::list,
    GET "/services/{id}" Read => services::inspect,
    GET "/services/{id}/logs" Read => logs::of_service,
    POST "/services/create" Full => services::change::create,
    POST "/services/{id}/update" Full => services::change::update,
    DELETE "/services/{id}" Full => services::change::remove,

    GET "/tasks" Read => tasks::list,
    GET "/tasks/{id}" Read => tasks::inspect,
    GET "/tasks/{id}/logs" Read => logs::of_task,

    GET "/secrets" Read => values::list::<Secret>,
    GET "/secrets/{id}" Read => values::inspect::<Secret>,
    POST "/secrets/create" Full => values::create::<Secret>,
    POST "/secrets/{id}/update" Full => values::update::<Secret>,
    DELETE "/secrets/{id}" Full => values::remove::<Secret>,

    GET "/configs" Read => values::list::<Config>,
    GET "/configs/{id}" Read => values::inspect::<Config>,
    POST "/configs/create" Full => values::create::<Config>,
    POST "/configs/{id}/update" Full => values::update::<Config>,
    DELETE "/configs/{id}" Full => values::remove::<Config>,
};

/// The state that the swarm endpoints share.
#[derive(Default)]
pub(crate) struct Shared {
    memory: memory::Memory,
    events: events::Hub,
}
