//! The HTTP layer of the Docker API: versioned paths, boolean and filter parameters, errors,
//! streams and hijacked connections.
//!
//! It is independent of the resource types. An endpoint receives a [`Call`] and returns an
//! [`ApiResult`].

mod call;
mod detach;
mod drain_body;
mod error;
mod filters;
pub(crate) mod frame;
pub(crate) mod go;
mod hangups;
mod header_limits;
pub(crate) mod hijack;
mod limits;
pub(crate) mod reply;
mod server;
mod version;

pub(crate) use call::{Call, nanoseconds};
pub(crate) use detach::DetachKeys;
pub(crate) use error::ApiError;
pub(crate) use filters::Filters;
pub(crate) use limits::{ClientLimits, ConnectionPermit};
pub(crate) use reply::ApiResult;
pub(crate) use server::{raw_error_response, serve, serve_connection};
pub(crate) use version::Version;
