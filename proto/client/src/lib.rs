//! The client library shared by all front ends: connections to a daemon or manager, requests,
//! structured errors, Docker-compatible JSON, and parsers for Docker's flag syntaxes.
//!
//! This crate does not parse command lines or print anything; terminal output belongs to the
//! `cluster` command. [`Client`] sends requests, [`RelayStream`] is a bidirectional stream to a
//! container, and each view type renders itself as Docker's JSON (`inspect`).
//!
//! The workflows are in [`deploy`], [`wait`], [`update`], [`build`] and [`upgrade`]. They report
//! their progress to a callback as typed events.

pub mod adoptions;
pub mod alerts;
mod backup;
pub mod build;
mod client;
mod connect;
mod connection;
pub mod deploy;
pub mod diagnose;
mod elapsed;
mod events;
mod failure;
pub mod history;
mod inspect;
pub mod leave;
mod log_cursor;
mod logs;
mod model;
pub mod one_off;
pub mod overlay;
mod relay_stream;
pub mod releases;
pub mod requests;
mod resource;
mod route;
pub mod settings;
pub mod setup;
pub mod spec;
mod ssh;
pub mod suggest;
pub mod update;
pub mod upgrade;
mod usage;
pub mod variables;
mod versioned_file;
mod volume;
pub mod wait;

pub use backup::{BackupTargetView, BackupView};
pub use client::{Client, call_with_timeout, call_without_timeout, request_id, service_from_response};
pub use connect::{Authentication, Connection, Host, Target, daemon_connect_error};
pub use elapsed::format_elapsed;
pub use events::{Events, event_json, parse_event_cursor};
pub use failure::{Cause, Exit, Failure};
pub use inspect::{NETWORK_DRIVER, NETWORK_SCOPE, node_loss, rfc3339, scaling, spec_json};
pub use log_cursor::LogCursor;
pub use logs::LogReader;
pub use model::{BlockView, NetworkView, NodeView, ServiceView, TaskView, TokenView};
pub use relay_stream::{MAX_CHUNK_BYTES, RelayMessage, RelaySender, RelayStream};
pub use resource::Resource;
pub use route::{CertificateView, RouteKey, RouteLoad};
pub use ssh::{Destination, GREETING};
pub use usage::{Load, TaskLoad, UsagePoller, UsageSample};
pub use versioned_file::{Config, Secret, VersionedFileResource, VersionedFileView};
pub use volume::VolumeView;

/// A server runs the workflows on a multi-threaded runtime, so their futures must be `Send`.
#[cfg(test)]
const _: fn(&Client, &mut cluster_compose::stack::Stack, deploy::DeployPlan<'_>, deploy::Deployment<'_>) =
    |client, stack, plan, deployment| {
        fn is_send(_: impl Send) {}
        is_send(deploy::build_images(client, stack, |_| Ok(())));
        is_send(plan.apply("", &|_| ()));
        is_send(deployment.wait(None, &|_| ()));
        is_send(deployment.detach(&|_| ()));
        is_send(update::scale(client, "", 0, "", None));
        is_send(upgrade::select_nodes(client, &[]));
        is_send(upgrade::upgrade(client, Vec::new(), &upgrade::Binaries::default(), &|_| ()));
    };
