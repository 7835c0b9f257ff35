//! Runs one ACME order (RFC 8555) until its certificate is issued, either from the start or from
//! where the previous leader stopped.

use std::time::Duration;

use cluster_decide::certificates::Fault;
use cluster_decide::{certificates, drain};
use cluster_types::Issuer;
use cluster_types::certificate::{Issued, Order as Kept, Proof, Renewal};
use instant_acme::{Account, AuthorizationStatus, ChallengeStatus, ChallengeType, Identifier, NewOrder, Order, OrderStatus};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use tokio::time::{Instant, sleep};

use super::{Case, Failed, authority, bundle, check, dns};

/// The initial and maximum intervals for polling the ACME server. The nodes are polled at the
/// initial interval.
const SOON: Duration = Duration::from_millis(100);
const LATER: Duration = Duration::from_secs(5);
/// How long the ACME server may take for one step of an attempt.
const STEP: Duration = Duration::from_secs(120);
/// How long to wait for all nodes to receive a challenge response. One node that never acknowledges
/// it must not block the certificate.
const HOSTS: Duration = Duration::from_secs(30);
/// The maximum size of a challenge response. It is limited because it is sent to every node.
const ANSWER: usize = 256;

impl Case<'_> {
    pub(super) async fn obtain(&mut self, issuer: &Issuer) -> Result<Issued, Failed> {
        let proof = certificates::proof(&self.name, &self.certificate, issuer);
        let kept = self.certificate.order.clone().filter(|order| order.directory == issuer.directory);
        if kept.is_none() {
            check::is_worth_asking(self.core, &self.name, issuer, proof, self.certificate.issued.is_some())
                .await
                .map_err(Failed::passing)?;
        }
        // Check that the log is writable first. A leader that cannot write, for example because its
        // disk is full, would lose every order that it places.
        self.core.unique_index().await?;
        let account = authority::account(self.core, issuer).await?;
        let (mut order, kept) = match kept {
            Some(kept) => (account.order(kept.url.clone()).await?, kept),
            None => self.place(&account, issuer).await?,
        };
        if order.state().status == OrderStatus::Pending {
            self.prove(&mut order, issuer, proof).await?;
        }
        let key = String::from_utf8_lossy(kept.key.bytes());
        if order.state().status == OrderStatus::Ready {
            order.finalize_csr(&request(&self.name, &key).map_err(Failed::refused)?).await?;
        }
        outlast(&mut order, OrderStatus::Processing).await?;
        if order.state().status != OrderStatus::Valid {
            return Err(refusal(account.order(kept.url).await?).await);
        }
        let chain = order.certificate().await?.unwrap_or_default();
        self.accept(&chain, &key, issuer)
            .map_err(|why| Failed::refused(format!("the certificate from the ACME server is not usable: {why}")))
    }

    async fn place(&mut self, account: &Account, issuer: &Issuer) -> Result<(Order, Kept), Failed> {
        let names = [self.name.parse().map_or_else(|_| Identifier::Dns(self.name.clone()), Identifier::Ip)];
        let plain = || issuer.profile.iter().fold(NewOrder::new(&names), |order, profile| order.profile(profile));
        let is_theirs =
            |issued: &&Issued| issued.renewal.as_ref().is_some_and(|it| it.directory == issuer.directory && it.ask_at.is_some());
        // An order that identifies the certificate it replaces is exempt from rate limits. Some
        // ACME servers reject that field, and some ignore it.
        let replaced = self.certificate.issued.as_ref().filter(is_theirs).and_then(bundle::identifier);
        let order = match account.new_order(&replaced.iter().cloned().fold(plain(), NewOrder::replaces)).await.map_err(Failed::from) {
            Err(Failed(Fault::Refused, _)) if replaced.is_some() => account.new_order(&plain()).await?,
            placed => placed?,
        };
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(Failed::passing)?.serialize_pem().into_bytes().into();
        let kept =
            Kept { directory: issuer.directory.clone(), url: order.url().to_owned(), placed: self.core.clock.wall(), key, answer: None };
        self.certificate.order = Some(kept.clone());
        self.save().await?;
        Ok((order, kept))
    }

    /// Completes the challenge that proves control of the name, and waits for the ACME server's
    /// validation.
    async fn prove(&mut self, order: &mut Order, issuer: &Issuer, proof: Proof) -> Result<(), Failed> {
        let (mut authorizations, mut record) = (order.authorizations(), None);
        let mut told = Ok(());
        if let Some(mut open) = authorizations.next().await.transpose()?.filter(|it| it.status == AuthorizationStatus::Pending) {
            let offered = open.challenge(kind(proof));
            let mut challenge =
                offered.ok_or_else(|| Failed::refused(format!("the ACME server does not offer the {} challenge", proof.word())))?;
            let answer = challenge.key_authorization();
            match issuer.dns_program.as_deref().filter(|_| proof == Proof::Dns) {
                Some(program) => {
                    record = Some(dns::Record::present(program, &self.name, answer.dns_value()).await.map_err(Failed::passing)?)
                }
                None => self.spread(answer.as_str()).await?,
            }
            if challenge.status == ChallengeStatus::Pending {
                told = challenge.set_ready().await;
            }
        }
        let judged = match told {
            Ok(()) => outlast(order, OrderStatus::Pending).await,
            Err(error) => Err(error.into()),
        };
        if let Some(record) = record {
            record.clean_up().await;
        }
        judged
    }

    /// Distributes a challenge response to all nodes, because the ACME server may contact any of
    /// them.
    async fn spread(&mut self, answer: &str) -> Result<(), Failed> {
        let order = self.certificate.order.as_mut().filter(|_| answer.len() <= ANSWER);
        order.ok_or_else(|| Failed::refused("the ACME server's challenge token is too long"))?.answer = Some(answer.to_owned());
        let (version, begun) = (self.save().await?, Instant::now());
        let slowest = || drain::slowest(&self.core.raft.view(), &self.core.sessions.progress());
        while slowest().is_some_and(|slowest| slowest < version) && begun.elapsed() < HOSTS {
            // If a node's view is unchanged, the node counts as having this version once its
            // session has re-evaluated the view.
            let behind = self.core.sessions.progress().into_iter().filter(|(_, applied)| *applied < version);
            self.core.sessions.wake(behind.map(|(node, _)| node));
            sleep(SOON).await;
        }
        Ok(())
    }

    fn accept(&self, chain: &str, key: &str, issuer: &Issuer) -> Result<Issued, String> {
        let issued = bundle::read(chain, key, self.core.clock.wall())?;
        if issued.names != [self.name.as_str()] {
            return Err(format!("it was issued for {}", issued.names.join(", ")));
        }
        let renewal =
            Renewal { directory: issuer.directory.clone(), at: certificates::renew_at(&issued, None), ask_at: Some(issued.since) };
        Ok(Issued { renewal: Some(renewal), ..issued })
    }
}

fn kind(proof: Proof) -> ChallengeType {
    match proof {
        Proof::Http => ChallengeType::Http01,
        Proof::TlsAlpn => ChallengeType::TlsAlpn01,
        Proof::Dns => ChallengeType::Dns01,
    }
}

fn request(name: &str, key: &str) -> Result<Vec<u8>, rcgen::Error> {
    let mut params = CertificateParams::new([name.to_owned()])?;
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(&KeyPair::from_pem(key)?)?.der().to_vec())
}

/// Polls an order until it leaves `status`.
async fn outlast(order: &mut Order, status: OrderStatus) -> Result<(), Failed> {
    let begun = Instant::now();
    while order.state().status == status {
        if begun.elapsed() > STEP {
            // Some ACME servers leave an order pending after its challenge has failed. An order
            // that is being processed is worth resuming later.
            let why = format!("the ACME server did not advance the order within {} s", STEP.as_secs());
            return Err(if status == OrderStatus::Pending { Failed::refused(why) } else { Failed::passing(why) });
        }
        sleep((begun.elapsed() / 2).clamp(SOON, LATER)).await;
        order.refresh().await?;
    }
    Ok(())
}

/// Returns the reason why an order is invalid. The challenge's error is preferred, because it is
/// more specific.
async fn refusal(mut order: Order) -> Failed {
    let of_order = order.state().error.clone();
    let of_proof =
        order.authorizations().next().await.and_then(|it| it.ok()?.challenges.iter().find_map(|challenge| challenge.error.clone()));
    Failed::refused(format!(
        "the ACME server returned an error: {}",
        of_proof.or(of_order).and_then(|it| it.detail).as_deref().unwrap_or("the order is invalid")
    ))
}
