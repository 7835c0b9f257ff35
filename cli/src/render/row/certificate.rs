//! Rows of `certificate ls` and `certificate issuer ls`.

use cluster_api::pb;
use cluster_client::{CertificateView, rfc3339};
use cluster_types::{Certificate, Timestamp};
use serde_json::{Value, json};

use super::Row;
use crate::render::age;

/// Returns the certificate's state as one word.
pub(super) fn state(certificate: &Certificate) -> &'static str {
    match (&certificate.issued, &certificate.backoff) {
        (Some(issued), _) if issued.until <= age::now() => "ended",
        (Some(_), _) => "valid",
        (None, Some(_)) => "failing",
        (None, None) => "ordered",
    }
}

pub(super) fn relative_time(at: Timestamp) -> String {
    let now = age::now();
    if at <= now { age::ago(at, now) } else { format!("in {}", age::humanize(at.since(now))) }
}

impl Row for CertificateView {
    const HEADINGS: &'static [&'static str] = &["NAME", "STATE", "SIGNED BY", "EXPIRES", "RENEWAL", "ALT NAMES"];
    const OPTIONAL: &'static [&'static str] = &["ALT NAMES"];

    fn id(&self) -> String {
        self.name().to_owned()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let issued = self.certificate.issued.as_ref().map(|issued| {
            let renewed = issued.renewal.as_ref().map_or_else(|| "by import".to_owned(), |renewal| relative_time(renewal.at));
            [issued.signer.clone(), relative_time(issued.until), renewed, issued.names.get(1..).unwrap_or_default().join(", ")]
        });
        [self.id(), state(&self.certificate).to_owned()].into_iter().chain(issued.unwrap_or_default()).collect()
    }

    fn json(&self) -> Value {
        let Certificate { issued, backoff, order, .. } = &self.certificate;
        let (issued, backoff) = (issued.as_ref(), backoff.as_ref());
        json!({
            "Name": self.name(),
            "State": state(&self.certificate),
            "Names": issued.map(|issued| &issued.names),
            "SignedBy": issued.map(|issued| &issued.signer),
            "IssuedAt": issued.map(|issued| rfc3339(issued.since)),
            "ExpiresAt": issued.map(|issued| rfc3339(issued.until)),
            "RenewAt": issued.and_then(|issued| Some(rfc3339(issued.renewal.as_ref()?.at))),
            "Ordered": order.is_some(),
            "Error": backoff.map(|backoff| &backoff.why),
            "RetryAt": backoff.map(|backoff| rfc3339(backoff.retry_at)),
        })
    }

    fn detail_lines(&self, _: bool) -> Vec<String> {
        self.certificate
            .backoff
            .iter()
            .map(|backoff| format!("  {} (next attempt {})", backoff.why, relative_time(backoff.retry_at)))
            .collect()
    }
}

impl Row for pb::Issuer {
    const HEADINGS: &'static [&'static str] = &["NAME", "DIRECTORY", "EMAIL", "PROFILE", "CHALLENGE", "DNS HOOK"];
    const OPTIONAL: &'static [&'static str] = &["EMAIL", "PROFILE", "CHALLENGE", "DNS HOOK"];

    fn id(&self) -> String {
        if self.is_fallback { "fallback" } else { "first" }.to_owned()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let name = if self.is_fallback { "fallback" } else { "primary" };
        [name, &self.directory, self.email(), self.profile(), self.proof(), self.dns_program()].map(str::to_owned).into()
    }

    fn json(&self) -> Value {
        json!({
            "Name": self.id(), "Directory": self.directory, "Email": self.email, "Profile": self.profile, "Challenge": self.proof,
            "Proof": self.proof,
            "DNSProgram": self.dns_program, "Check": !self.skips_check,
        })
    }
}
