//! Conversions for route certificates and ACME issuers. Private keys are never included.

use cluster_types::certificate::{AcmeOrder, IssuedCertificate, OrderBackoff, Renewal};
use cluster_types::{Certificate, Issuer, Payload, Timestamp};

use super::{FieldError, parsed};
use crate::pb;

impl From<&Certificate> for pb::Certificate {
    fn from(certificate: &Certificate) -> Self {
        let issued = |issued: &IssuedCertificate| pb::certificate::Issued {
            names: issued.names.clone(),
            signer: issued.signer.clone(),
            since_ms: issued.since.0,
            until_ms: issued.until.0,
            renew_ms: issued.renewal.as_ref().map(|renewal| renewal.at.0),
        };
        let backoff = |backoff: &OrderBackoff| pb::certificate::Backoff { why: backoff.why.clone(), retry_ms: backoff.retry_at.0 };
        Self {
            issued: certificate.issued.as_ref().map(issued),
            is_ordered: certificate.order.is_some(),
            backoff: certificate.backoff.as_ref().map(backoff),
        }
    }
}

impl From<pb::Certificate> for Certificate {
    fn from(certificate: pb::Certificate) -> Self {
        let issued = certificate.issued.map(|issued| IssuedCertificate {
            bundle: Payload::default(),
            names: issued.names,
            signer: issued.signer,
            since: Timestamp(issued.since_ms),
            until: Timestamp(issued.until_ms),
            renewal: issued.renew_ms.map(|at| Renewal { at: Timestamp(at), ..Renewal::default() }),
        });
        let backoff =
            certificate.backoff.map(|said| OrderBackoff { why: said.why, retry_at: Timestamp(said.retry_ms), ..OrderBackoff::default() });
        Self { issued, order: certificate.is_ordered.then(AcmeOrder::default), backoff, ..Self::default() }
    }
}

impl From<&Issuer> for pb::Issuer {
    fn from(issuer: &Issuer) -> Self {
        let Issuer { directory, is_fallback, email, roots, binding, profile, proof, dns_program, skips_check, account: _ } = issuer.clone();
        let (binding_id, proof) = (binding.map(|(id, _)| id), proof.map(|proof| proof.word().to_owned()));
        Self { directory, is_fallback, email, roots, binding_id, profile, proof, dns_program, skips_check }
    }
}

impl TryFrom<pb::Issuer> for Issuer {
    type Error = FieldError;

    fn try_from(issuer: pb::Issuer) -> Result<Self, FieldError> {
        let pb::Issuer { directory, is_fallback, email, roots, binding_id, profile, proof, dns_program, skips_check } = issuer;
        let (binding, proof) = (binding_id.map(|id| (id, Payload::default())), proof.map(|proof| parsed("proof", &proof)).transpose()?);
        Ok(Self { directory, is_fallback, email, roots, binding, profile, proof, dns_program, skips_check, account: None })
    }
}
