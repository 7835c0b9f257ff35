//! Runs the leader's decisions about volumes with a standby, and tells the nodes when their orders have changed.

pub(crate) mod requests;

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_api::pb::relay_request::What;
use cluster_api::{ApiErrorKind, pb};
use cluster_decide::storage::standby::{new_sets, next, orders_for};
use cluster_raft::{StateUpdate, Subscription};
use cluster_types::standby::Order;
use cluster_types::{Event, NodeId, NodeState, Object};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::control::{ControlService, connect_back};
use crate::core::Core;
use crate::relay;
use crate::request::IdempotencyKey;

/// The longest time between two decisions while any set exists.
const INTERVAL: Duration = Duration::from_millis(250);
/// The shortest time between two decisions.
const PAUSE: Duration = Duration::from_millis(10);
/// How often a node that has a part in a set and does not report is told again.
const WAKE_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the future is dropped.
pub(crate) async fn run(control: &ControlService) {
    let (core, mut waker) = (&control.core, Waker::default());
    let (_, mut feed) = core.raft.subscribe();
    loop {
        let has_work = decide(core).await;
        waker.wake(control);
        sleep(PAUSE).await;
        tokio::select! {
            change = next_change(&mut feed) => if change.is_none() { return },
            () = core.standbys.news.notified() => {}
            () = sleep(INTERVAL), if has_work => {}
        }
    }
}

/// Proposes the next changes, and returns whether there are or should be any sets.
async fn decide(core: &Core) -> bool {
    let decisions = core.with_standbys(|known, view| {
        let now = core.clock.now();
        let steps = view.standby_sets().map(|(named, set)| next(view, now, named, &known.facts(named.id, set)));
        Vec::from_iter(steps.chain(new_sets(view, now, rand::random())))
    });
    let decisions = decisions.unwrap_or_default();
    let has_work = !decisions.is_empty();
    for changes in decisions.into_iter().filter(|changes| !changes.is_empty()) {
        if let Err(error) = core.propose(IdempotencyKey::random(), changes).await {
            tracing::debug!(error = error.message, "a change of a standby was rejected, and will be planned again");
        }
    }
    has_work
}

/// Waits for a change that can affect a set. Returns `None` if the feed has ended.
async fn next_change(feed: &mut Subscription) -> Option<()> {
    let matters = |event: &Event| match &event.object {
        Object::Service(service) => !service.spec.settings.standbys.is_empty(),
        Object::Task(task) => !task.volumes.is_empty(),
        Object::Named(named) => named.content.volume().is_some() || named.content.standby().is_some(),
        Object::Cluster(_) | Object::Node(_) | Object::Network(_) => false,
    };
    loop {
        match feed.next().await? {
            StateUpdate::Applied(applied) if !applied.events.iter().any(matters) => {}
            StateUpdate::Applied(_) | StateUpdate::Resync => return Some(()),
        }
    }
}

/// Has nodes ask for their orders. A node that has any also asks once per second.
#[derive(Default)]
struct Waker {
    told: BTreeMap<NodeId, (Instant, Vec<Order>)>,
    requests: JoinSet<()>,
}

impl Waker {
    fn wake(&mut self, control: &ControlService) {
        while self.requests.try_join_next().is_some() {}
        let mut is_silent = BTreeMap::<NodeId, bool>::new();
        control.core.with_standbys(|known, view| {
            for (named, set) in view.standby_sets() {
                let reports = known.facts(named.id, set).reports;
                set.nodes().into_iter().for_each(|node| *is_silent.entry(node).or_default() |= !reports.contains_key(&node));
            }
        });
        let view = control.core.raft.view();
        self.told.retain(|node, _| is_silent.contains_key(node));
        for (node, is_silent) in is_silent {
            let orders = orders_for(&view, node);
            if self.told.get(&node).is_none_or(|(at, told)| *told != orders || (is_silent && at.elapsed() >= WAKE_INTERVAL)) {
                self.told.insert(node, (Instant::now(), orders));
                let control = control.clone();
                self.requests.spawn(async move { drop(wake(&control, node).await) });
            }
        }
    }
}

/// Has a node ask for its orders. Returns why it cannot store standby volumes, if it says so.
async fn wake(control: &ControlService, node: NodeId) -> Option<String> {
    let node = control.core.raft.view().node(node).filter(|node| node.status.state == NodeState::Ready)?.clone();
    let connection = connect_back::connect(control, &node, What::WakeStandbys(pb::WakeStandbys {})).await.ok()?;
    let error = match relay::wait_for_completion(connection).await {
        Ok(()) => None,
        Err(error) if error.kind == ApiErrorKind::Precondition => Some(error.message),
        Err(_) => return None,
    };
    control.core.with_standbys(|known, _| known.record_fitness(node.id, error.clone()));
    error
}
