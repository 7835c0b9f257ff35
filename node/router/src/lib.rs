//! Answers the world's requests on ports 80 and 443 of this host, and passes each on to a replica of the service whose route it is.
//!
//! A router is a process of its own, without privileges ([`process`]). The daemon starts it, hands it the ports and tells it the network view
//! ([`Routers`]); it goes on without the daemon. It knows neither managers nor tasks. The way of a request:
//!
//! 1. `door`: a connection, its TLS, and how long its client may take.
//! 2. `visit`: one request. `head` checks it, `table` finds its route, and each `step` of that does its part.
//! 3. `pass`: a `replica` of the `service` is chosen and asked over a connection of its `pool`, again where that is right.
//! 4. `upload`, `answer` and `tunnel` carry the bodies; the `book` counts.

mod answer;
mod balance;
mod book;
mod door;
mod head;
mod inflow;
mod limits;
mod line;
mod pass;
mod pool;
pub mod process;
mod refusal;
mod replica;
mod router;
mod routers;
mod service;
mod step;
mod table;
mod tls;
mod tunnel;
mod upload;
mod visit;

pub use line::{Logged, Wanted};
pub use routers::Routers;
