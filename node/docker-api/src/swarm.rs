//! The swarm endpoints: the cluster, nodes, services, tasks, secrets and configs, and the cluster
//! data that other endpoints include.
//!
//! Reads are served through `cache`, and changes are sent to the managers. All state lives on the
//! managers, and this module only caches it.

mod cache;
mod cluster;
pub(crate) mod events;
mod fields;
mod info;
mod ingress;
mod logs;
mod membership;
pub(crate) mod networks;
mod nodes;
mod phrases;
mod removal;
mod secrets;
mod services;
mod settings;
mod spec;
mod task_status;
mod tasks;

use cluster_client::{Config, Secret};

use crate::handler::{Endpoint, endpoints};
pub(crate) use info::{info, state};
pub(crate) use spec::{docker_json, read_foreign};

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
    GET "/services/{id}/logs" Read => logs::service_logs,
    POST "/services/create" Full => services::change::create,
    POST "/services/{id}/update" Full => services::change::update,
    DELETE "/services/{id}" Full => services::change::remove,

    GET "/tasks" Read => tasks::list,
    GET "/tasks/{id}" Read => tasks::inspect,
    GET "/tasks/{id}/logs" Read => logs::task_logs,

    GET "/secrets" Read => secrets::list::<Secret>,
    GET "/secrets/{id}" Read => secrets::inspect::<Secret>,
    POST "/secrets/create" Full => secrets::create::<Secret>,
    POST "/secrets/{id}/update" Full => secrets::update::<Secret>,
    DELETE "/secrets/{id}" Full => secrets::remove::<Secret>,

    GET "/configs" Read => secrets::list::<Config>,
    GET "/configs/{id}" Read => secrets::inspect::<Config>,
    POST "/configs/create" Full => secrets::create::<Config>,
    POST "/configs/{id}/update" Full => secrets::update::<Config>,
    DELETE "/configs/{id}" Full => secrets::remove::<Config>,
};
