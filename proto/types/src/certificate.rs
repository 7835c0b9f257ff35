//! Certificates for the names of routes, and the authorities that they are ordered from by ACME. Both are named objects.
//!
//! All that an order has come to is here, so the next leader goes on with it. When one is due is decided by `decide::certificates`. The certificates
//! of nodes are another thing: see [`crate::CaRoot`].

use serde::{Deserialize, Serialize};

use crate::route::{covers, words};
use crate::{Payload, Timestamp};

/// Below this path every host answers an authority that asks for a proof.
pub const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// For this token a host answers with the id of its node: so the leader sees where a name leads before an authority looks.
pub const OWN_TOKEN: &str = "cluster-node";

/// What the cluster has for one name.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Certificate {
    /// What is served.
    pub issued: Option<Issued>,
    /// What is under way.
    pub order: Option<Order>,
    /// Why the last try came to nothing.
    pub setback: Option<Setback>,
    /// The proof that is tried next: the one that worked, or the other one.
    pub proof: Proof,
}

/// A certificate with its key.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Issued {
    /// Its chain and its key, as PEM. Hosts that serve get it, users never.
    pub bundle: Payload,
    /// The names that it is good for.
    pub names: Vec<String>,
    /// Who signed it, for people.
    pub signer: String,
    /// When the cluster got it.
    pub since: Timestamp,
    /// When it ends.
    pub until: Timestamp,
    /// None for one that was imported.
    pub renewal: Option<Renewal>,
}

/// When a certificate is replaced.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Renewal {
    /// The directory of the authority that it is from.
    pub directory: String,
    /// When the next one is ordered.
    pub at: Timestamp,
    /// When the authority is asked whether that is still the time (RFC 9773); none when it does not say.
    pub ask_at: Option<Timestamp>,
}

/// An order that an authority has taken.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// The authority's directory.
    pub directory: String,
    /// Where it has the order.
    pub url: String,
    /// When it took it.
    pub placed: Timestamp,
    /// The key of the certificate to come, as PEM.
    pub key: Payload,
    /// What all hosts answer when the authority looks: its token, a dot, and the account's fingerprint.
    pub answer: Option<String>,
}

/// Tries that came to nothing.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setback {
    /// Of the last one, for people.
    pub why: String,
    /// When the first one was.
    pub since: Timestamp,
    /// How often an authority said no: that counts against its limits.
    pub refusals: u32,
    /// The authority that was tried last, by its directory.
    pub directory: String,
    /// When it is tried again.
    pub retry_at: Timestamp,
}

/// How an authority is shown that a name is ours.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Proof {
    /// By a page on port 80.
    #[default]
    Http,
    /// By a handshake on port 443.
    TlsAlpn,
    /// By a record in DNS.
    Dns,
}

words!(Proof, "proof": Http = "http-01", TlsAlpn = "tls-alpn-01", Dns = "dns-01");

/// An authority that certificates are ordered from.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Issuer {
    /// The address of its directory.
    pub directory: String,
    /// Whether it is asked only when the other one has failed for long.
    pub is_fallback: bool,
    /// Whom it may write to.
    pub email: Option<String>,
    /// What its own server is believed by, as PEM; what the host believes when absent.
    pub roots: Option<String>,
    /// The id and key of an account that was made elsewhere.
    pub binding: Option<(String, Payload)>,
    /// The kind of certificate, in its words.
    pub profile: Option<String>,
    /// The only proof that is tried.
    pub proof: Option<Proof>,
    /// A program on the managers' hosts that sets records in DNS.
    pub dns_program: Option<String>,
    /// Whether it is asked also for names that the leader does not see lead here.
    pub skips_check: bool,
    /// The cluster's account there, with its key.
    pub account: Option<Payload>,
}

impl Issuer {
    /// The directory of the one that is asked where no other is set.
    pub const USUAL: &str = "https://acme-v02.api.letsencrypt.org/directory";

    /// The name of its object: a cluster has two at most.
    #[must_use]
    pub fn name(&self) -> &'static str {
        if self.is_fallback { "fallback" } else { "first" }
    }
}

impl Certificate {
    /// Whether it is served for a host.
    #[must_use]
    pub fn covers(&self, host: &str) -> bool {
        self.issued.iter().flat_map(|issued| &issued.names).any(|name| covers(name, host))
    }

    /// What all hosts answer for it now.
    #[must_use]
    pub fn answer(&self) -> Option<&String> {
        self.order.as_ref()?.answer.as_ref()
    }
}
