//! The TLS settings for one registry: the host's root certificates, plus the registry's directory
//! in Docker's `certs.d` layout.
//!
//! In that directory, `*.crt` files are CA certificates, and `NAME.cert` with `NAME.key` is a
//! client certificate.

use std::io;
use std::path::{Path, PathBuf};

use cluster_trust::Servers;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, Error};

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
    let trusted = match trust {
        Trust::Verified => Servers::Trusted([cluster_trust::host_roots(), files.authorities()?].concat()),
        Trust::Unverified => Servers::Any,
        Trust::PlainHttp => Servers::Trusted(Vec::new()),
    };
    let builder = cluster_trust::client_builder(trusted).map_err(failed)?;
    match files.identity()? {
        Some((chain, key)) => builder.with_client_auth_cert(chain, key).map_err(failed),
        None => Ok(builder.with_no_client_auth()),
    }
}
