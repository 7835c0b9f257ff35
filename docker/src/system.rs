//! What a client asks before all else: whether somebody is there, and who.

use std::sync::Arc;

use crate::endpoints::{Endpoint, endpoints};
use crate::engine::Engine;
use crate::wire::{Answer, Call, reply};

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {
    HEAD "/_ping" Read => ping,
    GET "/_ping" Read => ping,
};

async fn ping(_: &Arc<Engine>, _: Call) -> Answer {
    Ok(reply::whole("text/plain; charset=utf-8", "OK".into()))
}
