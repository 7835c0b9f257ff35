//! Invariant: a new overlay stage is compatible with the stage of every node that is not down. Each
//! of the two accepts what the other sends.

use std::collections::BTreeMap;

use cluster_decide::Plan;
use cluster_state::View;
use cluster_types::overlay::OverlayStage;
use cluster_types::{Change, NodeId, NodeState, Object};

use super::CheckResult;

/// The newest stage that each node has applied.
#[derive(Default)]
pub(crate) struct Stages(BTreeMap<NodeId, OverlayStage>);

impl Stages {
    pub(crate) fn applied(&mut self, node: NodeId, stage: Option<OverlayStage>) {
        self.0.extend(stage.filter(|stage| self.0.get(&node).is_none_or(|known| known.number < stage.number)).map(|stage| (node, stage)));
    }

    pub(super) fn check_plan(&self, view: &View, plan: &Plan) -> CheckResult {
        let next = plan.changes.iter().find_map(|change| match change {
            Change::Update { object: Object::Cluster(cluster), .. } => Some(cluster.overlay.as_ref()?.stage),
            _ => None,
        });
        let Some((current, next)) = view.cluster().and_then(|cluster| Some((cluster.overlay.as_ref()?.stage, next?))) else {
            return Ok(());
        };
        for node in view.nodes().filter(|node| node.status.state != NodeState::Down) {
            // A node that has just returned may be far behind, and a deposed leader's plan is never committed.
            let own = self.0.get(&node.id).filter(|own| own.number <= current.number && current.number - own.number <= 1);
            if let Some(own) = own.filter(|own| !accepts(**own, next) || !accepts(next, **own)) {
                return Err(format!("{next:?} would cut off {}, which has {own:?}", node.description.hostname));
            }
        }
        Ok(())
    }
}

fn accepts(receiver: OverlayStage, sender: OverlayStage) -> bool {
    receiver.accepted().any(|transport| transport == sender.sending)
}

pub(super) fn check_settled(view: &View) -> CheckResult {
    let progress = view.cluster().and_then(|cluster| cluster_decide::networking::overlay::progress(view, cluster.overlay.as_ref()?));
    progress.map_or(Ok(()), |progress| Err(format!("the overlay is still {progress}")))
}
