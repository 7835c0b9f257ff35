//! The agent's interface for upgrading the node's binary. The daemon implements the upgrade, and
//! the agent only relays the data.

use async_trait::async_trait;
use cluster_runtime::{Execution, RuntimeError};

/// Starts the process that receives a new binary.
#[async_trait]
pub trait Upgrader: Send + Sync {
    /// Starts a process that reads the binary with this SHA-256 digest from its input. Without a
    /// digest, the process only reports the running version.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    async fn start_upgrade(&self, digest: Option<&str>) -> Result<Execution, RuntimeError>;
}

/// An implementation that rejects every upgrade, for agents without a real host.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoUpgrader;

#[async_trait]
impl Upgrader for NoUpgrader {
    async fn start_upgrade(&self, _: Option<&str>) -> Result<Execution, RuntimeError> {
        Err(RuntimeError::Failed("this agent has no binary to upgrade".to_owned()))
    }
}
