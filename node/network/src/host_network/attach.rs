//! Attaches and detaches tasks: allocates and releases their network namespaces, addresses and
//! ports.

use std::time::Duration;

use cluster_async::compile_once;
use cluster_types::{Subnet, ViewKey};
use tokio::time::Instant;

use super::*;
use crate::fabric::{FabricEntry, RouteTarget, desired};
use crate::{namespace, veth};

/// How long to wait for more containers to stop before deleting conntrack entries. Each deletion
/// scans the whole table, which takes about 10 ms of CPU time even if it is empty.
const CONNTRACK_BATCH_DELAY: Duration = Duration::from_millis(200);
/// The maximum number of times that `CONNTRACK_BATCH_DELAY` is repeated while containers keep
/// stopping.
const MAX_CONNTRACK_BATCH_DELAYS: usize = 5;
/// How long to wait for the previous task to release an address, or for a network to appear in the
/// view.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(5);

impl HostNetwork {
    /// Creates a task's network namespace with its addresses and host-mode ports, and records its
    /// DNS settings. Repeated calls return the same attachment.
    ///
    /// # Errors
    /// Fails if a port is in use, if a kernel operation fails, or if an address is still in use or
    /// a network is still unknown after a few seconds.
    #[compile_once]
    pub async fn attach(
        &self,
        task: TaskId,
        addresses: &[TaskAddress],
        ports: &[PublishedPort],
        options: &AttachOptions,
    ) -> Result<Attachment, NetworkError> {
        let deadline = Instant::now() + ATTACH_TIMEOUT;
        loop {
            let moved = self.shared.moved.notified();
            tokio::pin!(moved);
            moved.as_mut().enable();
            let mut state = self.shared.state.lock().await;
            if let Some(record) = state.attached.get(&task) {
                return Ok(record.attachment.clone());
            }
            match self.check_attachable(&state, addresses, options) {
                Ok(subnets) => {
                    let desired = Attachment {
                        netns: PathBuf::new(),
                        addresses: addresses.to_vec(),
                        ports: ports.to_vec(),
                        options: options.clone(),
                    };
                    let result = self.create_attachment(&mut state, task, desired, &subnets).await;
                    self.refill(&mut state);
                    return result;
                }
                Err(error) if state.closed || Instant::now() >= deadline => return Err(error),
                Err(_) => drop(state),
            }
            self.shared.wanted_back.notify_one();
            let _ = tokio::time::timeout_at(deadline, moved).await;
        }
    }

    /// Releases a task's network resources, if it has any. Its conntrack entries are deleted
    /// shortly afterwards, and its addresses are not reused on this host until then.
    ///
    /// # Errors
    /// Fails if the rules cannot be written. The namespace is removed regardless.
    #[compile_once]
    pub async fn detach(&self, task: TaskId) -> Result<(), NetworkError> {
        let mut state = self.shared.state.lock().await;
        let addresses = state.attached.get(&task).map(|record| record.attachment.addresses.clone()).unwrap_or_default();
        self.releasing_addresses().extend(addresses.iter().map(|has| (has.address, task)));
        let had_ports = self.remove_attachment(&mut state, task).await;
        if !addresses.is_empty() {
            self.spawn_conntrack_flush();
        }
        if had_ports { self.write_rules(&mut state).await } else { Ok(()) }
    }

    /// Changes the addresses of a running container. Connections that use an unchanged address are
    /// preserved.
    #[compile_once]
    pub async fn readdress(&self, task: TaskId, addresses: &[TaskAddress]) -> Result<(), NetworkError> {
        let mut state = self.shared.state.lock().await;
        let old = state.attached.get(&task).cloned().ok_or(NetworkError::NotAttached)?;
        let record = AttachmentRecord { attachment: Attachment { addresses: addresses.to_vec(), ..old.attachment.clone() }, ..old.clone() };
        self.shared.task_store.save(task, &record)?;
        veth::delete(&self.shared.handle, &self.veth_name(old.index)).await;
        self.routes(&old).iter().for_each(|route| _ = state.fabric.entries.remove(route));
        self.shared.askers.write().unwrap_or_else(PoisonError::into_inner).retain(|_, requester| requester.task != task);
        self.register_dns_client(task, &record.attachment);
        state.attached.insert(task, record);
        self.recreate_veth(&mut state, task).await?;
        self.write_rules(&mut state).await?;
        drop(state);
        let lost = old.attachment.addresses.iter().filter(|has| !addresses.contains(has));
        self.flush_conntrack(lost.map(|has| has.address).collect(), FlushScope::Active).await;
        Ok(())
    }

    /// Deletes the conntrack entries of released addresses in the background, because it is slow.
    /// Deletions run one at a time, so addresses released in the meantime are batched.
    fn spawn_conntrack_flush(&self) {
        let network = self.clone();
        cluster_async::spawn(async move {
            let _turn = network.shared.forgetting.lock().await;
            if network.releasing_addresses().is_empty() {
                return;
            }
            network.wait_for_more_detaches().await;
            let gone: BTreeSet<Ipv4Addr> = network.releasing_addresses().keys().copied().collect();
            network.flush_conntrack(gone.clone(), FlushScope::Active).await;
            network.releasing_addresses().retain(|address, _| !gone.contains(address));
            network.shared.moved.notify_waiters();
        });
    }

    /// Waits for more containers to stop, unless a task is waiting for an address.
    async fn wait_for_more_detaches(&self) {
        for _ in 0..MAX_CONNTRACK_BATCH_DELAYS {
            let before = self.releasing_addresses().len();
            if tokio::time::timeout(CONNTRACK_BATCH_DELAY, self.shared.wanted_back.notified()).await.is_ok()
                || self.releasing_addresses().len() == before
            {
                return;
            }
        }
    }

    fn releasing_addresses(&self) -> std::sync::MutexGuard<'_, BTreeMap<Ipv4Addr, TaskId>> {
        self.shared.leaving.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that the addresses are free, and returns the subnet of each one's network. The first
    /// subnet is needed, and waited for, only to imitate a bridge.
    pub(super) fn check_attachable(
        &self,
        state: &State,
        addresses: &[TaskAddress],
        options: &AttachOptions,
    ) -> Result<Vec<Option<Subnet>>, NetworkError> {
        if state.closed {
            return Err(NetworkError::Closed);
        }
        for TaskAddress { address, .. } in addresses {
            let owner = self.dns_client(*address).map(|requester| requester.task);
            if let Some(task) = owner.or_else(|| self.releasing_addresses().get(address).copied()) {
                return Err(NetworkError::AddressTaken { address: *address, task });
            }
        }
        let subnets = self.subnets_of(addresses);
        match addresses.iter().zip(&subnets).skip(usize::from(!options.imitates_bridge)).find(|(_, subnet)| subnet.is_none()) {
            Some((has, _)) => Err(NetworkError::UnknownNetwork(has.network)),
            None => Ok(subnets),
        }
    }

    fn subnets_of(&self, addresses: &[TaskAddress]) -> Vec<Option<Subnet>> {
        let view = self.view();
        let subnet = |has: &TaskAddress| match view.get(&ViewKey::Network(has.network)).map(|item| &**item) {
            Some(ViewItem::Network(network)) => Some(network.subnet),
            _ => None,
        };
        addresses.iter().map(subnet).collect()
    }

    /// Creates the attachment that `desired` describes, filling in the namespace and the allocated
    /// host-mode port numbers.
    async fn create_attachment(
        &self,
        state: &mut State,
        task: TaskId,
        desired: Attachment,
        subnets: &[Option<Subnet>],
    ) -> Result<Attachment, NetworkError> {
        let held = state.take_ports(&desired.ports)?;
        let prepared = match state.prepared.pop() {
            Some(prepared) => prepared,
            None => self.prepare(state).await?,
        };
        let index = prepared.index;
        let attachment = Attachment { netns: self.netns(index), ports: held.iter().map(|held| held.port).collect(), ..desired };
        let record = AttachmentRecord { index, attachment: attachment.clone(), resolved: ResolvedReplicas::new() };
        self.register_dns_client(task, &attachment);
        state.attached.insert(task, record.clone());
        let has_ports = !held.is_empty();
        if has_ports {
            state.held.insert(task, held);
        }
        let mut result = self.configure_addresses(state, task, prepared.inside, &record, subnets).await;
        if has_ports && result.is_ok() {
            result = self.write_rules(state).await;
        }
        if let Err(error) = result.and_then(|()| self.shared.task_store.save(task, &record)) {
            self.remove_attachment(state, task).await;
            return Err(error);
        }
        Ok(attachment)
    }

    /// Assigns the addresses inside the container and adds the host's routes to them.
    async fn configure_addresses(
        &self,
        state: &mut State,
        task: TaskId,
        inside: veth::ContainerInterface,
        record: &AttachmentRecord,
        subnets: &[Option<Subnet>],
    ) -> Result<(), NetworkError> {
        let (mtu, addresses, subnets) = (pool::mtu(state), record.attachment.addresses.clone(), subnets.to_vec());
        let shows_prefix = record.attachment.options.imitates_bridge;
        let equip = move |host: &RouteSocket, link: &str| {
            veth::assign_addresses(&inside, mtu, &addresses, &subnets, shows_prefix)?;
            if mtu != inside.mtu {
                veth::set_up(host, link, mtu)?;
            }
            veth::add_host_routes(host, link, &addresses)
        };
        self.with_host_interface(record.index, equip).await?;
        state.fabric.entries.extend(self.routes(record));
        state.ipv6.links.remove(&self.veth_name(record.index));
        self.attach_ipv6(state, task).await
    }

    /// Returns the host's routes to a container.
    pub(super) fn routes(&self, record: &AttachmentRecord) -> Vec<FabricEntry> {
        let link = self.veth_name(record.index);
        let route = |has: &TaskAddress| FabricEntry::Route {
            table: MAIN_TABLE,
            destination: desired::host_prefix(has.address),
            target: RouteTarget::Container(link.clone()),
        };
        record.attachment.addresses.iter().map(route).collect()
    }

    /// Removes a task's attachment. Returns whether any ports were released.
    pub(super) async fn remove_attachment(&self, state: &mut State, task: TaskId) -> bool {
        if let Some(record) = state.attached.remove(&task) {
            self.shared.task_store.remove(task);
            self.resolved_replicas().remove(&task);
            // The kernel removes the routes together with the interface.
            for route in self.routes(&record) {
                state.fabric.entries.remove(&route);
                state.fabric.entries.remove(&FabricEntry::Ipv6(Box::new(route)));
            }
            state.ipv6.links.remove(&self.veth_name(record.index));
            self.destroy(state, record.index).await;
            let mut askers = self.shared.askers.write().unwrap_or_else(PoisonError::into_inner);
            askers.retain(|_, requester| requester.task != task);
        }
        state.held.remove(&task).is_some()
    }

    pub(super) fn register_dns_client(&self, task: TaskId, attachment: &Attachment) {
        let addresses = &attachment.addresses;
        let networks = addresses.iter().map(|has| has.network).collect();
        let requester = DnsClient { task, networks, attachment: Arc::new(attachment.clone()) };
        let mut askers = self.shared.askers.write().unwrap_or_else(PoisonError::into_inner);
        askers.extend(addresses.iter().map(|has| (has.address, requester.clone())));
    }

    /// Recreates a container's veth pair after it was deleted.
    pub(super) async fn recreate_veth(&self, state: &mut State, task: TaskId) -> Result<(), NetworkError> {
        let Some(record) = state.attached.get(&task).cloned() else { return Ok(()) };
        let subnets = self.subnets_of(&record.attachment.addresses);
        let inside = namespace::run_in(record.attachment.netns.clone(), self.veth_setup(record.index, pool::mtu(state))).await?;
        self.configure_addresses(state, task, inside, &record, &subnets).await
    }
}
