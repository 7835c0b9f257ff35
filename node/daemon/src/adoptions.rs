//! Connects `cluster adopt` to this daemon: its requests, this host's part of each step, and the leader's drivers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_adopt::{Drivers, LocalHost};
use cluster_api::pb;
use cluster_client::Client;
use cluster_host::DaemonError;
use cluster_membership::Membership;
use cluster_types::NamedKind;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use crate::containers::Containers;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Adoptions {
    client: Client,
    host: Option<Arc<LocalHost>>,
    _drivers: AbortOnDropHandle<()>,
}

impl Adoptions {
    pub(crate) async fn start(membership: &Arc<Membership>, containers: &Containers) -> Result<Self, DaemonError> {
        let client = crate::docker::own_client(&membership.host.config).await?;
        let parts = containers.embedded.clone().zip(containers.network.clone()).zip(containers.images.clone());
        let host = parts.map(|((runtime, network), images)| Arc::new(LocalHost::new(runtime, network, images, client.clone())));
        let drivers = cluster_async::spawn(drive(Arc::clone(membership), Drivers::new(&client)));
        Ok(Self { client, host, _drivers: AbortOnDropHandle::new(drivers) })
    }

    pub(crate) async fn handle(&self, request: pb::AdoptRequest) -> Result<pb::AdoptResponse, Status> {
        cluster_adopt::handle(self.client.clone(), request).await
    }

    pub(crate) async fn handle_on_host(&self, request: pb::AdoptHostMessage) -> Result<pb::AdoptHostMessage, Status> {
        self.host.clone().ok_or(DaemonError::NoImages)?.handle(request).await
    }
}

async fn drive(membership: Arc<Membership>, mut drivers: Drivers) {
    loop {
        let raft = membership.node().await.and_then(|node| node.raft).filter(|raft| raft.leadership().borrow().is_self_and_ready);
        let view = raft.map(|raft| raft.view());
        let all = view.iter().flat_map(|view| view.named_of(NamedKind::Adoption, ""));
        let open = all.filter(|named| named.content.adoption().is_some_and(|adoption| !adoption.step.is_final()));
        drivers.follow(BTreeSet::from_iter(open.map(|named| named.name.clone())));
        drop(view);
        cluster_async::tick(CHECK_INTERVAL).await;
    }
}
