//! The cluster CA: the root certificate, node certificates, and the admission of nodes.
//!
//! The root is in the replicated state. `init` creates it, and `rotation` replaces it. The CA alone
//! determines the content of a certificate; only the public key is taken from a signing request.
//! Before a node joins, `probe` checks that its network can carry the overlay.

mod certificate;
mod probe;
mod root;
pub(crate) mod rotation;
mod service;
mod token;

pub use certificate::{NodeCertificate, generate_key_and_csr};
pub(crate) use probe::ProbeHandler;
pub use root::{digest, generate_root};
pub(crate) use service::CaService;
pub use service::issue_own_certificate;
pub(crate) use token::check_limits as check_join_limits;
pub use token::{JoinTokenError, join_secret, join_token};

/// An error from issuing a certificate.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    /// The signing request cannot be parsed, or is not signed with its own key.
    #[error("invalid certificate signing request: {0}")]
    Request(String),
    /// The key type is not supported.
    #[error("the certificate signing request must use an ECDSA P-256 key")]
    KeyKind,
    /// The root in the replicated state cannot be used.
    #[error("the cluster's root certificate or key cannot be used: {0}")]
    Root(String),
}
