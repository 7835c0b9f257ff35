//! The client library shared by all front ends: connections to a daemon or manager, requests,
//! structured errors, Docker-compatible JSON, and parsers for Docker's flag syntaxes.
//!
//! This crate does not parse command lines or print anything; terminal output belongs to the
//! `cluster` command. [`Client`] sends requests, [`RelayStream`] is a bidirectional stream to a
//! container, and each view type renders itself as Docker's JSON (`inspect`).

mod call;
mod client;
mod connect;
mod events;
mod failure;
mod inspect;
mod load;
mod model;
mod noun;
mod printed;
mod route;
pub mod setup;
pub mod spec;
mod ssh;
pub mod suggest;
mod value;
mod volume;

pub use call::{CHUNK, Call, Heard, Speaker};
pub use client::{Client, answer, answered, outcome, request_id};
pub use connect::{Connection, Host, Proof, Target, no_daemon};
pub use events::{Events, event_json, read_place};
pub use failure::{Cause, Exit, Failure};
pub use inspect::{NETWORK_DRIVER, NETWORK_SCOPE, node_loss, rfc3339, scaling, spec_json};
pub use load::{Load, Look, Picture, TaskLoad};
pub use model::{BlockView, NetworkView, NodeView, ServiceView, TaskView, TokenView};
pub use noun::Noun;
pub use printed::Printed;
pub use route::{CertificateView, RouteKey, RouteLoad};
pub use ssh::{Destination, GREETING};
pub use value::{Config, Secret, ValueNoun, ValueView};
pub use volume::VolumeView;
