//! Runs one ACME order (RFC 8555) until its certificate is issued, either from the start or from
//! where the previous leader stopped.

use std::time::Duration;

use cluster_decide::networking::certificates::{self, OrderFailure};
use cluster_decide::networking::drain;
use cluster_types::Issuer;
use cluster_types::certificate::{AcmeOrder, ChallengeType, IssuedCertificate, Renewal};
use instant_acme::{Account, AuthorizationStatus, ChallengeStatus, Identifier, NewOrder, Order, OrderStatus};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use tokio::time::{Instant, sleep};

use super::{AttemptError, CertificateJob, bundle, client, dns, preflight};

/// The initial and maximum intervals for polling the ACME server. The initial interval is also used
/// to poll whether all nodes have received a challenge response.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long the ACME server may take for one step of an attempt.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// How long to wait for all nodes to receive a challenge response. One node that never acknowledges
/// it must not block the certificate.
const DISTRIBUTION_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a challenge response. It is limited because it is sent to every node.
const MAX_KEY_AUTHORIZATION_BYTES: usize = 256;

impl CertificateJob<'_> {
    pub(super) async fn obtain(&mut self, issuer: &Issuer) -> Result<IssuedCertificate, AttemptError> {
        let proof = certificates::challenge_type(&self.name, &self.certificate, issuer);
        let kept = self.certificate.order.clone().filter(|order| order.directory == issuer.directory);
        if kept.is_none() {
            preflight::check_name(self.core, &self.name, issuer, proof, self.certificate.issued.is_some())
                .await
                .map_err(AttemptError::transient)?;
        }
        // Check that the log is writable first. A leader that cannot write, for example because its
        // disk is full, would lose every order that it places.
        self.core.unique_index().await?;
        let account = client::account(self.core, issuer).await?;
        let (mut order, kept) = match kept {
            Some(kept) => (account.order(kept.url.clone()).await?, kept),
            None => self.place_order(&account, issuer).await?,
        };
        if order.state().status == OrderStatus::Pending {
            self.complete_challenge(&mut order, issuer, proof).await?;
        }
        let key = String::from_utf8_lossy(kept.key.bytes());
        if order.state().status == OrderStatus::Ready {
            order.finalize_csr(&signing_request(&self.name, &key).map_err(AttemptError::refused)?).await?;
        }
        poll_while_status(&mut order, OrderStatus::Processing).await?;
        if order.state().status != OrderStatus::Valid {
            return Err(order_error(account.order(kept.url).await?).await);
        }
        let chain = order.certificate().await?.unwrap_or_default();
        self.validate_issued(&chain, &key, issuer)
            .map_err(|why| AttemptError::refused(format!("the certificate from the ACME server is not usable: {why}")))
    }

    async fn place_order(&mut self, account: &Account, issuer: &Issuer) -> Result<(Order, AcmeOrder), AttemptError> {
        let names = [self.name.parse().map_or_else(|_| Identifier::Dns(self.name.clone()), Identifier::Ip)];
        let plain = || issuer.profile.iter().fold(NewOrder::new(&names), |order, profile| order.profile(profile));
        let is_theirs =
            |issued: &&IssuedCertificate| issued.renewal.as_ref().is_some_and(|it| it.directory == issuer.directory && it.ask_at.is_some());
        // An order that identifies the certificate it replaces is exempt from rate limits. Some
        // ACME servers ignore that field and others reject it, so a rejected order is retried
        // without it.
        let replaced = self.certificate.issued.as_ref().filter(is_theirs).and_then(bundle::identifier);
        let order = match account.new_order(&replaced.iter().cloned().fold(plain(), NewOrder::replaces)).await.map_err(AttemptError::from) {
            Err(AttemptError(OrderFailure::Refused, _)) if replaced.is_some() => account.new_order(&plain()).await?,
            placed => placed?,
        };
        let key =
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(AttemptError::transient)?.serialize_pem().into_bytes().into();
        let kept = AcmeOrder {
            directory: issuer.directory.clone(),
            url: order.url().to_owned(),
            placed: self.core.clock.now(),
            key,
            answer: None,
        };
        self.certificate.order = Some(kept.clone());
        self.save().await?;
        Ok((order, kept))
    }

    /// Completes the challenge that proves control of the name, and waits for the ACME server's
    /// validation.
    async fn complete_challenge(&mut self, order: &mut Order, issuer: &Issuer, proof: ChallengeType) -> Result<(), AttemptError> {
        let (mut authorizations, mut record) = (order.authorizations(), None);
        let mut told = Ok(());
        if let Some(mut open) = authorizations.next().await.transpose()?.filter(|it| it.status == AuthorizationStatus::Pending) {
            let offered = open.challenge(challenge_type(proof));
            let mut challenge =
                offered.ok_or_else(|| AttemptError::refused(format!("the ACME server does not offer the {} challenge", proof.word())))?;
            let answer = challenge.key_authorization();
            match issuer.dns_program.as_deref().filter(|_| proof == ChallengeType::Dns) {
                Some(program) => {
                    record = Some(
                        dns::ChallengeRecord::present(program, &self.name, answer.dns_value()).await.map_err(AttemptError::transient)?,
                    )
                }
                None => self.distribute_key_authorization(answer.as_str()).await?,
            }
            if challenge.status == ChallengeStatus::Pending {
                told = challenge.set_ready().await;
            }
        }
        let judged = match told {
            Ok(()) => poll_while_status(order, OrderStatus::Pending).await,
            Err(error) => Err(error.into()),
        };
        if let Some(record) = record {
            record.clean_up().await;
        }
        judged
    }

    /// Distributes a challenge response to all nodes, because the ACME server may contact any of
    /// them.
    async fn distribute_key_authorization(&mut self, answer: &str) -> Result<(), AttemptError> {
        let order = self.certificate.order.as_mut().filter(|_| answer.len() <= MAX_KEY_AUTHORIZATION_BYTES);
        order.ok_or_else(|| AttemptError::refused("the ACME server's challenge token is too long"))?.answer = Some(answer.to_owned());
        let (version, begun) = (self.save().await?, Instant::now());
        let slowest = || drain::min_applied_version(&self.core.raft.view(), &self.core.sessions.applied_versions());
        while slowest().is_some_and(|slowest| slowest < version) && begun.elapsed() < DISTRIBUTION_TIMEOUT {
            // Wake the sessions of the nodes that are behind. A node whose view did not change only
            // counts as up to date once its session has re-evaluated the view.
            let behind = self.core.sessions.applied_versions().into_iter().filter(|(_, applied)| *applied < version);
            self.core.sessions.wake(behind.map(|(node, _)| node));
            sleep(MIN_POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn validate_issued(&self, chain: &str, key: &str, issuer: &Issuer) -> Result<IssuedCertificate, String> {
        let issued = bundle::parse(chain, key, self.core.clock.now())?;
        if issued.names != [self.name.as_str()] {
            return Err(format!("it was issued for {}", issued.names.join(", ")));
        }
        let renewal =
            Renewal { directory: issuer.directory.clone(), at: certificates::renew_at(&issued, None), ask_at: Some(issued.since) };
        Ok(IssuedCertificate { renewal: Some(renewal), ..issued })
    }
}

fn challenge_type(proof: ChallengeType) -> instant_acme::ChallengeType {
    match proof {
        ChallengeType::Http => instant_acme::ChallengeType::Http01,
        ChallengeType::TlsAlpn => instant_acme::ChallengeType::TlsAlpn01,
        ChallengeType::Dns => instant_acme::ChallengeType::Dns01,
    }
}

fn signing_request(name: &str, key: &str) -> Result<Vec<u8>, rcgen::Error> {
    let mut params = CertificateParams::new([name.to_owned()])?;
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(&KeyPair::from_pem(key)?)?.der().to_vec())
}

/// Polls an order until it leaves `status`.
async fn poll_while_status(order: &mut Order, status: OrderStatus) -> Result<(), AttemptError> {
    let begun = Instant::now();
    while order.state().status == status {
        if begun.elapsed() > STEP_TIMEOUT {
            // Some ACME servers leave an order pending after its challenge has failed, so a pending
            // order counts as refused. An order that is still being processed is a transient
            // failure, and is resumed later.
            let why = format!("the ACME server did not advance the order within {} s", STEP_TIMEOUT.as_secs());
            return Err(if status == OrderStatus::Pending { AttemptError::refused(why) } else { AttemptError::transient(why) });
        }
        sleep((begun.elapsed() / 2).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
        order.refresh().await?;
    }
    Ok(())
}

/// Returns the reason why an order is invalid. The challenge's error is preferred, because it is
/// more specific.
async fn order_error(mut order: Order) -> AttemptError {
    let of_order = order.state().error.clone();
    let of_proof =
        order.authorizations().next().await.and_then(|it| it.ok()?.challenges.iter().find_map(|challenge| challenge.error.clone()));
    AttemptError::refused(format!(
        "the ACME server returned an error: {}",
        of_proof.or(of_order).and_then(|it| it.detail).as_deref().unwrap_or("the order is invalid")
    ))
}
