//! Integration tests of complete managers on loopback, with real Raft on disk, real TLS and fake
//! agents.
#![expect(clippy::unwrap_used, reason = "a test should panic on any unexpected result")]

#[path = "manager/agent.rs"]
mod agent;
#[path = "manager/testbed.rs"]
mod testbed;

#[path = "manager/access.rs"]
mod access;
#[path = "manager/control.rs"]
mod control;
#[path = "manager/events.rs"]
mod events;
#[path = "manager/limits.rs"]
mod limits;
#[path = "manager/load.rs"]
mod load;
#[path = "manager/logs.rs"]
mod logs;
#[path = "manager/members.rs"]
mod members;
#[path = "manager/networks.rs"]
mod networks;
#[path = "manager/probes.rs"]
mod probes;
#[path = "manager/relay.rs"]
mod relay;
#[path = "manager/security.rs"]
mod security;
#[path = "manager/services.rs"]
mod services;
#[path = "manager/stacks.rs"]
mod stacks;
#[path = "manager/standing.rs"]
mod standing;
#[path = "manager/tags.rs"]
mod tags;
#[path = "manager/usage.rs"]
mod usage;
#[path = "manager/views.rs"]
mod views;
#[path = "manager/volumes.rs"]
mod volumes;
#[path = "manager/workflows.rs"]
mod workflows;
