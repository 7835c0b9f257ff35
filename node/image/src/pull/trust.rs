//! The TLS settings for one registry: the host's root certificates, plus the registry's directory
//! in Docker's `certs.d` layout.
//!
//! In that directory, `*.crt` files are CA certificates, and `NAME.cert` with `NAME.key` is a
//! client certificate.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use crate::error::ImageError;

/// Which server certificates are accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Trust {
    /// Certificates that chain to a trusted certificate.
    Verified,
    /// All certificates, because the registry is listed as insecure.
    Unverified,
    /// No certificates, because the client is only used for plain HTTP.
    PlainHttp,
}

/// The certificate and key files of a registry, with their content.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct CertificateFiles(Vec<(PathBuf, Vec<u8>)>);

impl CertificateFiles {
    /// Reads the registry's subdirectory in each of `dirs`. This function blocks.
    pub(super) fn read(dirs: &[PathBuf], registry: &str) -> Result<Self, ImageError> {
        let mut files = Vec::new();
        for dir in dirs.iter().map(|dir| dir.join(registry)) {
            let entries = match std::fs::read_dir(&dir) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                entries => entries.map_err(|error| unusable(&dir, error))?,
            };
            let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
            paths.retain(|path| ["crt", "cert", "key"].iter().any(|extension| has_extension(path, extension)));
            paths.sort();
            for path in paths {
                let content = std::fs::read(&path).map_err(|error| unusable(&path, error))?;
                files.push((path, content));
            }
        }
        Ok(Self(files))
    }

    fn authorities(&self) -> Result<Vec<CertificateDer<'static>>, ImageError> {
        let files = self.0.iter().filter(|(path, _)| has_extension(path, "crt"));
        Ok(files.map(|(path, pem)| certificates(path, pem)).collect::<Result<Vec<_>, _>>()?.concat())
    }

    /// Returns the first client certificate and its key.
    fn identity(&self) -> Result<Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>, ImageError> {
        let Some((path, pem)) = self.0.iter().find(|(path, _)| has_extension(path, "cert")) else { return Ok(None) };
        let key_path = path.with_extension("key");
        let key = self.0.iter().find(|(path, _)| *path == key_path);
        let (_, key) =
            key.ok_or_else(|| unusable(path, "a client certificate needs a .key file; if this is a CA certificate, rename it to *.crt"))?;
        Ok(Some((certificates(path, pem)?, PrivateKeyDer::from_pem_slice(key).map_err(|error| unusable(&key_path, error))?)))
    }
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, ImageError> {
    let found = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().map_err(|error| unusable(path, error))?;
    if found.is_empty() { Err(unusable(path, "it contains no PEM certificate")) } else { Ok(found) }
}

fn unusable(path: &Path, reason: impl ToString) -> ImageError {
    ImageError::io(format!("cannot use {}", path.display()), io::Error::other(reason.to_string()))
}

/// Builds the TLS configuration. This function blocks while it reads the host's root certificates.
/// A host without any can still use plain HTTP.
pub(super) fn client_config(trust: Trust, files: &CertificateFiles) -> Result<ClientConfig, ImageError> {
    let failed = |error: Error| ImageError::io("cannot set up TLS for the registry", io::Error::other(error));
    let provider = Arc::new(aws_lc_rs::default_provider());
    let trusted = match trust {
        Trust::Verified => [rustls_native_certs::load_native_certs().certs, files.authorities()?].concat(),
        Trust::Unverified | Trust::PlainHttp => Vec::new(),
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let verifier = Arc::new(Verifier { trust, trusted, roots, algorithms: provider.signature_verification_algorithms });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().map_err(failed)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    match files.identity()? {
        Some((chain, key)) => builder.with_client_auth_cert(chain, key).map_err(failed),
        None => Ok(builder.with_no_client_auth()),
    }
}

/// A verifier that behaves like the default one in rustls, except that it also accepts a server
/// certificate that is itself in the trust store, as Go does. This is needed for self-signed
/// certificates from `openssl req -x509`: they are marked as CAs, and rustls rejects CA
/// certificates as server certificates.
#[derive(Debug)]
struct Verifier {
    trust: Trust,
    trusted: Vec<CertificateDer<'static>>,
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
        if self.trust == Trust::Unverified {
            return Ok(ServerCertVerified::assertion());
        }
        if self.roots.is_empty() {
            return Err(Error::General("this host has no root certificates: install the package ca-certificates".to_owned()));
        }
        let parsed = ParsedCertificate::try_from(server)?;
        if self.trusted.iter().any(|trusted| trusted.as_ref() == server.as_ref()) {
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
