//! Delivers relay messages to the processes that hold the connections.

use super::World;
use crate::relay::{RelayId, RelayMessage};

impl World {
    /// Delivers a message, unless the link is cut.
    pub(super) fn relay_step(&mut self, (errand, to_node): (RelayId, bool), word: RelayMessage, since: u64) {
        if !self.context.deliver_relay(errand, to_node, &word, since) {
            return;
        }
        let Some(ends) = self.context.errands.ends(errand) else { return };
        let (host, manager) = (ends.host, ends.manager);
        if to_node {
            self.deliver_to_node(host, errand, word);
        } else {
            self.deliver_to_manager(manager, errand, word);
        }
    }

    /// Closes a connection that has timed out at both ends.
    pub(super) fn time_out_relay(&mut self, errand: RelayId) {
        let Some(ends) = self.context.errands.ends(errand) else { return };
        let (host, manager) = (ends.host, ends.manager);
        self.deliver_to_manager(manager, errand, RelayMessage::Disconnected);
        self.deliver_to_node(host, errand, RelayMessage::Disconnected);
        self.context.errands.close(errand);
    }

    fn deliver_to_node(&mut self, (host, life): (usize, u64), errand: RelayId, word: RelayMessage) {
        if self.hosts[host].life == life && self.hosts[host].agent.is_some() {
            self.hosts[host].on_relay_message(errand, word, &mut self.context);
        }
    }

    fn deliver_to_manager(&mut self, (manager, life): (usize, u64), errand: RelayId, word: RelayMessage) {
        if self.managers[manager].life == life && self.managers[manager].is_up {
            self.managers[manager].on_relay_message(errand, word, &mut self.context);
        }
    }
}
