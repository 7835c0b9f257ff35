//! Gives nodes all endpoints of a divided service when their traffic calls for it.

use std::time::Duration;

use crate::core::Core;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the future is dropped. It sleeps while no node uses a divided service.
pub(super) async fn run(core: &Core) {
    loop {
        core.demand_reported.notified().await;
        while !core.whole_services().is_empty() {
            // Nodes whose traffic begins together should be judged together.
            tokio::time::sleep(INTERVAL).await;
            let gaining = core.whole_services().rebalance(&core.raft.view(), core.clock.now());
            core.sessions.wake(gaining);
        }
    }
}
