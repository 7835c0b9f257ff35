//! The gRPC API: generated stubs, conversions between protobuf and domain types, authorization and
//! mutual TLS.
//!
//! This crate does not implement any RPC. Conversions are in `convert`, with one file per object.
//! Domain errors are mapped to gRPC statuses only in `status`.

/// The generated messages, clients and servers.
#[allow(missing_docs, clippy::all, clippy::pedantic, unreachable_pub)]
pub mod pb {
    tonic::include_proto!("cluster.v1");
}

pub mod authz;
pub mod caller;
pub mod callers;
pub mod chunking;
pub mod codec;
pub mod convert;
pub mod envelope;
pub mod flow_control;
mod history_point;
pub mod identity;
pub mod incoming;
pub mod mask;
pub mod merge;
mod peer_path;
mod redact;
pub mod rpc_routing;
pub mod status;
pub mod tls;
mod unary;
pub mod versions;

pub use caller::Caller;
pub use convert::FieldError;
pub use identity::{Credentials, Identity};
pub use incoming::Peer;
pub use status::{ApiError, ApiErrorKind};

/// The default gRPC port of managers.
pub const DEFAULT_PORT: u16 = 4740;
/// The default path of the daemon's Unix socket.
pub const DEFAULT_SOCKET: &str = "/run/cluster/api.sock";
/// The default directory of a daemon's state.
pub const DEFAULT_DATA_DIR: &str = "/var/lib/cluster";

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
