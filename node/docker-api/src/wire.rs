//! The HTTP layer of the Docker API: versioned paths, boolean and filter parameters, errors,
//! streams and hijacked connections.
//!
//! It is independent of the resource types. An endpoint receives a [`Call`] and returns an
//! [`ApiResult`].

mod access;
mod call;
mod detach;
mod drain_body;
mod error;
mod filters;
pub(crate) mod frame;
pub(crate) mod go;
pub(crate) mod hijack;
pub(crate) mod reply;
pub(crate) mod spelling;
mod version;
pub(crate) mod wording;

pub use access::Access;
pub(crate) use call::{Call, nanoseconds};
pub(crate) use detach::DetachKeys;
pub(crate) use drain_body::DrainOnDrop;
pub(crate) use error::ApiError;
pub(crate) use filters::Filters;
pub(crate) use reply::ApiResult;
pub(crate) use version::Version;
