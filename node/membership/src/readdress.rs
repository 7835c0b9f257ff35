//! Updates a node's advertise address when its host's address changes, for example after a new
//! DHCP lease. A manager also asks the leader to update the Raft membership.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crate::host::Host;
use crate::identity_store::StoredIdentity;
use crate::member::Member;
use crate::membership::Membership;
use cluster_async::compile_once;
use cluster_host::address;
use cluster_host::error::DaemonError;

/// How often the address is checked. A check sends no packet.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Checks the address periodically until the daemon exits.
#[compile_once]
pub async fn watch_address(membership: Arc<Membership>) {
    loop {
        match check(&membership.host, &mut *membership.member.lock().await).await {
            Ok(true) => membership.notify_changed(),
            Ok(false) => {}
            Err(error) => tracing::error!(%error, "this node could not switch to its new address"),
        }
        announce(&membership).await;
        cluster_async::tick(POLL_INTERVAL).await;
    }
}

/// Restarts the agent with a new advertise address if the host's address has changed, and returns
/// whether it did. Containers keep running.
async fn check(host: &Host, slot: &mut Option<Member>) -> Result<bool, DaemonError> {
    let Some(member) = slot.as_mut() else { return Ok(false) };
    let current = member.identity.advertise.ip();
    let manager = || member.managers().iter().filter_map(|manager| manager.parse().ok()).find_map(address::source_address_for);
    let (preferred, wanted) = choose(current, member.identity.preferred_address, address::is_local, manager);
    if (preferred, wanted) == (member.identity.preferred_address, current) {
        return Ok(false);
    }
    let advertise = SocketAddr::new(wanted, member.identity.advertise.port());
    let (former, mut identity) =
        (member.identity.advertise.to_string(), StoredIdentity { advertise, preferred_address: preferred, ..member.identity.clone() });
    identity.managers.iter_mut().filter(|manager| **manager == former).for_each(|own| *own = advertise.to_string());
    host.identities.save(&identity).map_err(DaemonError::host("failed to save this node's address"))?;
    if wanted == current {
        member.identity = identity;
        return Ok(false);
    }
    tracing::warn!(from = %current, to = %wanted, "this host's address has changed; the node advertises the new one");
    member.restart_agent(host, identity).await.map(|()| true)
}

/// Tells the leader this manager's address if the replicated state has another one.
async fn announce(membership: &Membership) {
    let request = membership.member.lock().await.as_ref().and_then(|member| {
        let recorded = member.raft()?.view().node(member.credentials.identity().node)?.manager.clone()?;
        let has_moved = Some(recorded.raft_id) == member.identity.raft_id && recorded.address != member.identity.advertise;
        let others = member.managers().into_iter().filter(|manager| *manager != recorded.address.to_string());
        has_moved.then(|| (others.collect::<Vec<_>>(), member.credentials.clone(), member.identity.advertise))
    });
    if let Some((managers, credentials, address)) = request
        && let Err(error) = crate::managers::move_manager(&managers, &credentials, address.to_string()).await
    {
        tracing::warn!(%error, %address, "failed to tell the leader this manager's new address; retrying");
    }
}

/// Returns the preferred address and the address to advertise.
///
/// An address that was never on an interface of this host is assumed to be a public address in
/// front of a NAT, and is kept. Otherwise the node switches back to its preferred address whenever
/// the host has that address. An interface that comes up late therefore does not permanently move
/// the node to another network.
fn choose(
    current: IpAddr,
    preferred: Option<IpAddr>,
    is_local: impl Fn(IpAddr) -> bool,
    towards_managers: impl FnOnce() -> Option<IpAddr>,
) -> (Option<IpAddr>, IpAddr) {
    let Some(preferred) = preferred.or_else(|| is_local(current).then_some(current)) else { return (None, current) };
    let kept = [preferred, current].into_iter().find(|address| is_local(*address));
    (Some(preferred), kept.or_else(towards_managers).unwrap_or(current))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_address_is_replaced_and_a_nat_address_is_kept() {
        let ip = |last: u8| IpAddr::from([10, 0, 0, last]);
        // The advertised and the preferred address, the host's addresses with the one towards the
        // managers first, and the result.
        for (current, preferred, local, expected) in [
            (3, None, &[9, 3][..], (Some(3), 3)),
            (3, None, &[9], (None, 3)),
            (3, Some(3), &[33], (Some(3), 33)),
            (33, Some(3), &[9, 33], (Some(3), 33)),
            (33, Some(3), &[33, 3], (Some(3), 3)),
            (3, Some(3), &[], (Some(3), 3)),
        ] {
            let is_local = |address| local.iter().any(|last| ip(*last) == address);
            let chosen = choose(ip(current), preferred.map(ip), is_local, || local.first().copied().map(ip));
            assert_eq!(chosen, (expected.0.map(ip), ip(expected.1)), "{current} {preferred:?} {local:?}");
        }
    }
}
