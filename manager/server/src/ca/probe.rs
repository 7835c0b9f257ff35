//! Probes the network of a joining node before it gets a certificate. Probing does not change the
//! state.
//!
//! A probe makes this manager send datagrams. It therefore requires a join token, is limited in
//! concurrency, and only ever targets the caller's own address. The request is not forwarded to the
//! leader, because the probe tests the firewall and interface of the manager that the node
//! contacted.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use cluster_api::status::ApiError;
use cluster_api::{FieldError, pb};
use tokio::sync::Semaphore;

use crate::core::{Core, require_cluster};
use crate::prober::{Probe, ProbeResult, Prober};

/// The maximum number of nodes that are probed concurrently.
const MAX_CONCURRENT_PROBES: usize = 16;
/// How long a probe waits for a free slot.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
/// The time allowed for a new join token to reach a follower.
const REPLICATION_LAG: Duration = Duration::from_millis(500);

/// Handles probe requests and limits their concurrency.
#[derive(Clone)]
pub(crate) struct ProbeHandler {
    prober: Option<Arc<dyn Prober>>,
    turns: Arc<Semaphore>,
}

impl ProbeHandler {
    pub(crate) fn new(prober: Option<Arc<dyn Prober>>) -> Self {
        Self { prober, turns: Arc::new(Semaphore::new(MAX_CONCURRENT_PROBES)) }
    }

    /// Handles a probe request from `caller`.
    pub(super) async fn handle(
        &self,
        core: &Core,
        caller: Option<IpAddr>,
        request: pb::ProbeRequest,
    ) -> Result<pb::ProbeResponse, ApiError> {
        check_token(core, &request).await?;
        let cluster = Arc::clone(require_cluster(&core.raft.view())?);
        let (port, encrypted) = (cluster.overlay_port(), cluster.is_overlay_encrypted());
        let mut answer =
            pb::ProbeResponse { pool: Some((&cluster.network).into()), port: port.into(), encrypted, ..pb::ProbeResponse::default() };
        match self.probe(port, caller, &request, &mut answer).await {
            Ok(()) => {}
            Err(ProbeError::Skipped(reason)) => answer.not_checked = reason,
            Err(ProbeError::Refused(error)) => return Err(error),
        }
        Ok(answer)
    }

    /// Fills in this manager's address and MTU. If the request has a nonce, also exchanges
    /// datagrams and reports which ones arrived.
    async fn probe(
        &self,
        port: u16,
        caller: Option<IpAddr>,
        request: &pb::ProbeRequest,
        answer: &mut pb::ProbeResponse,
    ) -> Result<(), ProbeError> {
        let unable = |reason: String| ProbeError::Skipped(format!("the manager cannot run the probe: {reason}"));
        let prober = self.prober.as_ref().ok_or_else(|| ProbeError::Skipped("the manager is not part of an overlay network".to_owned()))?;
        let peer = probe_target(caller, &request.address).map_err(ProbeError::Skipped)?;
        let stand = prober.source().await.map_err(unable)?;
        (answer.address, answer.mtu) = (stand.address.to_string(), stand.mtu);
        if request.nonce.is_empty() {
            return Ok(());
        }
        let wrong = |_| ProbeError::Refused(FieldError::new("nonce", "must be 16 bytes long").into());
        let nonce = request.nonce.as_slice().try_into().map_err(wrong)?;
        let Ok(Ok(turn)) = tokio::time::timeout(QUEUE_TIMEOUT, Arc::clone(&self.turns).acquire_owned()).await else {
            return Err(ProbeError::Skipped("the manager is busy probing other nodes".to_owned()));
        };
        let ProbeResult { small, full, last_error } = prober.exchange(Probe { peer, port, nonce, turn }).await.map_err(unable)?;
        (answer.small_arrived, answer.full_arrived, answer.last_error) = (small, full, last_error.unwrap_or_default());
        Ok(())
    }
}

/// The reason why a probe did not run.
enum ProbeError {
    /// The probe is not possible, but the node may still join.
    Skipped(String),
    Refused(ApiError),
}

/// Applies the same token check as `Issue`. A follower retries once, because it may not have
/// received a new token yet.
async fn check_token(core: &Core, request: &pb::ProbeRequest) -> Result<(), ApiError> {
    let check = || super::service::check_token(core, &core.raft.view(), &request.token, &request.address, false);
    let mut checked = check();
    if checked.is_err() && core.term().is_none() {
        tokio::time::sleep(REPLICATION_LAG).await;
        checked = check();
    }
    checked.map(|_| ())
}

/// Returns the caller's address if it is also the node's overlay address. Otherwise returns the
/// reason for skipping the probe.
fn probe_target(caller: Option<IpAddr>, address: &str) -> Result<Ipv4Addr, String> {
    match caller.map(|caller| caller.to_canonical()) {
        Some(IpAddr::V4(caller)) if address.parse() == Ok(caller) => Ok(caller),
        Some(caller) => Err(format!("this host connects from {caller}, but advertises {address}")),
        None => Err("the manager cannot determine this host's source address".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_target_only_the_callers_address() {
        let found = |caller: Option<&str>, address| probe_target(caller.map(|caller| caller.parse().unwrap()), address);
        assert_eq!(found(Some("10.0.0.7"), "10.0.0.7"), Ok(Ipv4Addr::new(10, 0, 0, 7)));
        assert_eq!(found(Some("::ffff:10.0.0.7"), "10.0.0.7"), Ok(Ipv4Addr::new(10, 0, 0, 7)));
        for (caller, address) in [(Some("10.0.0.7"), "10.0.0.8"), (Some("10.0.0.7"), ""), (Some("fd00::7"), "fd00::7"), (None, "10.0.0.7")]
        {
            assert!(found(caller, address).is_err(), "{caller:?} {address}");
        }
    }
}
