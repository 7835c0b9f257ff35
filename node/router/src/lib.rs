//! The HTTP reverse proxy. It serves ports 80 and 443 on this host and forwards each request to a
//! replica of the service whose route matches.
//!
//! A router is a separate, unprivileged process ([`process`]). The daemon starts it, passes it the
//! listening sockets and sends it the network view ([`Routers`]), and it keeps running without the
//! daemon. It has no knowledge of managers or tasks.
//!
//! A request passes through these modules:
//!
//! 1. `listener` accepts the connection, terminates TLS and enforces client timeouts.
//! 2. `request` handles one request: `head` validates it, `table` finds its route, and the route's
//!    `middleware` runs.
//! 3. `forward` chooses a `replica` of the `service`, sends the request over a connection from its
//!    `pool`, and retries where that is safe. `http1` is the client for most replicas.
//! 4. `upload`, `response_body` and `tunnel` stream the bodies, and `stats` records the request.

mod balance;
mod control_socket;
mod diversion;
mod error_response;
mod forward;
mod head;
mod http1;
mod incoming_body;
mod limits;
mod listener;
mod load;
mod maintenance;
mod middleware;
mod path_guard;
mod pool;
mod probe;
pub mod process;
mod refusal;
mod replica;
mod request;
mod response_body;
mod router;
mod routers;
mod service;
mod stats;
mod table;
mod tls;
mod tunnel;
mod upload;

pub use control_socket::{AccessLogLine, AccessLogQuery};
pub use routers::Routers;

/// The router's own HTTP/1 parsers, for the fuzzer that compares them with hyper's.
pub mod parsers {
    pub use crate::http1::response::{BodyStep, ResponseDecoder};
    pub use crate::listener::scanner::{RequestScanner, ScannedHead};
}
pub use probe::probe;
