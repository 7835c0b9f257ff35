//! Verifies the certificates of servers outside the cluster: registries, S3 servers and ACME servers.
//! It also explains why such a server cannot be used.

pub mod reason;

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The servers that a client accepts.
#[derive(Debug)]
pub enum Servers {
    /// Servers whose certificate is one of these, or chains to one.
    Trusted(Vec<CertificateDer<'static>>),
    /// All servers.
    Any,
}

/// Reads the host's root certificates. This function blocks. A host without any can still use plain HTTP.
#[must_use]
pub fn host_roots() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// Starts the configuration of a client that accepts `servers`.
///
/// # Errors
/// The cryptography provider supports no safe version of TLS.
pub fn client_builder(servers: Servers) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Error> {
    let (provider, mut roots) = (Arc::new(aws_lc_rs::default_provider()), RootCertStore::empty());
    if let Servers::Trusted(trusted) = &servers {
        roots.add_parsable_certificates(trusted.iter().cloned());
    }
    let verifier = Arc::new(Verifier { servers, roots, algorithms: provider.signature_verification_algorithms });
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(verifier))
}

/// Returns the configuration of a client that trusts only the certificates in the text of a CA file,
/// or the host's root certificates if there is no such file.
///
/// # Errors
/// The text contains no certificate.
pub async fn client_config(ca_file: Option<&str>) -> Result<ClientConfig, String> {
    let parse = |pem: &str| CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>().ok();
    let trusted = match ca_file {
        Some(pem) => parse(pem).filter(|found| !found.is_empty()).ok_or("the CA file contains no certificate in PEM format")?,
        None => tokio::task::spawn_blocking(host_roots).await.map_err(|error| error.to_string())?,
    };
    client_builder(Servers::Trusted(trusted))
        .map(ConfigBuilder::<_, WantsClientCert>::with_no_client_auth)
        .map_err(|error| error.to_string())
}

/// Returns whether the text of a connection error says that the server's certificate is not trusted.
#[must_use]
pub fn is_untrusted(reason: &str) -> bool {
    ["UnknownIssuer", "CaUsedAsEndEntity", "BadSignature"].iter().any(|words| reason.contains(words))
}

/// Returns whether the text of a connection error says that the server has answered a TLS handshake in plain text.
#[must_use]
pub fn lacks_tls(reason: &str) -> bool {
    reason.contains("InvalidContentType")
}

/// Returns the innermost cause of an error, such as the reason for which a certificate was rejected.
#[must_use]
pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| (*error).source()).last().map(ToString::to_string).unwrap_or_default()
}

/// A verifier that behaves like the default one in rustls, except that it also accepts a server
/// certificate that is itself in the trust store, as Go does. This is needed for self-signed
/// certificates from `openssl req -x509`: they are marked as CAs, and rustls rejects CA
/// certificates as server certificates.
#[derive(Debug)]
struct Verifier {
    servers: Servers,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Servers::Trusted(trusted) = &self.servers else { return Ok(ServerCertVerified::assertion()) };
        if self.roots.is_empty() {
            return Err(Error::General("this host has no root certificates: install the package ca-certificates".to_owned()));
        }
        let parsed = ParsedCertificate::try_from(server)?;
        if trusted.iter().any(|trusted| trusted.as_ref() == server.as_ref()) {
            check_validity(server, now)?;
        } else {
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, self.algorithms.all)?;
        }
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, server, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, server, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn check_validity(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let (validity, now) = (parsed.validity(), i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > validity.not_after.timestamp() { Err(CertificateError::Expired) } else { Ok(()) }
}
