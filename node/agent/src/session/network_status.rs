//! The data path updates that a session sends to the manager: the applied view versions, the
//! draining containers and the data path's status.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use cluster_api::pb;
use cluster_api::pb::agent_message::Item as Say;
use cluster_types::{Demands, NodeNetwork};
use tokio::sync::watch;

use crate::applier::{ViewSender, ViewStamp};
use crate::data_path::DataPath;

pub(super) struct NetworkStatusUpdates {
    session: u64,
    applied: watch::Receiver<ViewStamp>,
    report: watch::Receiver<NodeNetwork>,
    answering: watch::Receiver<BTreeSet<Ipv4Addr>>,
    awaited: watch::Receiver<Vec<String>>,
    demands: watch::Receiver<Demands>,
}

impl NetworkStatusUpdates {
    /// Creates the updates for one session. The current status of the data path is always sent at
    /// the start.
    pub(super) fn new(session: u64, views: &ViewSender, data_path: &dyn DataPath) -> Self {
        let (mut report, mut answering) = (data_path.report(), data_path.draining());
        // The manager assumes that a new session has no draining containers, so the set only needs
        // to be sent if it is not empty.
        if answering.borrow().is_empty() {
            answering.mark_unchanged();
        } else {
            answering.mark_changed();
        }
        report.mark_unchanged();
        if report.has_changed().is_ok() {
            report.mark_changed();
        }
        // The demand may have changed since the session's first message.
        let mut demands = data_path.demands();
        if !demands.borrow().is_empty() {
            demands.mark_changed();
        }
        Self { session, applied: views.applied(), report, answering, awaited: data_path.awaited_services(), demands }
    }

    /// Waits for the next update. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Say {
        loop {
            tokio::select! {
                // Poll the draining set first. If a view removed containers that are still
                // draining, they must be reported before that view is acknowledged.
                biased;
                Ok(()) = self.answering.changed() => {
                    let addresses = self.answering.borrow_and_update().iter().map(ToString::to_string).collect();
                    return Say::Answering(pb::Answering { addresses });
                }
                Ok(()) = self.awaited.changed() => return Say::Wake(pb::WakeServices { names: self.awaited.borrow_and_update().clone() }),
                Ok(()) = self.demands.changed() => return Say::Demands((&*self.demands.borrow_and_update()).into()),
                Ok(()) = self.report.changed() => return Say::Network((&*self.report.borrow_and_update()).into()),
                Ok(()) = self.applied.changed() => {
                    // If the draining set changed after its branch was polled, report it first and
                    // acknowledge the view afterward.
                    if self.answering.has_changed().unwrap_or_default() {
                        self.applied.mark_changed();
                        continue;
                    }
                    let ViewStamp { session, version } = *self.applied.borrow_and_update();
                    if session == self.session {
                        return Say::NetworkApplied(pb::NetworkApplied { version: version.0 });
                    }
                }
                else => std::future::pending().await,
            }
        }
    }
}
