//! Delivers relay messages to the processes that hold the connections.

use super::World;
use crate::errand::{Errand, Word};

impl World {
    /// Delivers a message, unless the link is cut.
    pub(super) fn errand_step(&mut self, (errand, to_node): (Errand, bool), word: Word, since: u64) {
        if !self.context.hears_errand(errand, to_node, &word, since) {
            return;
        }
        let Some(ends) = self.context.errands.ends(errand) else { return };
        let (host, manager) = (ends.host, ends.manager);
        if to_node {
            self.tell_node(host, errand, word);
        } else {
            self.tell_manager(manager, errand, word);
        }
    }

    /// Closes a connection that has timed out at both ends.
    pub(super) fn break_errand(&mut self, errand: Errand) {
        let Some(ends) = self.context.errands.ends(errand) else { return };
        let (host, manager) = (ends.host, ends.manager);
        self.tell_manager(manager, errand, Word::Gone);
        self.tell_node(host, errand, Word::Gone);
        self.context.errands.close(errand);
    }

    fn tell_node(&mut self, (host, life): (usize, u64), errand: Errand, word: Word) {
        if self.hosts[host].life == life && self.hosts[host].agent.is_some() {
            self.hosts[host].hear_errand(errand, word, &mut self.context);
        }
    }

    fn tell_manager(&mut self, (manager, life): (usize, u64), errand: Errand, word: Word) {
        if self.managers[manager].life == life && self.managers[manager].is_up {
            self.managers[manager].hear_errand(errand, word, &mut self.context);
        }
    }
}
