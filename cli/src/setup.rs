//! The client's side of installing `cluster` on hosts over SSH. The messages are defined in
//! [`cluster_client::setup`].

mod link;
mod machines;

pub(crate) use machines::{Access, Machine, Machines};
