//! Delivers relay messages to the processes that hold the connections.

use super::World;
use crate::relay::{RelayId, RelayMessage};

impl World {
    /// Delivers a message, unless the link is cut.
    pub(super) fn relay_step(&mut self, (relay_id, to_node): (RelayId, bool), word: RelayMessage, since: u64) {
        if !self.context.deliver_relay(relay_id, to_node, &word, since) {
            return;
        }
        let Some(ends) = self.context.open_relays.ends(relay_id) else { return };
        let (host, manager) = (ends.host, ends.manager);
        if to_node {
            self.deliver_to_node(host, relay_id, word);
        } else {
            self.deliver_to_manager(manager, relay_id, word);
        }
    }

    /// Closes a connection that has timed out at both ends.
    pub(super) fn time_out_relay(&mut self, relay_id: RelayId) {
        let Some(ends) = self.context.open_relays.ends(relay_id) else { return };
        let (host, manager) = (ends.host, ends.manager);
        self.deliver_to_manager(manager, relay_id, RelayMessage::Disconnected);
        self.deliver_to_node(host, relay_id, RelayMessage::Disconnected);
        self.context.open_relays.close(relay_id);
    }

    fn deliver_to_node(&mut self, (host, life): (usize, u64), relay_id: RelayId, word: RelayMessage) {
        if self.hosts[host].life == life && self.hosts[host].agent.is_some() {
            self.hosts[host].on_relay_message(relay_id, word, &mut self.context);
        }
    }

    fn deliver_to_manager(&mut self, (manager, life): (usize, u64), relay_id: RelayId, word: RelayMessage) {
        if self.managers[manager].life == life && self.managers[manager].is_up {
            self.managers[manager].on_relay_message(relay_id, word, &mut self.context);
        }
    }
}
