//! What a host does while no manager tells it which others are lost: it asks them itself, and leaves out those that it does not reach.

use std::sync::atomic::Ordering;

use super::*;
use crate::echo;

impl HostNetwork {
    /// Says whether the managers are away: views then stay as they are, however many hosts are lost.
    pub fn set_alone(&self, is_alone: bool) {
        self.shared.is_alone.store(is_alone, Ordering::Relaxed);
    }

    /// Asks the other hosts that are to be asked, and carries out what their answers mean.
    pub(super) async fn ask_hosts(&self) {
        let is_alone = self.shared.is_alone.load(Ordering::Relaxed);
        let asked = {
            let State { silence, told, .. } = &mut *self.shared.state.lock().await;
            silence.whom_to_ask(told, is_alone)
        };
        let mut answered = BTreeSet::new();
        if !asked.is_empty() {
            let hosts = asked.clone();
            match tokio::task::spawn_blocking(move || echo::answering(&hosts)).await {
                Ok(Ok(hosts)) => answered = hosts,
                error => return tracing::debug!(?error, "the other hosts could not be asked"),
            }
        }
        let mut state = self.shared.state.lock().await;
        state.silence.hear(&asked, &answered, is_alone);
        self.leave_out(&mut state).await;
    }

    /// Applies the view anew where other hosts are silent now than when it was applied.
    async fn leave_out(&self, state: &mut State) {
        let (old, new) = (self.view(), state.view());
        if state.closed || Arc::ptr_eq(&old, &new) || old == new {
            return;
        }
        tracing::warn!("without managers, this host chooses which others it sends connections to: those that answer");
        self.shared.view.send_replace(Arc::clone(&new));
        if let Err(error) = self.settle(state).await {
            tracing::warn!(%error, "the network is not as the last view wants it yet");
        }
        self.forget_connections(gone(&old, &new), Which::LedByUdp).await;
    }
}
