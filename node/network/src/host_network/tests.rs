//! Tests of real host networks in their own namespaces. They require root and `nft`.

mod hostile;
mod one_host;
mod short_connections;
mod solitude;
mod three_hosts;
