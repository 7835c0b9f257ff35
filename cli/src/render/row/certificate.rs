//! Rows of `certificate ls` and `certificate issuer ls`.

use cluster_api::pb;
use cluster_client::{CertificateView, rfc3339};
use cluster_types::{Certificate, Timestamp};
use serde_json::{Value, json};

use super::Row;
use crate::render::age;

/// Returns the certificate's state as one word.
pub(super) fn state(certificate: &Certificate) -> &'static str {
    match (&certificate.issued, &certificate.setback) {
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
        let Certificate { issued, setback, order, .. } = &self.certificate;
        let (issued, setback) = (issued.as_ref(), setback.as_ref());
        json!({
            "Name": self.name(),
            "State": state(&self.certificate),
            "Names": issued.map(|issued| &issued.names),
            "SignedBy": issued.map(|issued| &issued.signer),
            "IssuedAt": issued.map(|issued| rfc3339(issued.since)),
            "ExpiresAt": issued.map(|issued| rfc3339(issued.until)),
            "RenewAt": issued.and_then(|issued| Some(rfc3339(issued.renewal.as_ref()?.at))),
            "Ordered": order.is_some(),
            "Error": setback.map(|setback| &setback.why),
            "RetryAt": setback.map(|setback| rfc3339(setback.retry_at)),
        })
    }

    fn detail_lines(&self, _: bool) -> Vec<String> {
        self.certificate
            .setback
            .iter()
            .map(|setback| format!("  {} (next attempt {})", setback.why, relative_time(setback.retry_at)))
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
