//! The client's side of installing `cluster` on hosts over SSH. The messages are defined in
//! [`cluster_client::setup`].

mod machines;
mod session;

pub(crate) use machines::{Machine, Machines, SshFlags};
