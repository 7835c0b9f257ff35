//! What a session tells of the data path beside the tasks: which views were applied, and how it is.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use cluster_api::pb;
use cluster_api::pb::agent_message::Item as Say;
use cluster_types::NodeNetwork;
use tokio::sync::watch;

use crate::applier::{Applied, Views};
use crate::data_path::DataPath;

pub(super) struct News {
    session: u64,
    applied: watch::Receiver<Applied>,
    report: watch::Receiver<NodeNetwork>,
    answering: watch::Receiver<BTreeSet<Ipv4Addr>>,
}

impl News {
    /// The news of one session. It begins with how the data path is.
    pub(super) fn of(session: u64, views: &Views, data_path: &dyn DataPath) -> Self {
        let (mut report, mut answering) = (data_path.report(), data_path.answering());
        // A new session knows of nobody.
        if answering.borrow().is_empty() {
            answering.mark_unchanged();
        } else {
            answering.mark_changed();
        }
        report.mark_unchanged();
        if report.has_changed().is_ok() {
            report.mark_changed();
        }
        Self { session, applied: views.applied(), report, answering }
    }

    /// Waits for the next one. Nothing is lost when it is dropped before.
    pub(super) async fn next(&mut self) -> Say {
        loop {
            tokio::select! {
                // First whom a view has taken away and who still answers, then that it is applied.
                biased;
                Ok(()) = self.answering.changed() => {
                    let addresses = self.answering.borrow_and_update().iter().map(ToString::to_string).collect();
                    return Say::Answering(pb::Answering { addresses });
                }
                Ok(()) = self.report.changed() => return Say::Network((&*self.report.borrow_and_update()).into()),
                Ok(()) = self.applied.changed() => {
                    // It may have come between the two looks.
                    if self.answering.has_changed().unwrap_or_default() {
                        self.applied.mark_changed();
                        continue;
                    }
                    let Applied { session, version } = *self.applied.borrow_and_update();
                    if session == self.session {
                        return Say::NetworkApplied(pb::NetworkApplied { version: version.0 });
                    }
                }
                else => std::future::pending().await,
            }
        }
    }
}
