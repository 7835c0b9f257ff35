//! Client-side views of routes: their certificates, and their request counters summed over all
//! nodes.

use std::collections::BTreeMap;
use std::time::Instant;

use cluster_api::{FieldError, pb};
use cluster_types::route::ResponseStats;
use cluster_types::{Certificate, Named};

/// The certificate for a domain name, without its private key.
#[derive(Debug, Clone, PartialEq)]
pub struct CertificateView {
    /// The ID and name.
    pub named: Named,
    /// The certificate and its issuance status.
    pub certificate: Certificate,
}

impl CertificateView {
    /// Returns the name under which the certificate is stored.
    pub fn name(&self) -> &str {
        &self.named.name
    }
}

impl TryFrom<pb::Named> for CertificateView {
    type Error = FieldError;

    fn try_from(named: pb::Named) -> Result<Self, FieldError> {
        let named = Named::try_from(named)?;
        let certificate = named.content.certificate().cloned().ok_or_else(|| FieldError::new("content", "is not a certificate"))?;
        Ok(Self { named, certificate })
    }
}

/// A service, one of its routes, and a revision.
pub type RouteKey = (String, String, u64);

/// The traffic of one route to one revision.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct RouteLoad {
    /// The responses since the routers started.
    pub all: ResponseStats,
    /// The responses since the previous sample.
    pub lately: ResponseStats,
    /// Responses per second since the previous sample.
    pub rate: f64,
    /// The number of requests in progress at this revision's replicas.
    pub open: u64,
}

/// The time and counters of each node's previous sample.
#[derive(Default)]
pub(crate) struct RouteSamples(BTreeMap<String, (Instant, BTreeMap<RouteKey, ResponseStats>)>);

impl RouteSamples {
    /// Adds one node's counters to the totals in `loads`.
    pub(crate) fn add(&mut self, answer: &pb::UsageResponse, loads: &mut BTreeMap<RouteKey, RouteLoad>) {
        let mut read = BTreeMap::new();
        for traffic in &answer.routes {
            let (key, answers) = ((traffic.service.clone(), traffic.route.clone(), traffic.revision), ResponseStats::from(traffic));
            let load = loads.entry(key.clone()).or_default();
            (load.all, load.open) = (load.all.merged(&answers), load.open.saturating_add(traffic.open));
            if let Some((at, before)) = self.0.get(&answer.node) {
                let lately = answers.since(&before.get(&key).copied().unwrap_or_default());
                (load.lately, load.rate) = (load.lately.merged(&lately), load.rate + lately.count() as f64 / at.elapsed().as_secs_f64());
            }
            read.insert(key, answers);
        }
        self.0.insert(answer.node.clone(), (Instant::now(), read));
    }
}
