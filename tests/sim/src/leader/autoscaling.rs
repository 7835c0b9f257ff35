//! Models the leader's autoscaling. Every container is busy for the first 20 seconds of each minute.

use cluster_decide::services::autoscale::{self, Autoscaler, Counters};
use cluster_types::scaling::RouterLoad;

use crate::context::Context;
use crate::manager::Manager;

const INTERVAL_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct Autoscaling {
    autoscaler: Autoscaler,
    next_round: u64,
}

impl Manager {
    pub(super) fn run_autoscaling(&mut self, context: &mut Context) {
        let now = self.clock_reading(context.now);
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.autoscaling.next_round <= context.now) else { return };
        leader.autoscaling.next_round = context.now + INTERVAL_MS;
        let (view, busy_ms) = (self.state.view(), context.now / 60_000 * 20_000 + (context.now % 60_000).min(20_000));
        let reachable = leader.sessions.values().flat_map(|session| view.tasks_on_node(session.node));
        let tasks = reachable.map(|task| (task.id, (context.now * 1_000_000, busy_ms * 1_000_000))).collect();
        let load = |name: &str| RouterLoad {
            at_us: context.now * 1_000,
            requests: context.requests.get(name).copied().unwrap_or_default(),
            ..RouterLoad::default()
        };
        let sleepers = || view.services().filter(|service| service.spec.starts_on_request());
        let routers = leader
            .sessions
            .values()
            .flat_map(|it| sleepers().map(move |service| ((it.node, service.id), load(&service.spec.name))))
            .collect();
        let decisions = leader.autoscaling.autoscaler.step(&view, &Counters { tasks, routers, ..Counters::default() }, now);
        autoscale::changes(&view, &decisions).into_iter().for_each(|change| self.report_node(change, context));
    }
}
