//! The wire contract: generated stubs, conversions between wire and domain types, who may call what, and mutual TLS.
//!
//! It knows nothing of what a message does. Conversions live in `convert`, one file per object; domain errors meet gRPC statuses in
//! `status` alone.

/// The generated messages, clients and servers.
#[allow(missing_docs, clippy::all, clippy::pedantic, unreachable_pub)]
pub mod pb {
    tonic::include_proto!("cluster.v1");
}

pub mod caller;
pub mod callers;
pub mod convert;
mod crowd;
pub mod envelope;
pub mod flow;
pub mod guard;
pub mod identity;
pub mod incoming;
pub mod merge;
pub mod pieces;
pub mod place;
mod secret;
pub mod status;
pub mod tls;

pub use caller::Caller;
pub use convert::FieldError;
pub use identity::{Credentials, Identity};
pub use incoming::Peer;
pub use status::{ApiError, Kind};

/// The port of managers.
pub const DEFAULT_PORT: u16 = 4740;
/// The unix socket of a daemon.
pub const DEFAULT_SOCKET: &str = "/run/cluster/api.sock";

/// Returns the path of the Docker API socket of the daemon that listens on `socket`. Several daemons
/// can have their sockets in one directory.
#[must_use]
pub fn docker_socket(socket: &std::path::Path) -> std::path::PathBuf {
    if socket.file_name() == std::path::Path::new(DEFAULT_SOCKET).file_name() {
        socket.with_file_name("docker.sock")
    } else {
        socket.with_extension("docker.sock")
    }
}
