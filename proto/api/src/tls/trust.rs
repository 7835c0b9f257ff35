//! The root certificates that a node or a client trusts, which change when the CA is rotated.

use std::sync::Arc;

use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::provider;
use crate::identity::{InvalidCredentials, digest};

/// The number of a server's certificates that are searched for the successors of a pinned root.
const MAX_CHAIN_LENGTH: usize = 16;

/// The verifiers for a set of root certificates.
pub(crate) struct Trust {
    pub(super) servers: Arc<WebPkiServerVerifier>,
    pub(super) clients: Arc<dyn ClientCertVerifier>,
}

impl Trust {
    pub(crate) fn new(roots: Vec<CertificateDer<'_>>) -> Result<Self, InvalidCredentials> {
        let invalid = |error: &dyn std::fmt::Display| InvalidCredentials(format!("invalid root certificate: {error}"));
        let mut store = RootCertStore::empty();
        roots.into_iter().try_for_each(|root| store.add(root)).map_err(|error| invalid(&error))?;
        let store = Arc::new(store);
        Ok(Self {
            servers: WebPkiServerVerifier::builder_with_provider(Arc::clone(&store), provider())
                .build()
                .map_err(|error| invalid(&error))?,
            clients: WebPkiClientVerifier::builder_with_provider(store, provider()).build().map_err(|error| invalid(&error))?,
        })
    }
}

/// Returns the certificate of `chain` with the pinned digest, and the later roots that descend from
/// it. The result is empty if no certificate has the digest.
///
/// Each root signs its successor. Ordinary path validation cannot follow these signatures, because
/// a root of the cluster forbids intermediate authorities.
pub(super) fn pinned_roots<'a>(chain: &[CertificateDer<'a>], pinned: [u8; 32]) -> Vec<CertificateDer<'a>> {
    let mut roots = Vec::new();
    for certificate in chain.iter().take(MAX_CHAIN_LENGTH) {
        if digest(certificate) == pinned || roots.last().is_some_and(|root| is_successor(certificate, root)) {
            roots.push(certificate.clone());
        }
    }
    roots
}

fn is_successor(certificate: &CertificateDer<'_>, root: &CertificateDer<'_>) -> bool {
    let (Ok((_, certificate)), Ok((_, root))) = (X509Certificate::from_der(certificate), X509Certificate::from_der(root)) else {
        return false;
    };
    let key = aws_lc_rs::signature::UnparsedPublicKey::new(
        &aws_lc_rs::signature::ECDSA_P256_SHA256_ASN1,
        &root.public_key().subject_public_key.data,
    );
    certificate.is_ca() && key.verify(certificate.tbs_certificate.as_ref(), &certificate.signature_value.data).is_ok()
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

    use super::*;

    #[test]
    fn only_authorities_that_the_pinned_root_has_signed_succeed_it() {
        let [first, second, stranger] = [(); 3].map(|()| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        let sign = |subject: &KeyPair, signer: &KeyPair, is_ca| {
            let mut params = CertificateParams::default();
            params.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Constrained(0)) } else { IsCa::ExplicitNoCa };
            params.signed_by(subject, &Issuer::from_params(&params, signer)).unwrap().der().clone()
        };
        let (root, successor) = (sign(&first, &first, true), sign(&second, &first, true));
        let chain = [root.clone(), sign(&stranger, &stranger, true), sign(&stranger, &first, false), successor.clone()];
        assert_eq!(pinned_roots(&chain, digest(&root)), [root, successor]);
        assert!(pinned_roots(&chain, [0; 32]).is_empty());
    }
}
