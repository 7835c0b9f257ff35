//! Generates the root certificate of a new cluster, and computes its digest.

use std::time::Duration;

use cluster_types::{CaRoot, ClusterId, Timestamp};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use sha2::{Digest, Sha256};
use x509_parser::pem::Pem;

use super::CaError;
use super::certificate::{BACKDATE, to_x509_time};

/// The validity period of the root certificate: 20 years, as in Swarm.
const ROOT_LIFETIME: Duration = Duration::from_secs(20 * 365 * 86_400);

/// Generates a root certificate with a new P-256 key.
///
/// # Errors
/// Fails if the system's random number generator fails.
pub fn generate_root(cluster: ClusterId, now: Timestamp) -> Result<CaRoot, CaError> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(root_error)?;
    let certificate = root_params(cluster, now)?.self_signed(&key).map_err(root_error)?;
    Ok(CaRoot { certificate: certificate.pem(), key: key.serialize_pem() })
}

/// Returns a certificate for the key of `next` that `former` has signed, as PEM.
pub(super) fn cross_sign(cluster: ClusterId, former: &CaRoot, next: &CaRoot, now: Timestamp) -> Result<String, CaError> {
    let key = KeyPair::from_pem(&next.key).map_err(root_error)?;
    Ok(root_params(cluster, now)?.signed_by(&key, &issuer(former)?).map_err(root_error)?.pem())
}

fn root_params(cluster: ClusterId, now: Timestamp) -> Result<CertificateParams, CaError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, cluster.to_string());
    params.distinguished_name.push(DnType::CommonName, "cluster-ca");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.not_before = to_x509_time(now)? - BACKDATE;
    params.not_after = to_x509_time(now)? + ROOT_LIFETIME;
    Ok(params)
}

/// Returns the SHA-256 digest of a PEM certificate's DER encoding. Join tokens pin this digest.
///
/// # Errors
/// Fails if the text is not a PEM certificate.
pub fn digest(certificate_pem: &str) -> Result<[u8; 32], CaError> {
    let (pem, _) = Pem::read(std::io::Cursor::new(certificate_pem)).map_err(root_error)?;
    Ok(Sha256::digest(&pem.contents).into())
}

/// Loads the root certificate and key for signing.
pub(super) fn issuer(root: &CaRoot) -> Result<Issuer<'static, KeyPair>, CaError> {
    let key = KeyPair::from_pem(&root.key).map_err(root_error)?;
    Issuer::from_ca_cert_pem(&root.certificate, key).map_err(root_error)
}

fn root_error(error: impl std::fmt::Display) -> CaError {
    CaError::Root(error.to_string())
}
