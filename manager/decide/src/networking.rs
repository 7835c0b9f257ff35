//! Addresses, the network views of the nodes, routes and their certificates.

pub(crate) mod allocate;
pub mod canary_share;
pub mod certificates;
pub mod drain;
mod endpoint_groups;
pub mod leases;
pub mod network;
pub mod network_view;
pub mod overlay;
pub mod routes;
pub mod view_acks;
pub mod whole_services;
