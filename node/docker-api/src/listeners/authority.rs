//! The CA of one host's Docker API port. It is independent of the cluster CA, so a node certificate
//! cannot be used to connect to the port or to impersonate the server.

use std::collections::BTreeSet;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// The CA's certificate and key, as PEM.
#[derive(Serialize, Deserialize)]
pub(super) struct Authority {
    certificate: String,
    key: String,
}

/// The TLS credentials of a client, as PEM.
pub struct ClientCredentials {
    /// The CA certificate with which the client verifies this host.
    pub authority: String,
    /// The client's certificate.
    pub certificate: String,
    /// The client's private key. The host does not store it.
    pub key: String,
}

impl Authority {
    pub(super) fn new() -> anyhow::Result<Self> {
        let (key, mut params) =
            (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, certificate_params("cluster docker authority", Vec::new())?);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Self { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
    }

    /// Issues credentials for a new client, and returns them with the digest of its certificate.
    pub(super) fn issue_client(&self, name: &str) -> anyhow::Result<(ClientCredentials, String)> {
        let (certificate, key) = self.sign(certificate_params(name, Vec::new())?, ExtendedKeyUsagePurpose::ClientAuth)?;
        let credentials =
            ClientCredentials { authority: self.certificate.clone(), certificate: certificate.pem(), key: key.serialize_pem() };
        Ok((credentials, digest(certificate.der())))
    }

    /// Returns the TLS server configuration, with a certificate for `hosts`. It allows only TLS 1.3
    /// and disables session resumption, so that every connection presents a client certificate.
    pub(super) fn server_config(&self, hosts: &BTreeSet<String>) -> anyhow::Result<ServerConfig> {
        let (certificate, key) =
            self.sign(certificate_params("cluster docker port", hosts.iter().cloned().collect())?, ExtendedKeyUsagePurpose::ServerAuth)?;
        let (provider, mut roots) = (Arc::new(rustls::crypto::aws_lc_rs::default_provider()), RootCertStore::empty());
        roots.add(CertificateDer::from_pem_slice(self.certificate.as_bytes())?)?;
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build()?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![certificate.der().clone()], PrivatePkcs8KeyDer::from(key.serialize_der()).into())?;
        (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
        Ok(config)
    }

    fn sign(&self, mut params: CertificateParams, purpose: ExtendedKeyUsagePurpose) -> anyhow::Result<(rcgen::Certificate, KeyPair)> {
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![purpose];
        params.use_authority_key_identifier_extension = true;
        let (issuer, key) = (
            Issuer::from_ca_cert_pem(&self.certificate, KeyPair::from_pem(&self.key)?)?,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        );
        Ok((params.signed_by(&key, &issuer)?, key))
    }
}

/// Returns the parameters of a certificate that in practice never expires. A client's access
/// expires through its entry in the client list instead.
fn certificate_params(name: &str, hosts: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

pub(super) fn digest(certificate: &CertificateDer<'_>) -> String {
    format!("{:x}", Sha256::digest(certificate))
}
