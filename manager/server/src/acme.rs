//! Obtains and renews the certificates of routes over ACME. This runs on the leader.
//! `decide::certificates` decides what is due and which issuer to use.
//!
//! Each step of an order is committed to the log before the next one starts, so that a new leader
//! can continue the same order.

pub(crate) mod bundle;
mod client;
mod dns;
mod order;
mod preflight;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::ApiError;
use cluster_decide::networking::certificates::{self, CertificateAction, OrderFailure};
use cluster_decide::queries::routes::are_changed_by;
use cluster_raft::StateUpdate;
use cluster_types::{Author, Certificate, Change, Event, Named, NamedContent, NamedKind, ObjectKey, Version};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

pub(crate) use self::client::check_reachable;
use crate::core::Core;
use crate::request::IdempotencyKey;

/// The maximum number of certificates that are processed concurrently.
const MAX_CONCURRENT_JOBS: usize = 8;
/// The maximum time between scans. Sleeps are capped because the wall clock may be changed during
/// one.
const MAX_SLEEP: Duration = Duration::from_secs(600);
/// The minimum time between scans of all routes. The delay after a failed write to the log is a
/// multiple of it.
const MIN_SCAN_INTERVAL: Duration = Duration::from_millis(250);
/// The overall timeout of one attempt to obtain a certificate.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(900);

/// The kind of failure of an attempt, and a message for users.
struct AttemptError(OrderFailure, String);

/// The work on the certificate for one domain name.
struct CertificateJob<'a> {
    core: &'a Core,
    name: String,
    /// The certificate object as this job last read or wrote it. A concurrent change to it aborts
    /// the job.
    known: Option<Arc<Named>>,
    certificate: Certificate,
}

/// Performs certificate actions as they become due, until the future is dropped.
pub(crate) async fn run(core: &Core) {
    let (mut cases, mut busy) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        let ((view, mut feed), now) = (core.raft.subscribe(), core.clock.now());
        let mut sleep = MAX_SLEEP;
        for (at, name, action) in certificates::scheduled_actions(&view, now) {
            if at > now {
                sleep = sleep.min(at.since(now));
            } else if busy.len() < MAX_CONCURRENT_JOBS && busy.insert(name.clone()) {
                let known = view.named_by_name(NamedKind::Certificate, &name).cloned();
                let certificate = known.as_ref().and_then(|named| named.content.certificate()).cloned().unwrap_or_default();
                cases.push(CertificateJob { core, name, known, certificate }.run(action));
            }
        }
        let news = async {
            while matches!(feed.next().await, Some(StateUpdate::Applied(applied)) if !applied.events.iter().any(affects_certificates)) {}
        };
        tokio::select! {
            Some(name) = cases.next() => drop(busy.remove(&name)),
            _ = tokio::time::timeout(sleep, news) => {}
        }
        // Wait before the next scan, because with thousands of names it is too expensive to scan
        // after every job.
        let mut breath = std::pin::pin!(tokio::time::sleep(MIN_SCAN_INTERVAL));
        loop {
            tokio::select! {
                Some(name) = cases.next() => drop(busy.remove(&name)),
                () = &mut breath => break,
            }
        }
    }
}

fn affects_certificates(event: &Event) -> bool {
    let kind = event.object.object().map(|named| named.content.kind());
    matches!(kind, Some(NamedKind::Certificate | NamedKind::Issuer | NamedKind::BackupTarget)) || are_changed_by(event)
}

impl CertificateJob<'_> {
    /// Performs the action, and returns the job's domain name.
    async fn run(mut self, action: CertificateAction) -> String {
        let written = match action {
            CertificateAction::Order => self.try_once().await,
            CertificateAction::Ask => self.fetch_renewal_info().await,
            CertificateAction::Forget => self.remove().await,
        };
        if let Err(error) = written {
            tracing::warn!(name = self.name, %error, "failed to store a certificate update");
            tokio::time::sleep(20 * MIN_SCAN_INTERVAL).await;
        }
        self.name
    }

    async fn try_once(&mut self) -> Result<(), ApiError> {
        let issuer = certificates::issuer(&self.core.raft.view(), &self.certificate, self.core.clock.now());
        let tried = tokio::time::timeout(ATTEMPT_TIMEOUT, self.obtain(&issuer)).await;
        match tried.unwrap_or_else(|_| Err(AttemptError::transient("timed out waiting for the ACME server to complete the order"))) {
            Ok(issued) => {
                tracing::info!(name = self.name, issuer = issuer.directory, "obtained a certificate");
                self.certificate = Certificate { issued: Some(issued), order: None, backoff: None, proof: self.certificate.proof };
            }
            Err(AttemptError(fault, why)) => {
                tracing::warn!(name = self.name, issuer = issuer.directory, why, "failed to obtain a certificate");
                if why == client::ACCOUNT_NOT_FOUND {
                    client::discard_account(self.core, &issuer).await?;
                }
                certificates::record_failure(&mut self.certificate, &issuer, (fault, &why), self.core.clock.now());
            }
        }
        self.save().await.map(drop)
    }

    async fn fetch_renewal_info(&mut self) -> Result<(), ApiError> {
        if let Some(issued) = &mut self.certificate.issued {
            client::update_renewal_info(self.core, issued).await;
        }
        self.save().await.map(drop)
    }

    async fn remove(&self) -> Result<(), ApiError> {
        let remove = self.known.iter().map(|named| Change::Remove { key: ObjectKey::Named(named.id), expect: Some(named.meta.version) });
        self.core.propose(IdempotencyKey::random(), remove.collect()).await.map(drop)
    }

    /// Stores the certificate's current state and returns its new version.
    async fn save(&mut self) -> Result<Version, ApiError> {
        let content = NamedContent::Certificate(self.certificate.clone().into());
        let named = self.core.upsert_named(IdempotencyKey::random(), self.known.as_deref(), &self.name, author(), content).await?;
        Ok(self.known.insert(named).meta.version)
    }
}

fn author() -> Author {
    Author { by: "acme".to_owned(), message: String::new() }
}

impl AttemptError {
    fn transient(why: impl ToString) -> Self {
        Self(OrderFailure::Transient, why.to_string())
    }

    fn refused(why: impl ToString) -> Self {
        Self(OrderFailure::Refused, why.to_string())
    }
}

impl From<ApiError> for AttemptError {
    fn from(error: ApiError) -> Self {
        Self::transient(error)
    }
}
