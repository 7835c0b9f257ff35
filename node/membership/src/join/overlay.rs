//! The network checks before a join: the cluster's address pool must be unused on this host, and
//! both small and MTU-sized overlay packets must pass in both directions between this host and the
//! manager. The checks change nothing, and `verdict` interprets the results.
//!
//! A check that cannot be run is reported as skipped and does not prevent the join.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use cluster_api::pb::ca_client::CaClient;
use cluster_api::{ApiError, pb};
use cluster_network::probe::{self, Interface, ProbeExchange, ProbePath, ReceivedProbes};
use cluster_types::NetworkPool;
use tonic::transport::Channel;

use super::verdict::{ProbeEndpoint, ProbeEndpoints, ProbeOutcome, evaluate, evaluate_encrypted};
use super::{CheckResult, Reporter, STEP_TIMEOUT, unreachable};
use crate::prober::require_free_port;
use cluster_host::address::{self, AdvertiseAddress};
use cluster_host::error::DaemonError;
use cluster_host::pool;

/// How long this host listens for probes. It listens longer than the manager, because the manager
/// only starts once the request has reached it.
const LISTEN_DURATION: Duration = Duration::from_millis(2_800);
/// If an exchange takes longer, the manager may have begun to listen only after this host's last probe.
const MAX_EXCHANGE_DURATION: Duration = Duration::from_millis(3_300);
/// How often an exchange is repeated if it took too long and probes were missing.
const MAX_REPEATS: usize = 2;
/// The names of the checks.
const POOL: &str = "pool";
const DATA_PORT: &str = "data port";
const MTU: &str = "mtu";

/// The inputs of the network checks against one manager.
pub(super) struct OverlayCheck<'a> {
    pub(super) channel: &'a Channel,
    /// The manager's address, for messages.
    pub(super) manager: &'a str,
    pub(super) token: &'a str,
    pub(super) advertise: &'a AdvertiseAddress,
}

impl OverlayCheck<'_> {
    /// Runs all checks and reports each result.
    ///
    /// # Errors
    /// A check fails, or the manager rejects the token.
    pub(super) async fn check(&self, tell: Reporter<'_>) -> Result<(), DaemonError> {
        let terms = self.request_probe(Vec::new()).await?;
        let pool = terms.pool.clone().unwrap_or_default();
        let pool = NetworkPool::try_from(pool).map_err(DaemonError::host("failed to read the cluster's address pool"))?;
        pool::check(&pool, &pool::used_subnets(self.advertise.address))?;
        tell(POOL, CheckResult::Passed(format!("{} is not in use on this host", pool.pool)));
        if terms.encrypted && !self.is_manager_local(&terms).await {
            crate::prober::require_encryption_support(pool.data_port).await?;
        }
        let pool = NetworkPool { data_port: u16::try_from(terms.port).ok().filter(|port| *port != 0).unwrap_or(pool.data_port), ..pool };
        match self.probe(&pool, &terms).await? {
            Ok(outcome) => {
                let [data_port, mtu] = if terms.encrypted { evaluate_encrypted(&outcome)? } else { evaluate(&outcome)? };
                tell(DATA_PORT, CheckResult::Passed(data_port));
                tell(MTU, CheckResult::Passed(mtu));
            }
            Err(reason) => tell(DATA_PORT, not_checked(&reason)),
        }
        Ok(())
    }

    /// Exchanges probes with the manager. The inner error is the reason that probing is not
    /// possible.
    async fn probe(&self, pool: &NetworkPool, terms: &pb::ProbeResponse) -> Result<Result<ProbeOutcome, String>, DaemonError> {
        let (ends, local) = match self.find_endpoints(pool, terms).await {
            Ok(found) => found,
            Err(reason) => {
                // Even if the path cannot be probed, check that the port is free, because the
                // overlay cannot start otherwise.
                if !self.is_manager_local(terms).await {
                    require_free_port(pool.data_port).await?;
                }
                return Ok(Err(reason));
            }
        };
        let _held = probe::bind_port(ends.port).await.map_err(|reason| ends.port_in_use(&reason))?;
        for _ in 0..MAX_REPEATS {
            let began = Instant::now();
            let outcome = self.exchange(ends.clone(), local).await?;
            let lacks_probes = outcome.as_ref().is_ok_and(|outcome| !outcome.here.all() || !outcome.there.all());
            if !lacks_probes || began.elapsed() <= MAX_EXCHANGE_DURATION {
                return Ok(outcome);
            }
        }
        self.exchange(ends, local).await
    }

    /// Makes one attempt of [`Self::probe`], from the source address `local`.
    async fn exchange(&self, ends: ProbeEndpoints, local: Ipv4Addr) -> Result<Result<ProbeOutcome, String>, DaemonError> {
        let nonce: probe::Nonce = rand::random();
        let way = ProbePath { own: local, peer: ends.there.address, port: ends.port, nonce };
        let exchange = match ProbeExchange::open(way, ends.here.mtu).await {
            Ok(exchange) => exchange,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let (answer, (here, last_error)) = tokio::join!(self.request_probe(nonce.to_vec()), exchange.run(LISTEN_DURATION, ()));
        let answer = answer?;
        if !answer.not_checked.is_empty() {
            return Ok(Err(answer.not_checked));
        }
        let there = ReceivedProbes { small: answer.small_arrived, full: answer.full_arrived };
        let there_error = Some(answer.last_error).filter(|last_error| !last_error.is_empty());
        Ok(Ok(ProbeOutcome { ends, here, there, here_error: last_error, there_error }))
    }

    /// Returns the two endpoints of the probes and this host's source address. Behind NAT, the
    /// source address differs from the advertise address. The error explains why probing is not
    /// possible.
    async fn find_endpoints(&self, pool: &NetworkPool, terms: &pb::ProbeResponse) -> Result<(ProbeEndpoints, Ipv4Addr), String> {
        if !terms.not_checked.is_empty() {
            return Err(terms.not_checked.clone());
        }
        let own = address::underlay(self.advertise.address).ok_or("the probes require IPv4, but this host's address is not IPv4")?;
        let there: Ipv4Addr = terms.address.parse().map_err(|_| "the probes require IPv4, but the manager has no IPv4 address")?;
        if self.is_manager_local(terms).await {
            return Err("the manager is on this host".to_owned());
        }
        let found = probe::overlay_interface(own, Some(there)).await.map_err(|error| error.to_string())?;
        let Interface { name, address: local, mtu } = found.ok_or_else(|| format!("this host has no route to {there}"))?;
        let (here, there) = (ProbeEndpoint { address: own, mtu }, ProbeEndpoint { address: there, mtu: terms.mtu });
        Ok((ProbeEndpoints { here, there, interface: name, port: pool.data_port }, local))
    }

    /// Returns whether the manager runs in this host's network namespace, in which case its overlay
    /// already uses the port.
    async fn is_manager_local(&self, terms: &pb::ProbeResponse) -> bool {
        let dialed = || self.manager.rsplit_once(':').map_or(self.manager, |(host, _)| host).parse();
        match terms.address.parse().or_else(|_| dialed()) {
            Ok(address) => matches!(probe::interface(address).await, Ok(Some(_))),
            Err(_) => false,
        }
    }

    /// Requests probes from the manager, or only the probe parameters if `nonce` is empty.
    async fn request_probe(&self, nonce: Vec<u8>) -> Result<pb::ProbeResponse, DaemonError> {
        let address = self.advertise.address.ip().to_string();
        let request = pb::ProbeRequest { token: self.token.to_owned(), address, nonce };
        let mut client = CaClient::new(self.channel.clone());
        let answer = tokio::time::timeout(STEP_TIMEOUT, client.probe(request)).await;
        match answer.map_err(|_| unreachable(self.manager, &format!("no response within {} s", STEP_TIMEOUT.as_secs())))? {
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) => Err(ApiError::from(status).into()),
        }
    }
}

fn not_checked(reason: &str) -> CheckResult {
    CheckResult::Skipped(format!("not checked: {reason}"))
}
