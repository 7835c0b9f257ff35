//! Node identities, and the certificate, key and root that prove them.
//!
//! The cluster's CA sets the subject and ignores the subject of the signing request. The common
//! name is the node id, the organizational unit is the role, and the organization is the cluster
//! id. The serial number starts with the state version from which the certificate was issued, so
//! certificates can be ordered without a clock.

use std::sync::{Arc, PoisonError, RwLock};

use cluster_types::{ClusterId, KnownManagers, NodeId, Role, StateVersion, Timestamp, Version};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::callers::CallerKind;
use crate::tls::Trust;

/// The DNS name that only manager certificates contain. Clients require it when they connect to a
/// manager.
pub const MANAGER_NAME: &str = "manager.cluster";
/// The organizational unit of a manager certificate.
pub const MANAGER_UNIT: &str = "cluster-manager";
/// The organizational unit of a worker certificate.
pub const WORKER_UNIT: &str = "cluster-worker";

/// The identity stated in a node certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The node.
    pub node: NodeId,
    /// The node's cluster.
    pub cluster: ClusterId,
    /// The node's role.
    pub role: Role,
    /// The state version from which the certificate was issued.
    pub state_version: StateVersion,
    /// Not valid before, in seconds since the epoch.
    pub not_before: i64,
    /// Not valid after, in seconds since the epoch.
    pub not_after: i64,
    /// Whether the certificate had expired when it was presented, in which case it can only be
    /// renewed. Set when the connection is accepted.
    pub ended: bool,
}

/// The error for an unusable certificate or key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid node credentials: {0}")]
pub struct InvalidCredentials(pub String);

impl Identity {
    /// Parses a certificate in PEM form.
    ///
    /// # Errors
    /// The text has no certificate, or fails like [`Identity::from_certificate`].
    pub fn from_pem(certificate: &str) -> Result<Self, InvalidCredentials> {
        Self::from_certificate(&certificate_der(certificate)?)
    }

    /// Parses a certificate in DER form.
    ///
    /// # Errors
    /// Fails if the data is not an X.509 certificate, or its subject is not that of a cluster node.
    pub fn from_certificate(der: &[u8]) -> Result<Self, InvalidCredentials> {
        let invalid = |what: &str| InvalidCredentials(what.to_owned());
        let (_, certificate) = X509Certificate::from_der(der).map_err(|_| invalid("the certificate is not valid X.509"))?;
        let subject = certificate.subject();
        let node = single_attribute(subject.iter_common_name()).and_then(|name| name.parse().ok());
        let cluster = single_attribute(subject.iter_organization()).and_then(|name| name.parse().ok());
        let role = match single_attribute(subject.iter_organizational_unit()) {
            Some(MANAGER_UNIT) => Role::Manager,
            Some(WORKER_UNIT) => Role::Worker,
            _ => return Err(invalid("the certificate has no valid role")),
        };
        let validity = certificate.validity();
        Ok(Self {
            node: node.ok_or_else(|| invalid("the certificate has no valid node id"))?,
            cluster: cluster.ok_or_else(|| invalid("the certificate has no valid cluster id"))?,
            role,
            state_version: parse_state_version(certificate.raw_serial()),
            not_before: validity.not_before.timestamp(),
            not_after: validity.not_after.timestamp(),
            ended: false,
        })
    }

    /// Returns the expiry time.
    #[must_use]
    pub fn expires_at(&self) -> Timestamp {
        Timestamp(u64::try_from(self.not_after).unwrap_or_default().saturating_mul(1000))
    }

    /// Returns whether the certificate has expired and the node has used a newer one. `newest` is
    /// the expiry time of the newest certificate that the node has used. A superseded certificate
    /// grants no access, because whoever presents it may have copied it from the node.
    #[must_use]
    pub fn is_superseded(&self, newest: Timestamp) -> bool {
        self.ended && self.expires_at() < newest
    }

    /// Returns the holder's caller kind, given its current role in the state.
    pub(crate) fn caller_kind(&self, role: Role) -> CallerKind {
        if self.ended { CallerKind::Expired } else { role.min(self.role).into() }
    }
}

/// The length of a serial number, which is the maximum that X.509 allows.
const SERIAL_BYTES: usize = 20;

/// Builds the serial number of a certificate from a state version. The random number `chance`
/// distinguishes certificates that have the same state version.
#[must_use]
pub fn serial(state_version: StateVersion, chance: u32) -> [u8; SERIAL_BYTES] {
    let mut serial = [0; SERIAL_BYTES];
    serial[..8].copy_from_slice(&state_version.incarnation.to_be_bytes());
    serial[8..16].copy_from_slice(&state_version.index.0.to_be_bytes());
    serial[16..].copy_from_slice(&chance.to_be_bytes());
    serial
}

/// Extracts the state version from a serial number, whose leading zeros X.509 omits.
fn parse_state_version(serial: &[u8]) -> StateVersion {
    let number = |bytes: &[u8]| bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
    let (made_from, _) = serial.split_at(serial.len().saturating_sub(4));
    let (incarnation, index) = made_from.split_at(made_from.len().saturating_sub(8));
    StateVersion { incarnation: number(incarnation), index: Version(number(index)) }
}

/// Returns the value of an attribute that occurs exactly once. Returns `None` if there are several
/// values, so that a certificate cannot carry a second name that goes unchecked.
fn single_attribute<'a>(mut attributes: impl Iterator<Item = &'a x509_parser::x509::AttributeTypeAndValue<'a>>) -> Option<&'a str> {
    let first = attributes.next()?;
    if attributes.next().is_some() { None } else { first.as_str().ok() }
}

/// Returns the SHA-256 hash of a DER certificate. Join tokens identify their cluster by this hash.
#[must_use]
pub fn digest(der: &[u8]) -> [u8; 32] {
    Sha256::digest(der).into()
}

/// Returns the DER form of the first certificate in a PEM text.
///
/// # Errors
/// Fails if the text contains no certificate.
pub fn certificate_der(pem: &str) -> Result<CertificateDer<'static>, InvalidCredentials> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|error| InvalidCredentials(format!("no certificate in the PEM text: {error}")))
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, InvalidCredentials> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|error| InvalidCredentials(format!("invalid PEM text: {error}")))
}

/// A node's certificate, key and root certificate. Clones share them, and [`Credentials::replace`]
/// updates all clones, so new connections use a renewed certificate without a restart.
#[derive(Clone)]
pub struct Credentials {
    current: Arc<RwLock<Arc<KeyMaterial>>>,
    managers: Arc<RwLock<KnownManagers>>,
}

/// The parts of the credentials that are replaced atomically.
pub(crate) struct KeyMaterial {
    pub(crate) identity: Identity,
    pub(crate) certified: Arc<rustls::sign::CertifiedKey>,
    pub(crate) root: CertificateDer<'static>,
    /// Verifies peers against `root` and, during a rotation of the CA, a second root.
    pub(crate) trust: Trust,
}

impl Credentials {
    /// Parses credentials from PEM. `certificate` may be followed by the root, and the key is PKCS
    /// #8.
    ///
    /// # Errors
    /// Fails if an input is malformed or the key does not match the certificate.
    pub fn from_pem(certificate: &str, key: &str, root: &str) -> Result<Self, InvalidCredentials> {
        let material = Arc::new(KeyMaterial::from_pem(certificate, key, root)?);
        Ok(Self { current: Arc::new(RwLock::new(material)), managers: Arc::default() })
    }

    /// Replaces the credentials in all clones.
    ///
    /// # Errors
    /// Fails like [`Credentials::from_pem`], and keeps the old credentials.
    pub fn replace(&self, certificate: &str, key: &str, root: &str) -> Result<(), InvalidCredentials> {
        let material = Arc::new(KeyMaterial::from_pem(certificate, key, root)?);
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = material;
        Ok(())
    }

    /// Updates the list of trusted managers in all clones. A list that is older than the current
    /// one is ignored. An empty list is also ignored, because it only means that the manager did
    /// not send a list.
    pub fn set_managers(&self, managers: &KnownManagers) {
        let mut known = self.managers.write().unwrap_or_else(PoisonError::into_inner);
        if managers.state_version >= known.state_version && !managers.nodes.is_empty() {
            known.clone_from(managers);
        }
    }

    /// Returns whether the holder of a manager certificate is still a manager, according to the
    /// latest list.
    pub(crate) fn is_current_manager(&self, manager: &Identity) -> bool {
        self.managers.read().unwrap_or_else(PoisonError::into_inner).is_manager(manager.node, manager.state_version)
    }

    /// Returns the identity in the certificate.
    #[must_use]
    pub fn identity(&self) -> Identity {
        self.material().identity.clone()
    }

    /// Returns the SHA-256 hash of the root certificate.
    #[must_use]
    pub fn root_digest(&self) -> [u8; 32] {
        digest(&self.material().root)
    }

    pub(crate) fn material(&self) -> Arc<KeyMaterial> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Shows only the node id, and never the key.
impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Credentials({})", self.identity().node)
    }
}

impl KeyMaterial {
    fn from_pem(certificate: &str, key: &str, root: &str) -> Result<Self, InvalidCredentials> {
        let leaf = certificate_der(certificate)?;
        let trust = Trust::new(certificates(root)?)?;
        let root = certificate_der(root)?;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| InvalidCredentials("the key is not valid PEM".to_owned()))?;
        let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key)
            .map_err(|_| InvalidCredentials("the key type is not supported".to_owned()))?;
        let identity = Identity::from_certificate(&leaf)?;
        // Send the root with the leaf, so that a joining node can check it against its token.
        let lineage = certificates(certificate)?.into_iter().skip(1).filter(|other| *other != root);
        let certified = rustls::sign::CertifiedKey::new([leaf, root.clone()].into_iter().chain(lineage).collect(), key);
        certified.keys_match().map_err(|_| InvalidCredentials("the key does not match the certificate".to_owned()))?;
        Ok(Self { identity, certified: Arc::new(certified), root, trust })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_serial_number_yields_its_state_version_with_or_without_leading_zeros() {
        for (incarnation, index) in [(1, 0), (1, 7_000), (300, u64::MAX), (0, 3)] {
            let made_from = StateVersion { incarnation, index: Version(index) };
            let serial = serial(made_from, 5);
            let zeros = serial.iter().take_while(|byte| **byte == 0).count();
            assert_eq!(parse_state_version(&serial), made_from);
            assert_eq!(parse_state_version(&serial[zeros..]), made_from);
        }
    }
}
