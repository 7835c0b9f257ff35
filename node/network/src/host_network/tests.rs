//! Tests of real host networks in their own namespaces. They require root and `nft`.

mod disconnected;
mod hostile;
mod one_host;
mod short_connections;
mod three_hosts;
