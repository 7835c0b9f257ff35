//! The settings of a manager, and the node-level services that the daemon provides to it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::clock::{Clock, SystemClock};
use crate::prober::Prober;
use crate::tag_resolver::TagResolver;

/// The default validity period of node certificates: 90 days, as in Swarm.
const DEFAULT_CERTIFICATE_LIFETIME: Duration = Duration::from_secs(90 * 86_400);

/// The configuration of a manager.
#[derive(Clone)]
pub struct ManagerConfig {
    /// The validity period of the certificates that the manager issues.
    pub certificate_lifetime: Duration,
    /// The source of time.
    pub clock: Arc<dyn Clock>,
    /// The time that agents may need to reconnect, if this manager becomes leader without having
    /// seen another leader since it started. Agents need this time because they back off while the
    /// cluster is down or has no managers.
    pub search: Duration,
    /// Probes the overlay network for joining nodes. If `None`, nodes join without a probe.
    pub prober: Option<Arc<dyn Prober>>,
    /// Resolves image tags to digests. If `None`, service images are not pinned.
    pub tags: Option<Arc<dyn TagResolver>>,
    /// The directory for the history of usage and events, and for the cluster's last time. If `None`, neither is stored.
    pub history_dir: Option<PathBuf>,
}

impl Default for ManagerConfig {
    fn default() -> Self {
        let clock = Arc::new(SystemClock::default());
        Self {
            certificate_lifetime: DEFAULT_CERTIFICATE_LIFETIME,
            clock,
            search: Duration::ZERO,
            prober: None,
            tags: None,
            history_dir: None,
        }
    }
}
