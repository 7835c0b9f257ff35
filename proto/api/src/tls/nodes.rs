//! TLS between any two nodes, for blob transfers between their registries.
//!
//! A node is addressed by its id, which is in its certificate, so a compromised host cannot
//! impersonate another node.

use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};

use super::manager_verifier::ManagerVerifier;
use super::{CurrentCredentials, provider, server};
use crate::identity::{Credentials, InvalidCredentials};

/// The protocol name with which the owner of a standby volume connects to a node's registry. It is HTTP/1.1.
pub const STANDBY_PROTOCOL: &[u8] = b"cluster-standby";

/// Returns the TLS configuration for a node's registry. Other nodes authenticate with a
/// certificate, which is optional for other clients.
///
/// # Errors
/// Fails if the root certificate is invalid.
pub fn registry_config(credentials: &Credentials) -> Result<Arc<ServerConfig>, InvalidCredentials> {
    server(credentials, &[b"http/1.1", STANDBY_PROTOCOL])
}

/// Returns the TLS configuration for connecting to another node.
///
/// # Errors
/// Fails if the root certificate is invalid.
pub fn node_client_config(credentials: &Credentials) -> Result<ClientConfig, InvalidCredentials> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| InvalidCredentials(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ManagerVerifier { credentials: credentials.clone() }))
        .with_client_cert_resolver(Arc::new(CurrentCredentials(credentials.clone())));
    Ok(config)
}
