//! Routes as users see them: their certificates, and what all hosts together have counted of their requests.

use std::collections::BTreeMap;
use std::time::Instant;

use cluster_api::{FieldError, pb};
use cluster_types::route::Answers;
use cluster_types::{Certificate, Named};

/// The certificate of a name, but for its key.
#[derive(Debug, Clone, PartialEq)]
pub struct CertificateView {
    /// Its id and name.
    pub named: Named,
    /// What there is of it.
    pub certificate: Certificate,
}

impl CertificateView {
    /// The name that it is kept under.
    pub fn name(&self) -> &str {
        &self.named.name
    }
}

impl TryFrom<pb::Named> for CertificateView {
    type Error = FieldError;

    fn try_from(named: pb::Named) -> Result<Self, FieldError> {
        let named = Named::try_from(named)?;
        let certificate = named.content.certificate().cloned().ok_or_else(|| FieldError::new("content", "is no certificate"))?;
        Ok(Self { named, certificate })
    }
}

/// A service, one of its routes, and a revision.
pub type RouteKey = (String, String, u64);

/// The requests of a route to a revision.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct RouteLoad {
    /// Since the routers began.
    pub all: Answers,
    /// Since the last look.
    pub lately: Answers,
    /// Of those in a second.
    pub rate: f64,
    /// That these replicas have now.
    pub open: u64,
}

/// What each node said last, and when.
#[derive(Default)]
pub(crate) struct Readings(BTreeMap<String, (Instant, BTreeMap<RouteKey, Answers>)>);

impl Readings {
    /// Adds what one node says to what others have said.
    pub(crate) fn add(&mut self, answer: &pb::UsageResponse, loads: &mut BTreeMap<RouteKey, RouteLoad>) {
        let mut read = BTreeMap::new();
        for traffic in &answer.routes {
            let (key, answers) = ((traffic.service.clone(), traffic.route.clone(), traffic.revision), Answers::from(traffic));
            let load = loads.entry(key.clone()).or_default();
            (load.all, load.open) = (load.all.and(&answers), load.open.saturating_add(traffic.open));
            if let Some((at, before)) = self.0.get(&answer.node) {
                let lately = answers.since(&before.get(&key).copied().unwrap_or_default());
                (load.lately, load.rate) = (load.lately.and(&lately), load.rate + lately.count() as f64 / at.elapsed().as_secs_f64());
            }
            read.insert(key, answers);
        }
        self.0.insert(answer.node.clone(), (Instant::now(), read));
    }
}
