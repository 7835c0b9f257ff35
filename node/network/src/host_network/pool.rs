//! Prepared namespaces: some always wait, so that a start does not wait for the kernel. They have everything but addresses.

use super::*;
use crate::places::OVERHEAD;
use crate::{link, namespace};
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::time::Duration;

/// Namespaces that wait for a container. To make one is a fifth of a start.
const PREPARED: usize = 32;
/// The containers that took some start first: new ones are made when none was asked for so long.
const AFTERWARDS: Duration = Duration::from_millis(100);
/// The largest packet of containers where the host's is not known yet.
const USUAL_MTU: u32 = 1500 - OVERHEAD;

/// An empty file. The places where namespaces are mounted are further names of it.
pub(super) const BLANK: &str = "blank";

/// A namespace that waits.
pub(super) struct Prepared {
    pub(super) index: u32,
    pub(super) inside: link::Inside,
}

impl HostNetwork {
    /// Makes one more namespace and marks its number used.
    pub(super) async fn prepare(&self, state: &mut State) -> Result<Prepared, NetworkError> {
        // Numbers go round: a link that is still on its way out does not stand in a new one's.
        let mut index = state.last;
        loop {
            index = if index >= 0xf_ffff { 1 } else { index + 1 };
            if state.used.insert(index) {
                break;
            }
        }
        state.last = index;
        // A new file costs ext4 a search past all that were deleted of late. Where this fails, one is made all the same.
        let _ = std::fs::hard_link(self.shared.config.dir.join(BLANK), self.netns(index));
        match namespace::create(self.netns(index), self.plugging(index, mtu(state))).await {
            Ok(inside) => Ok(Prepared { index, inside }),
            Err(error) => {
                self.destroy(state, index).await;
                Err(error)
            }
        }
    }

    /// What gives a namespace its link.
    pub(super) fn plugging(&self, index: u32, mtu: u32) -> impl namespace::Work<link::Inside> + use<> {
        let (shared, link) = (Arc::clone(&self.shared), self.link(index));
        move || {
            let inside = link::plug(&link, mtu, shared.host.as_raw_fd())?;
            namespace::enter(&shared.host)?;
            link::raise(&shared.links, &link, mtu).map(|()| inside)
        }
    }

    /// Works on the host's end of a link, on a thread that may wait.
    pub(super) async fn at_link(
        &self,
        index: u32,
        work: impl FnOnce(&RouteSocket, &str) -> Result<(), NetworkError> + Send + 'static,
    ) -> Result<(), NetworkError> {
        let (shared, link) = (Arc::clone(&self.shared), self.link(index));
        tokio::task::spawn_blocking(move || work(&shared.links, &link)).await.map_err(NetworkError::kernel("changing a link"))?
    }

    /// Ends a namespace and its link, and gives the number back.
    pub(super) async fn destroy(&self, state: &mut State, index: u32) {
        let netns = self.netns(index);
        let end = move |host: &RouteSocket, link: &str| {
            link::lower(host, link);
            namespace::remove(&netns);
            Ok(())
        };
        if let Err(error) = self.at_link(index, end).await {
            tracing::warn!(%error, "a network namespace stays until the daemon starts again");
        }
        state.used.remove(&index);
    }

    /// Prepares namespaces in the background until enough wait.
    pub(super) fn refill(&self, state: &mut State) {
        state.refills += 1;
        let (shared, turn) = (Arc::downgrade(&self.shared), state.refills);
        tokio::spawn(async move {
            tokio::time::sleep(AFTERWARDS).await;
            while let Some(network) = shared.upgrade().map(|shared| Self { shared }) {
                let mut state = network.shared.state.lock().await;
                if state.closed || state.refills != turn || state.prepared.len() >= PREPARED {
                    return;
                }
                match network.prepare(&mut state).await {
                    Ok(prepared) => state.prepared.insert(0, prepared),
                    Err(error) => {
                        tracing::warn!(%error, "no network namespace could be prepared");
                        return;
                    }
                }
            }
        });
    }

    pub(super) fn link(&self, index: u32) -> String {
        format!("{}{index:x}", self.shared.places.links)
    }

    /// The host's end of the link into a namespace that [`Attachment::netns`] names.
    #[must_use]
    pub fn link_to(&self, netns: &Path) -> Option<String> {
        let index = netns.file_name()?.to_str()?.parse().ok()?;
        Some(self.link(index))
    }

    pub(super) fn netns(&self, index: u32) -> PathBuf {
        self.shared.config.dir.join("netns").join(index.to_string())
    }
}

/// The largest packet of containers.
pub(super) fn mtu(state: &State) -> u32 {
    state.underlay.as_ref().map_or(USUAL_MTU, |underlay| underlay.mtu.saturating_sub(OVERHEAD))
}
