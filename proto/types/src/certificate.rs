//! TLS certificates for routes, and the ACME servers that issue them. Both are named objects.
//!
//! The progress of an order is part of the replicated state, so a new leader can continue it.
//! `decide::certificates` decides when to place an order. For node certificates, see
//! [`crate::CaRoot`].

use serde::{Deserialize, Serialize};

use crate::route::{covers, words};
use crate::{Payload, Timestamp};

/// The path prefix under which every host responds to HTTP-01 challenges.
pub const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// A reserved challenge token. A host responds to a request for this token with its node id. The
/// leader requests it to check that a domain name points to the cluster before it starts a real
/// challenge.
pub const SELF_CHECK_TOKEN: &str = "cluster-node";

/// The certificate state of one domain name.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Certificate {
    /// The certificate that is currently served.
    pub issued: Option<IssuedCertificate>,
    /// The order in progress.
    pub order: Option<AcmeOrder>,
    /// The backoff after failed attempts.
    pub backoff: Option<OrderBackoff>,
    /// The challenge type to try next. This is the type that last succeeded, or the alternative
    /// type after a failure.
    pub proof: ChallengeType,
}

/// An issued certificate and its private key.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuedCertificate {
    /// The certificate chain and private key, as PEM. They are sent to hosts that serve routes, and
    /// never to users.
    pub bundle: Payload,
    /// The domain names that the certificate is valid for.
    pub names: Vec<String>,
    /// The name of the issuing CA, for display.
    pub signer: String,
    /// The time at which the cluster obtained the certificate.
    pub since: Timestamp,
    /// The expiry time.
    pub until: Timestamp,
    /// The renewal schedule, or `None` for an imported certificate.
    pub renewal: Option<Renewal>,
}

/// The renewal schedule of a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Renewal {
    /// The directory URL of the ACME server that issued the certificate.
    pub directory: String,
    /// The time at which to order a new certificate.
    pub at: Timestamp,
    /// The time at which to request renewal information again (RFC 9773), or `None` if the ACME
    /// server provides none.
    pub ask_at: Option<Timestamp>,
}

/// An order that an ACME server has accepted.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcmeOrder {
    /// The directory URL of the ACME server.
    pub directory: String,
    /// The URL of the order.
    pub url: String,
    /// The time at which the order was placed.
    pub placed: Timestamp,
    /// The private key for the requested certificate, as PEM.
    pub key: Payload,
    /// The key authorization that all hosts serve for the challenge: the token, a dot and the
    /// account key's thumbprint.
    pub answer: Option<String>,
}

/// The backoff state after failed attempts to obtain a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrderBackoff {
    /// The error message of the last attempt.
    pub why: String,
    /// The time of the first failed attempt.
    pub since: Timestamp,
    /// The number of attempts that an ACME server rejected. These count against its rate limits.
    pub refusals: u32,
    /// The directory URL of the ACME server that was tried last.
    pub directory: String,
    /// The time of the next attempt.
    pub retry_at: Timestamp,
}

/// The ACME challenge type that proves control of a domain name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum ChallengeType {
    /// HTTP-01: an HTTP response on port 80.
    #[default]
    Http,
    /// TLS-ALPN-01: a TLS handshake on port 443.
    TlsAlpn,
    /// DNS-01: a DNS record.
    Dns,
}

words!(ChallengeType, "proof": Http = "http-01", TlsAlpn = "tls-alpn-01", Dns = "dns-01");

/// An ACME server from which certificates are ordered.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Issuer {
    /// The directory URL.
    pub directory: String,
    /// Whether this server is used only after the primary one has been failing for a long time.
    pub is_fallback: bool,
    /// The contact email address of the account.
    pub email: Option<String>,
    /// The CA certificates (PEM) that verify the ACME server. If absent, the host's trust store is
    /// used.
    pub roots: Option<String>,
    /// The key id and key for external account binding.
    pub binding: Option<(String, Payload)>,
    /// The name of the ACME certificate profile.
    pub profile: Option<String>,
    /// If set, the only challenge type to try.
    pub proof: Option<ChallengeType>,
    /// A program on the managers' hosts that creates DNS records for DNS-01 challenges.
    pub dns_program: Option<String>,
    /// Whether to order certificates even if the leader cannot confirm that the name points to the
    /// cluster.
    pub skips_check: bool,
    /// The cluster's ACME account, including its key.
    pub account: Option<Payload>,
}

impl Issuer {
    /// The directory URL that is used if no issuer is configured.
    pub const DEFAULT_DIRECTORY: &str = "https://acme-v02.api.letsencrypt.org/directory";

    /// Returns the name of the issuer's object. A cluster has at most two issuers.
    #[must_use]
    pub fn name(&self) -> &'static str {
        if self.is_fallback { "fallback" } else { "first" }
    }
}

impl Certificate {
    /// Returns whether the issued certificate is valid for `host`.
    #[must_use]
    pub fn covers(&self, host: &str) -> bool {
        self.issued.iter().flat_map(|issued| &issued.names).any(|name| covers(name, host))
    }

    /// Returns the key authorization that hosts must currently serve, if any.
    #[must_use]
    pub fn key_authorization(&self) -> Option<&String> {
        self.order.as_ref()?.answer.as_ref()
    }
}
