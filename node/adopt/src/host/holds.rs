//! The ports that adoptions hold on this host. A hold ends by itself unless it is extended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_network::hold::{PortHold, Ports};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::Version;

/// How long a hold outlasts its last extension. This covers a change of leader and the restart of a daemon.
const HOLD_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Entry {
    /// The newest version of the adoption that has changed the hold.
    version: Version,
    active: Option<(PortHold, Instant)>,
}

/// The holds by the names of their adoptions.
pub(super) struct Holds {
    tag: String,
    entries: Arc<Mutex<BTreeMap<String, Entry>>>,
}

impl Holds {
    pub(super) fn new(tag: &str) -> Self {
        Self { tag: tag.to_owned(), entries: Arc::default() }
    }

    pub(super) async fn extend(&self, name: &str, version: Version, ports: Ports) -> Result<()> {
        let mut entries = self.entries.lock().await;
        let entry = current(&mut entries, name, version)?;
        let (hold, end) = entry.active.get_or_insert_with(|| (PortHold::new(&self.tag, name, ports), Instant::now()));
        *end = Instant::now() + HOLD_TIMEOUT;
        cluster_async::spawn(expire(Arc::clone(&self.entries), name.to_owned(), *end));
        Ok(hold.extend(HOLD_TIMEOUT).await?)
    }

    /// Also removes the rules of a hold that an earlier daemon has started.
    pub(super) async fn release(&self, name: &str, version: Version, ports: Ports) -> Result<()> {
        let mut entries = self.entries.lock().await;
        let active = current(&mut entries, name, version)?.active.take();
        Ok(active.map_or_else(|| PortHold::new(&self.tag, name, ports), |(hold, _)| hold).release().await?)
    }
}

fn current<'e>(entries: &'e mut BTreeMap<String, Entry>, name: &str, version: Version) -> Result<&'e mut Entry> {
    let entry = entries.entry(name.to_owned()).or_default();
    ensure!(entry.version <= version, "a later step of the adoption has begun");
    entry.version = version;
    Ok(entry)
}

async fn expire(entries: Arc<Mutex<BTreeMap<String, Entry>>>, name: String, end: Instant) {
    tokio::time::sleep_until(end).await;
    let mut entries = entries.lock().await;
    if let Some((hold, _)) = entries.get_mut(&name).and_then(|entry| entry.active.take_if(|(_, current)| *current == end)) {
        tracing::warn!(adoption = name, "releasing the ports of an adoption that has stopped extending their hold");
        hold.release().await.unwrap_or_else(|error| tracing::warn!(%error, "failed to remove the rules of a hold"));
    }
}
