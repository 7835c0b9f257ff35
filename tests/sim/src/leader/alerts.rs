//! Models the leader's alerting. A message arrives one tick before the leader learns of it, so the
//! leader can fail in between.

use cluster_decide::reports::alerts::{self, Alerter, Delivery, NodeReading, Readings};
use cluster_types::alert::DeliveryError;
use cluster_types::{Entry, EntryMode, NodeState};

use crate::context::Context;
use crate::manager::Manager;

const EVALUATION_INTERVAL_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct Alerting {
    alerter: Alerter,
    readings: Readings,
    next_evaluation: u64,
    sent: Vec<(Delivery, Result<(), DeliveryError>)>,
}

impl Manager {
    pub(super) fn run_alerting(&mut self, context: &mut Context) {
        let (now, has_quorum) = (self.clock_reading(context.now), self.has_quorum_contact(context.now));
        let Some(leader) = &mut self.leader else { return };
        let Alerting { alerter, readings, next_evaluation, sent } = &mut leader.alerting;
        if context.now < *next_evaluation && sent.is_empty() {
            return;
        }
        *next_evaluation = context.now + EVALUATION_INTERVAL_MS;
        let view = self.state.view();
        if alerts::channels(&view).next().is_none() {
            return;
        }
        sent.drain(..).for_each(|(delivery, result)| alerter.outbox.finish(&delivery, result, now));
        readings.expire(now);
        for node in view.nodes().filter(|node| node.status.state == NodeState::Ready) {
            let used = if context.full_disk == Some(node.id) { 97 } else { 50 };
            readings.add_node(now, node.id, NodeReading { disk: (used, 100), ..NodeReading::default() });
        }
        for delivery in if has_quorum { alerter.outbox.start(&view, now) } else { Vec::new() } {
            let is_up = context.now >= context.inbox.down_until;
            if is_up && let Err(violation) = context.inbox.receive(&delivery.notification, context.now) {
                context.watch.fail("alerts", violation);
            }
            sent.push((delivery, if is_up { Ok(()) } else { Err("the channel is down".to_owned().into()) }));
        }
        let changes = alerter.step(&view, readings, now, context.chance.next_u64().into());
        if !changes.is_empty() {
            let entry = Entry { request: context.chance.id(), at: self.now(context), mode: EntryMode::Each, changes };
            self.propose(entry, context);
        }
    }
}
