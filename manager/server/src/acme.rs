//! Obtains and renews the certificates of routes over ACME. This runs on the leader.
//! `decide::certificates` decides what is due and which issuer to use.
//!
//! Each step of an order is committed to the log before the next one starts, so that a new leader
//! can continue the same order.

mod authority;
pub(crate) mod bundle;
mod check;
mod dns;
mod order;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::ApiError;
use cluster_decide::certificates::{self, Chore, Fault};
use cluster_decide::routes;
use cluster_raft::Feed;
use cluster_types::{Author, Certificate, Change, Content, Event, Named, NamedKind, ObjectKey, Version};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

pub(crate) use self::authority::reach;
use crate::core::Core;
use crate::request::Key;

/// The maximum number of certificates that are processed concurrently.
const AT_ONCE: usize = 8;
/// The maximum time between scans, because the wall clock may be changed while the leader sleeps.
const LONGEST_SLEEP: Duration = Duration::from_secs(600);
/// The minimum time between scans of all routes. The delay after a failed write to the log is a
/// multiple of it.
const BREATH: Duration = Duration::from_millis(250);
/// The overall timeout of one attempt to obtain a certificate.
const PATIENCE: Duration = Duration::from_secs(900);

/// The kind of failure of an attempt, and a message for users.
struct Failed(Fault, String);

/// The work on the certificate for one domain name.
struct Case<'a> {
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
        let ((view, mut feed), now) = (core.raft.subscribe(), core.clock.wall());
        let mut sleep = LONGEST_SLEEP;
        for (at, name, chore) in certificates::agenda(&view, now) {
            if at > now {
                sleep = sleep.min(at.since(now));
            } else if busy.len() < AT_ONCE && busy.insert(name.clone()) {
                let known = view.named_by_name(NamedKind::Certificate, &name).cloned();
                let certificate = known.as_ref().and_then(|named| named.content.certificate()).cloned().unwrap_or_default();
                cases.push(Case { core, name, known, certificate }.attend(chore));
            }
        }
        let news = async { while matches!(feed.next().await, Some(Feed::Applied(applied)) if !applied.events.iter().any(matters)) {} };
        tokio::select! {
            Some(name) = cases.next() => drop(busy.remove(&name)),
            _ = tokio::time::timeout(sleep, news) => {}
        }
        // With thousands of names, a scan is too expensive to repeat after every job.
        let mut breath = std::pin::pin!(tokio::time::sleep(BREATH));
        loop {
            tokio::select! {
                Some(name) = cases.next() => drop(busy.remove(&name)),
                () = &mut breath => break,
            }
        }
    }
}

fn matters(event: &Event) -> bool {
    let kind = event.object.object().map(|named| named.content.kind());
    matches!(kind, Some(NamedKind::Certificate | NamedKind::Issuer)) || routes::are_changed_by(event)
}

impl Case<'_> {
    /// Performs the action, and returns the job's domain name.
    async fn attend(mut self, chore: Chore) -> String {
        let written = match chore {
            Chore::Order => self.try_once().await,
            Chore::Ask => self.ask().await,
            Chore::Forget => self.forget().await,
        };
        if let Err(error) = written {
            tracing::warn!(name = self.name, %error, "failed to store the result of a certificate action");
            tokio::time::sleep(20 * BREATH).await;
        }
        self.name
    }

    async fn try_once(&mut self) -> Result<(), ApiError> {
        let issuer = certificates::issuer(&self.core.raft.view(), &self.certificate, self.core.clock.wall());
        let tried = tokio::time::timeout(PATIENCE, self.obtain(&issuer)).await;
        match tried.unwrap_or_else(|_| Err(Failed::passing("timed out waiting for the ACME server to complete the order"))) {
            Ok(issued) => {
                tracing::info!(name = self.name, issuer = issuer.directory, "obtained a certificate");
                self.certificate = Certificate { issued: Some(issued), order: None, setback: None, proof: self.certificate.proof };
            }
            Err(Failed(fault, why)) => {
                tracing::warn!(name = self.name, issuer = issuer.directory, why, "failed to obtain a certificate");
                if why == authority::FORGOTTEN {
                    authority::forget(self.core, &issuer).await?;
                }
                certificates::set_back(&mut self.certificate, &issuer, (fault, &why), self.core.clock.wall());
            }
        }
        self.save().await.map(drop)
    }

    async fn ask(&mut self) -> Result<(), ApiError> {
        if let Some(issued) = &mut self.certificate.issued {
            authority::advise(self.core, issued).await;
        }
        self.save().await.map(drop)
    }

    async fn forget(&self) -> Result<(), ApiError> {
        let remove = self.known.iter().map(|named| Change::Remove { key: ObjectKey::Named(named.id), expect: Some(named.meta.version) });
        self.core.propose(Key::random(), remove.collect()).await.map(drop)
    }

    /// Stores the certificate's current state and returns its new version.
    async fn save(&mut self) -> Result<Version, ApiError> {
        let content = Content::Certificate(self.certificate.clone().into());
        let named = self.core.keep(Key::random(), self.known.as_deref(), &self.name, author(), content).await?;
        Ok(self.known.insert(named).meta.version)
    }
}

fn author() -> Author {
    Author { by: "acme".to_owned(), message: String::new() }
}

impl Failed {
    fn passing(why: impl ToString) -> Self {
        Self(Fault::Passing, why.to_string())
    }

    fn refused(why: impl ToString) -> Self {
        Self(Fault::Refused, why.to_string())
    }
}

impl From<ApiError> for Failed {
    fn from(error: ApiError) -> Self {
        Self::passing(error)
    }
}
