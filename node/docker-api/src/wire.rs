//! The HTTP layer of the Docker API: versioned paths, boolean and filter parameters, errors,
//! streams and hijacked connections.
//!
//! It is independent of the resource types. An endpoint receives a [`Call`] and returns an
//! [`ApiResult`].

mod call;
mod detach;
mod fault;
mod filters;
pub(crate) mod frame;
pub(crate) mod go;
mod hangups;
mod head;
pub(crate) mod hijack;
pub(crate) mod reply;
mod room;
mod server;
mod unread;
mod version;

pub(crate) use call::{Call, nanoseconds};
pub(crate) use detach::DetachKeys;
pub(crate) use fault::Fault;
pub(crate) use filters::Filters;
pub(crate) use reply::Answer;
pub(crate) use room::{Room, Seat};
pub(crate) use server::{refusal, serve, serve_connection};
pub(crate) use version::Version;
