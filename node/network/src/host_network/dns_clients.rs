//! The containers as clients of the DNS server, and the replica addresses that they remember.
//!
//! The name of a single replica resolves to that replica's own address, which changes when its task
//! is replaced. Programs such as nginx look a name up only once. The host therefore records which
//! addresses it gave to each container, and forwards that container's connections to such an address
//! to the service's next task.

use std::net::SocketAddr;

use cluster_async::compile_once;
use cluster_types::ViewKey;
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::*;
use crate::dns::{Answer, ClientInfo, DOCKER_RESOLVER, PORT};
use crate::rules::Redirects;
use crate::rules::desired::served_vip;

/// The maximum number of addresses that are recorded for one container.
const MAX_RESOLVED_REPLICAS: usize = 1024;

impl HostNetwork {
    /// Returns what the DNS server needs to answer the container that has `address`.
    #[must_use]
    pub fn client_info(&self, address: Ipv4Addr) -> Option<ClientInfo> {
        let DnsClient { task, networks, attachment } = self.dns_client(address)?;
        let options = &attachment.options;
        // Exclude the DNS server's own addresses, which would cause a forwarding loop.
        let servers = options.name_servers.iter().filter(|server| **server != RESOLVER && **server != DOCKER_RESOLVER);
        let mut servers: Vec<SocketAddr> = servers.map(|server| SocketAddr::new(*server, PORT)).collect();
        // Containers have no IPv6, so only the host can reach IPv6 servers.
        let namespace = (options.imitates_bridge && servers.iter().any(SocketAddr::is_ipv4)).then(|| attachment.netns.clone());
        servers.retain(|server| namespace.is_none() || server.is_ipv4());
        let (network, completer) = (self.clone(), self.clone());
        Some(ClientInfo {
            networks,
            view: self.view(),
            servers,
            namespace,
            addresses: attachment.addresses.iter().map(|has| has.address).collect(),
            links: options.links.clone(),
            on_answer: Some(Arc::new(move |answer| network.record_answer(task, answer))),
            complete: Some(Arc::new(move |services| completer.clone().complete_services(services).boxed())),
        })
    }

    /// Waits until the view lists `address` as the single replica of `service`, so that a container
    /// finds its own name from its start. Returns at once if the service has several replicas.
    #[compile_once]
    pub async fn wait_for_name(&self, service: cluster_types::ServiceId, address: &TaskAddress) {
        let is_listed = |view: &Arc<ViewItems>| {
            let parts = view.get(&ViewKey::Service(service)).map_or(&[][..], |item| service_networks(item));
            let containers = parts.iter().find(|part| part.network == address.network).and_then(|part| part.containers.as_ref());
            containers.is_some_and(|it| !it.is_direct || it.members.iter().any(|member| member.address == address.address))
        };
        let _ = self.views().wait_for(is_listed).await;
    }

    /// Records an answer. If it gives a recorded address another meaning, the returned future must
    /// complete before the answer is sent, or the container would connect to the wrong service.
    fn record_answer(&self, task: TaskId, answer: &Answer) -> Option<BoxFuture<'static, ()>> {
        let change = update(self.resolved_replicas().entry(task).or_default(), answer)?;
        let commit = self.clone().commit_resolved_replicas(task);
        if change == ResolvedChange::Added {
            cluster_async::spawn(commit);
            return None;
        }
        Some(commit.boxed())
    }

    async fn commit_resolved_replicas(self, task: TaskId) {
        let mut state = self.shared.state.lock().await;
        let Some(record) = state.attached.get_mut(&task) else { return drop(self.resolved_replicas().remove(&task)) };
        record.resolved = self.resolved_replicas().get(&task).cloned().unwrap_or_default();
        let saved = self.shared.task_store.save(task, record);
        if let Err(error) = self.write_rules(&mut state).await.and(saved) {
            tracing::warn!(%error, %task, "failed to record the addresses that a container has looked up");
        }
    }

    /// Deletes the UDP flows to replicas that are gone, which would otherwise bypass the redirects.
    pub(super) async fn flush_redirected_flows(&self, old: &ViewItems, new: &ViewItems) {
        let mut gone = removed_addresses(old, new, |network| network.members().iter().map(|member| member.address));
        gone.retain(|address| self.resolved_replicas().values().any(|resolved| resolved.contains_key(address)));
        self.flush_conntrack(gone, FlushScope::Udp).await;
    }

    pub(super) fn resolved_replicas(&self) -> std::sync::MutexGuard<'_, BTreeMap<TaskId, ResolvedReplicas>> {
        self.shared.resolved.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ResolvedChange {
    Added,
    /// An address now belongs to another service.
    Reassigned,
}

/// Applies an answer to the addresses that a container has looked up.
fn update(resolved: &mut ResolvedReplicas, answer: &Answer) -> Option<ResolvedChange> {
    let change = |address: &Ipv4Addr| {
        let before = resolved.remove(address);
        let after = answer.replica_of.filter(|_| resolved.len() < MAX_RESOLVED_REPLICAS);
        resolved.extend(after.map(|service| (*address, service)));
        (before != after).then_some(if before.is_some() { ResolvedChange::Reassigned } else { ResolvedChange::Added })
    };
    answer.addresses.iter().filter_map(change).max()
}

/// Returns the redirects of one container: the recorded addresses that their service no longer has.
pub(super) fn redirects(view: &ViewItems, record: &AttachmentRecord) -> Redirects {
    let redirect = |(former, (id, network)): (&Ipv4Addr, &(cluster_types::ServiceId, NetworkId))| {
        let ViewItem::Service(service) = &**view.get(&ViewKey::Service(*id))? else { return None };
        let part = service.networks.iter().find(|part| part.network == *network && served_vip(service, part).is_some())?;
        let client = record.attachment.addresses.iter().find(|has| has.network == *network)?.address;
        let is_in_use = part.members().iter().map(|member| member.address).chain(part.targets()).any(|address| address == *former);
        (!is_in_use).then_some(((client, *former), (*id, *network)))
    };
    record.resolved.iter().filter_map(redirect).collect()
}

#[cfg(test)]
mod tests {
    use cluster_types::ServiceId;

    use super::*;

    #[test]
    fn the_latest_answer_determines_which_service_an_address_stands_for() {
        let address = Ipv4Addr::new(10, 0, 0, 1);
        let answer = |service: Option<u128>| Answer {
            addresses: vec![address],
            replica_of: service.map(|id| (ServiceId::from_bits(id), NetworkId::from_bits(1))),
        };
        let mut resolved = ResolvedReplicas::new();
        let changes = [None, Some(1), Some(1), Some(2), None].map(|service| update(&mut resolved, &answer(service)));
        assert_eq!(changes, [None, Some(ResolvedChange::Added), None, Some(ResolvedChange::Reassigned), Some(ResolvedChange::Reassigned)]);
        assert!(resolved.is_empty());
    }
}
