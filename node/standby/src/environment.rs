//! Connects a set's replicator to the containers, the leader and the other node.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use cluster_fencing::{Grant, LeaseRequest, Moment, Permit, Snapshot, StandbyReport, ToLeader};
use cluster_replicator::{Environment, ReplicatorError};
use cluster_runtime::fence::{PermitFile, uptime};
use cluster_snapshots::{SnapshotName, VolumeSet};
use cluster_types::{NamedId, NodeId};
use tokio::io::DuplexStream;

use crate::host::{Host, lock};
use crate::links::{self, Disposal};
use crate::peer::Peer;

pub(crate) struct Surroundings {
    host: Arc<Host>,
    id: NamedId,
    boot: u128,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// When the permit expires. It is unknown until this process has written the file.
    until: Option<Duration>,
    allows_starts: bool,
    /// Whether the standby has taken over with all of this node's data.
    is_handed_over: bool,
    inherited_pairing: u64,
    standby: Option<(NodeId, SocketAddr)>,
    peer: Option<Peer>,
}

impl Surroundings {
    pub(crate) fn new(host: Arc<Host>, id: NamedId) -> anyhow::Result<Self> {
        host.prepare_permits()?;
        let boot = u128::from_str_radix(&std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().replace('-', ""), 16)?;
        Ok(Self { host, id, boot, state: Mutex::default() })
    }

    /// Allows or forbids further containers.
    pub(crate) fn allow_starts(&self, allows_starts: bool) -> io::Result<()> {
        let mut state = lock(&self.state);
        state.allows_starts = allows_starts;
        state.until.map_or(Ok(()), |until| PermitFile::write(&self.host.permit(self.id), until, allows_starts))
    }

    pub(crate) fn set_handed_over(&self, is_handed_over: bool) {
        lock(&self.state).is_handed_over = is_handed_over;
    }

    pub(crate) fn set_inherited_pairing(&self, pairing: u64) {
        lock(&self.state).inherited_pairing = pairing;
    }

    pub(crate) fn set_standby(&self, standby: Option<(NodeId, SocketAddr)>) {
        let mut state = lock(&self.state);
        if state.standby != standby {
            (state.standby, state.peer) = (standby, None);
        }
    }

    /// Closes the connections, which may have an outdated certificate.
    pub(crate) fn reconnect(&self) {
        lock(&self.state).peer = None;
    }

    fn peer(&self, node: NodeId) -> Result<Peer, ReplicatorError> {
        let mut state = lock(&self.state);
        let standby = state.standby.filter(|(known, _)| *known == node).zip(self.host.leader.membership.borrow().clone());
        let (standby, membership) = standby.ok_or_else(|| ReplicatorError::Unreachable("its address is unknown".to_owned()))?;
        let peer = state.peer.clone().map_or_else(|| Peer::new(&membership.credentials, self.id, standby), Ok);
        Ok(state.peer.insert(peer.map_err(|error| ReplicatorError::Unreachable(error.to_string()))?).clone())
    }
}

#[async_trait]
impl Environment for Surroundings {
    fn now(&self) -> Moment {
        Moment { boot: self.boot, uptime: uptime() }
    }

    async fn enforce(&self, permit: Permit) -> io::Result<()> {
        let until = match permit {
            Permit::Denied => Duration::ZERO,
            Permit::Until(deadline) => deadline,
            Permit::Unlimited => Duration::MAX,
        };
        let mut state = lock(&self.state);
        state.until = Some(until);
        PermitFile::write(&self.host.permit(self.id), until, state.allows_starts)
    }

    async fn has_writers(&self) -> bool {
        let Ok(linked) = links::live(self.host.volumes(), self.id) else { return true };
        !self.host.runtime.volume_users(&Vec::from_iter(linked.into_iter().map(|(name, _)| name))).is_empty()
    }

    fn inherited_pairing(&self) -> u64 {
        lock(&self.state).inherited_pairing
    }

    async fn vacate(&self, set: &mut VolumeSet) -> Result<(), ReplicatorError> {
        let disposal = if lock(&self.state).is_handed_over { Disposal::Delete } else { Disposal::SetAside };
        links::vacate(&self.host, self.id, set, disposal).await
    }

    async fn ask_leader(&self, request: LeaseRequest) -> Option<Grant> {
        self.host.leader.ask(&ToLeader::Lease(self.id, request)).await?.grant
    }

    async fn report(&self, report: StandbyReport) {
        self.host.leader.ask(&ToLeader::Report(self.id, report)).await;
    }

    async fn ask_standby(&self, standby: NodeId, request: LeaseRequest) -> Option<Grant> {
        self.peer(standby).ok()?.ask_for_lease(request).await
    }

    async fn list_snapshots(&self, standby: NodeId) -> Result<Vec<SnapshotName>, ReplicatorError> {
        self.peer(standby)?.list().await
    }

    async fn transfer(
        &self,
        standby: NodeId,
        snapshot: Snapshot,
        base: Option<SnapshotName>,
        stream: DuplexStream,
    ) -> Result<(), ReplicatorError> {
        self.peer(standby)?.transfer(snapshot, base, stream).await
    }
}
