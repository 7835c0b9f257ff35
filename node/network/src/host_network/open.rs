//! Opens the host's network at startup: restores the state of the previous daemon and removes
//! orphaned resources.

use std::fs::File;
use std::path::Path;

use cluster_async::compile_once;

use super::*;
use crate::namespace;
use crate::netlink_monitor::NetlinkMonitor;

impl HostNetwork {
    /// Restores the attachments and the last view of the previous daemon, and reconciles the kernel
    /// with them.
    ///
    /// # Errors
    /// Fails if the kernel, `nft` or the state directory cannot be used.
    #[compile_once]
    pub async fn open(config: NetworkConfig) -> Result<Self, NetworkError> {
        let task_store = AttachmentStore::open(config.dir.join("attachments"))?;
        std::fs::create_dir_all(config.dir.join("netns")).map_err(NetworkError::file("creating the network namespaces directory"))?;
        // Errors are ignored, because a full disk must not prevent the daemon from adopting its
        // running containers.
        let _ = File::create_new(config.dir.join(pool::BLANK_FILE));
        let handle = connect()?;
        let news = NetlinkMonitor::open()?;
        let saved = SavedView::in_dir(&config.dir);
        let last = saved.load();
        let told = Arc::new(last.view());
        let saved_local = SavedView::local_in(&config.dir);
        let local = saved_local.load().view();
        let shared = HostNetworkInner {
            places: KernelNames::of(&config.tag),
            task_store,
            saved,
            saved_local,
            host: File::open("/proc/thread-self/ns/net").map_err(NetworkError::file("opening the host's network namespace"))?,
            handle,
            links: RouteSocket::open()?,
            rules: Arc::new(Mutex::new(Netfilter::open()?)),
            transactions: AtomicU32::new(0),
            firewall: Mutex::new(FirewallState::new(&config.tag)),
            checker: Mutex::default(),
            upstreams: Upstreams::of_host(),
            connections: Arc::new(Netfilter::open()?),
            underlay: StdMutex::new(last.underlay),
            distant: watch::Sender::default(),
            view: watch::Sender::new(local::merge_views(Arc::clone(&told), &local)),
            is_alone: AtomicBool::new(false),
            queried: watch::Sender::default(),
            doubts: watch::Sender::default(),
            askers: RwLock::default(),
            resolved: StdMutex::default(),
            leaving: StdMutex::default(),
            forgetting: Mutex::default(),
            wanted_back: Notify::new(),
            report: watch::Sender::default(),
            moved: Notify::new(),
            state: Mutex::new(State {
                told,
                local,
                forwarding: Forwarding::in_dir(&config.dir),
                host_ports: HostPorts::in_dir(&config.dir),
                ..State::default()
            }),
            config,
        };
        let network = Self { shared: Arc::new(shared) };
        {
            let mut state = network.shared.state.lock().await;
            network.adopt(&mut state).await?;
            network.adopt_ipv6(&mut state).await?;
            kernel::add_resolver(&network.shared.handle).await?;
            if let Err(error) = network.reconcile(&mut state).await {
                // The interface may not be up yet. The drift check retries.
                tracing::warn!(%error, "failed to apply the last known network state; retrying");
            }
            network.refill(&mut state);
        }
        network.spawn_drift_check(news);
        network.watch_firewalls();
        network.spawn_tunnel_probes();
        Ok(network)
    }

    /// Restores the recorded attachments whose namespace still exists, and removes all other
    /// namespace files and veth interfaces of this daemon.
    async fn adopt(&self, state: &mut State) -> Result<(), NetworkError> {
        for (task, record) in self.shared.task_store.load()? {
            if !namespace::is_alive(&record.attachment.netns) {
                namespace::remove(&record.attachment.netns);
                self.shared.task_store.remove(task);
                continue;
            }
            state.used.insert(record.index);
            let ports = &record.attachment.ports;
            if !ports.is_empty() {
                state.held.insert(task, ports.iter().filter_map(|port| ReservedPort::reserve(*port).ok()).collect());
            }
            self.register_dns_client(task, &record.attachment);
            self.resolved_replicas().insert(task, record.resolved.clone());
            state.attached.insert(task, record);
        }
        let owned: BTreeSet<&Path> = state.attached.values().map(|record| record.attachment.netns.as_path()).collect();
        let files =
            std::fs::read_dir(self.shared.config.dir.join("netns")).map_err(NetworkError::file("listing the network namespaces"))?;
        let files = Vec::from_iter(files.flatten().map(|file| file.path()));
        // The kernel destroys interfaces in the background, so the indexes of the previous daemon are not yet free.
        state.last = files.iter().filter_map(|path| pool::index_of(path)).max().unwrap_or(0);
        files.iter().filter(|path| !owned.contains(path.as_path())).for_each(|path| namespace::remove(path));
        let links: BTreeSet<String> = state.attached.values().map(|record| self.veth_name(record.index)).collect();
        let seen = kernel::read_interfaces(&self.shared.handle, &self.shared.places).await?;
        for stray in seen.links.keys().filter(|name| name.starts_with(&self.shared.places.links) && !links.contains(*name)) {
            crate::veth::delete(&self.shared.handle, stray).await;
        }
        Ok(())
    }
}

/// Opens an rtnetlink connection that runs on a dedicated thread until the handle is dropped.
///
/// It needs its own thread because even listing interfaces waits for a kernel lock, and the kernel
/// holds that lock for a third of a second while hundreds of namespaces are destroyed. Blocking an
/// async worker for that long would delay the daemon's heartbeats.
fn connect() -> Result<rtnetlink::Handle, NetworkError> {
    let (connection, handle, _) = rtnetlink::new_connection().map_err(NetworkError::kernel("opening a netlink socket"))?;
    let served = std::thread::Builder::new().name("netlink".to_owned()).spawn(|| futures::executor::block_on(connection));
    served.map(|_| handle).map_err(NetworkError::kernel("starting the netlink thread"))
}
