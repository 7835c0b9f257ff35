//! Issues node certificates. The cluster sets the subject, alternative names, key usages and
//! validity period. Only the public key comes from the signing request, so a node cannot request
//! another identity or role.

use std::net::IpAddr;
use std::time::Duration;

use cluster_api::identity::serial;
use cluster_types::{CaRoot, ClusterId, NodeId, Role, StateVersion, Timestamp};
use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
    PublicKeyData, SanType, SerialNumber, SubjectPublicKeyInfo,
};
use time::OffsetDateTime;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::pem::Pem;
use x509_parser::prelude::FromDer;

use super::CaError;
use super::root::issuer;

/// Certificates are backdated by one hour to tolerate clock skew.
pub(super) const BACKDATE: Duration = Duration::from_secs(3_600);
/// The maximum size of a signing request. One with a P-256 key is about 400 bytes.
const MAX_REQUEST_BYTES: usize = 16 << 10;

/// The content of a node certificate.
#[derive(Debug, Clone, Copy)]
pub struct NodeCertificate {
    /// The cluster id, used as the organization.
    pub cluster: ClusterId,
    /// The node id, used as the common name and as a DNS name.
    pub node: NodeId,
    /// The role, used as the organizational unit. A manager also gets the DNS name
    /// `manager.cluster`, which clients verify.
    pub role: Role,
    /// The state version that the certificate is based on. It is encoded in the serial number.
    pub state_version: StateVersion,
    /// The wall-clock time of issuance.
    pub now: Timestamp,
    /// The time from `now` until the certificate expires.
    pub lifetime: Duration,
    /// The node's IP address as seen by the issuing manager. It is included because Docker
    /// addresses a registry by IP address.
    pub address: Option<IpAddr>,
}

impl NodeCertificate {
    /// Signs a certificate for the public key in `request_pem` (PKCS #10), and returns it as PEM.
    ///
    /// # Errors
    /// Fails if the request cannot be parsed, has an invalid signature or does not use a P-256 key,
    /// or if the root is unusable.
    pub fn issue(&self, root: &CaRoot, request_pem: &str) -> Result<String, CaError> {
        let key = requested_key(request_pem)?;
        let certificate = self.params()?.signed_by(&key, &issuer(root)?).map_err(|error| CaError::Root(error.to_string()))?;
        Ok(certificate.pem())
    }

    fn params(&self) -> Result<CertificateParams, CaError> {
        let mut params = CertificateParams::default();
        params.serial_number = Some(SerialNumber::from_slice(&serial(self.state_version, rand::random())));
        params.distinguished_name = self.subject();
        params.subject_alt_names = self.names()?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        params.not_before = to_x509_time(self.now)? - BACKDATE;
        params.not_after = to_x509_time(self.now)? + self.lifetime;
        Ok(params)
    }

    fn subject(&self) -> DistinguishedName {
        let unit = match self.role {
            Role::Worker => "cluster-worker",
            Role::Manager => "cluster-manager",
        };
        let mut subject = DistinguishedName::new();
        subject.push(DnType::OrganizationName, self.cluster.to_string());
        subject.push(DnType::OrganizationalUnitName, unit);
        subject.push(DnType::CommonName, self.node.to_string());
        subject
    }

    fn names(&self) -> Result<Vec<SanType>, CaError> {
        let node = self.node.to_string();
        let names: &[&str] = match self.role {
            Role::Worker => &[&node],
            Role::Manager => &[&node, "manager.cluster"],
        };
        let address = self.address.map(|address| Ok(SanType::IpAddress(address.to_canonical())));
        let names = names.iter().map(|name| (*name).try_into().map(SanType::DnsName)).chain(address);
        names.collect::<Result<_, rcgen::Error>>().map_err(|error| CaError::Root(error.to_string()))
    }
}

/// Generates a P-256 key (PKCS #8) and a signing request for it, both as PEM. Used for the first
/// node and for joining nodes.
///
/// # Errors
/// Fails if the system's random number generator fails.
pub fn generate_key_and_csr() -> Result<(String, String), CaError> {
    let failed = |error: rcgen::Error| CaError::Request(error.to_string());
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    let request = params.serialize_request(&key).map_err(failed)?;
    Ok((key.serialize_pem(), request.pem().map_err(failed)?))
}

/// Returns the public key of a signing request, after verifying the signature that proves
/// possession of the private key.
pub(super) fn requested_key(request_pem: &str) -> Result<SubjectPublicKeyInfo, CaError> {
    if request_pem.len() > MAX_REQUEST_BYTES {
        return Err(CaError::Request(format!("it is larger than {MAX_REQUEST_BYTES} bytes")));
    }
    let (pem, _) = Pem::read(std::io::Cursor::new(request_pem)).map_err(|error| CaError::Request(error.to_string()))?;
    key_of(&pem.contents)
}

/// Like [`requested_key`], but for a DER-encoded request.
fn key_of(request: &[u8]) -> Result<SubjectPublicKeyInfo, CaError> {
    let invalid = |error: &dyn std::fmt::Display| CaError::Request(error.to_string());
    let (_, request) = X509CertificationRequest::from_der(request).map_err(|error| invalid(&error))?;
    request.verify_signature().map_err(|error| invalid(&error))?;
    let key = SubjectPublicKeyInfo::from_der(request.certification_request_info.subject_pki.raw).map_err(|error| invalid(&error))?;
    if key.algorithm() != &PKCS_ECDSA_P256_SHA256 {
        return Err(CaError::KeyKind);
    }
    Ok(key)
}

/// Converts a timestamp to an X.509 time.
pub(super) fn to_x509_time(at: Timestamp) -> Result<OffsetDateTime, CaError> {
    let seconds = i64::try_from(at.0 / 1000).unwrap_or(i64::MAX);
    OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| CaError::Root(format!("the system time {} ms is out of range", at.0)))
}

#[cfg(test)]
mod tests;
