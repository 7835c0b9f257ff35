//! A pool of prepared network namespaces, so that starting a container does not wait for the
//! kernel. They are fully configured except for their addresses.

use super::*;
use crate::naming::VXLAN_OVERHEAD;
use crate::{namespace, veth};
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::time::Duration;

/// The number of namespaces to keep ready. Creating one takes a fifth of a container's start time.
const POOL_SIZE: usize = 32;
/// The pool is refilled only after no namespace has been taken for this long, so that refilling
/// does not delay containers that are starting.
const REFILL_DELAY: Duration = Duration::from_millis(100);
/// The containers' MTU while the underlay's MTU is unknown.
const DEFAULT_MTU: u32 = 1500 - VXLAN_OVERHEAD;

/// The name of an empty file. The mount points of the namespaces are hard links to it.
pub(super) const BLANK_FILE: &str = "blank";

/// A namespace in the pool.
pub(super) struct PreparedNamespace {
    pub(super) index: u32,
    pub(super) inside: veth::ContainerInterface,
}

impl HostNetwork {
    /// Creates a namespace and reserves its index.
    pub(super) async fn prepare(&self, state: &mut State) -> Result<PreparedNamespace, NetworkError> {
        // Indexes are allocated round-robin, so that a new interface does not collide with one that
        // is still being destroyed.
        let mut index = state.last;
        loop {
            index = if index >= 0xf_ffff { 1 } else { index + 1 };
            if state.used.insert(index) {
                break;
            }
        }
        state.last = index;
        // Create the mount point as a hard link, which is cheaper than a new file: to allocate an
        // inode, ext4 has to skip all recently deleted ones. If linking fails, a new file is
        // created instead.
        let _ = std::fs::hard_link(self.shared.config.dir.join(BLANK_FILE), self.netns(index));
        match namespace::create(self.netns(index), self.veth_setup(index, mtu(state))).await {
            Ok(inside) => Ok(PreparedNamespace { index, inside }),
            Err(error) => {
                self.destroy(state, index).await;
                Err(error)
            }
        }
    }

    /// Returns the closure that creates a namespace's veth pair.
    pub(super) fn veth_setup(&self, index: u32, mtu: u32) -> impl namespace::NamespaceWork<veth::ContainerInterface> + use<> {
        let (shared, link) = (Arc::clone(&self.shared), self.veth_name(index));
        move || {
            let inside = veth::create_pair(&link, mtu, shared.host.as_raw_fd())?;
            namespace::enter(&shared.host)?;
            veth::set_up(&shared.links, &link, mtu).map(|()| inside)
        }
    }

    /// Runs `work` on the host's end of a veth pair, on a blocking thread.
    pub(super) async fn with_host_interface(
        &self,
        index: u32,
        work: impl FnOnce(&RouteSocket, &str) -> Result<(), NetworkError> + Send + 'static,
    ) -> Result<(), NetworkError> {
        let (shared, link) = (Arc::clone(&self.shared), self.veth_name(index));
        cluster_async::spawn_blocking(move || work(&shared.links, &link))
            .await
            .map_err(NetworkError::kernel("configuring a container's interface"))?
    }

    /// Destroys a namespace and its veth pair, and releases the index.
    pub(super) async fn destroy(&self, state: &mut State, index: u32) {
        let netns = self.netns(index);
        let end = move |host: &RouteSocket, link: &str| {
            veth::set_down(host, link);
            namespace::remove(&netns);
            Ok(())
        };
        if let Err(error) = self.with_host_interface(index, end).await {
            tracing::warn!(%error, "failed to remove a network namespace; it remains until the daemon restarts");
        }
        state.used.remove(&index);
    }

    /// Prepares namespaces in the background until the pool is full.
    pub(super) fn refill(&self, state: &mut State) {
        state.refills += 1;
        let (shared, turn) = (Arc::downgrade(&self.shared), state.refills);
        cluster_async::spawn(async move {
            tokio::time::sleep(REFILL_DELAY).await;
            while let Some(network) = shared.upgrade().map(|shared| Self { shared }) {
                let mut state = network.shared.state.lock().await;
                if state.closed || state.refills != turn || state.prepared.len() >= POOL_SIZE {
                    return;
                }
                match network.prepare(&mut state).await {
                    Ok(prepared) => state.prepared.insert(0, prepared),
                    Err(error) => {
                        tracing::warn!(%error, "failed to prepare a network namespace");
                        return;
                    }
                }
            }
        });
    }

    pub(super) fn veth_name(&self, index: u32) -> String {
        format!("{}{index:x}", self.shared.places.links)
    }

    /// Returns the name of the host's veth interface for the namespace at [`Attachment::netns`].
    #[must_use]
    pub fn link_to(&self, netns: &Path) -> Option<String> {
        index_of(netns).map(|index| self.veth_name(index))
    }

    pub(super) fn netns(&self, index: u32) -> PathBuf {
        self.shared.config.dir.join("netns").join(index.to_string())
    }
}

/// Returns the index of the namespace that is mounted at `netns`.
pub(super) fn index_of(netns: &Path) -> Option<u32> {
    netns.file_name()?.to_str()?.parse().ok()
}

/// Returns the containers' MTU.
pub(super) fn mtu(state: &State) -> u32 {
    state.underlay.as_ref().map_or(DEFAULT_MTU, |underlay| underlay.mtu.saturating_sub(VXLAN_OVERHEAD))
}
