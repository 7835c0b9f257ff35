//! Verifies that a server is a current manager.
//!
//! The server must have a manager certificate from this cluster, and a newer list of managers must
//! not exclude it. A removed manager therefore cannot assign work to an agent.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, SignatureScheme};

use crate::identity::{Credentials, Identity, MANAGER_NAME};

/// Verifies a server against the node's current roots. A server that is addressed as a manager must
/// also be in the latest list of managers.
#[derive(Debug)]
pub(super) struct ManagerVerifier {
    pub(super) credentials: Credentials,
}

impl ServerCertVerifier for ManagerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        stapled: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verify = |at| self.credentials.material().trust.servers.verify_server_cert(leaf, chain, name, stapled, at);
        let verified = super::verify_from_issue(leaf, now, verify)?;
        let manager = Identity::from_certificate(leaf).map_err(|error| rustls::Error::General(error.to_string()))?;
        if name.to_str() != MANAGER_NAME || self.credentials.is_current_manager(&manager) {
            Ok(verified)
        } else {
            Err(CertificateError::Revoked.into())
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.credentials.material().trust.servers.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.credentials.material().trust.servers.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.credentials.material().trust.servers.supported_verify_schemes()
    }
}
