//! HTTP as docker's clients speak it: versions in paths, their booleans and filters, errors, streams and connections that are taken over.
//!
//! It knows no noun of the API. The endpoints get a [`Call`] and give an [`Answer`].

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
