//! Models the manager's volume removal: the nodes delete the data first, and then the record is
//! removed.

use std::sync::Arc;

use cluster_decide::storage::volume::generations::deletion;
use cluster_decide::storage::volume::renames::awaits_rename;
use cluster_types::{Change, Named, NodeId, ObjectKey, RequestId};

use crate::client::{Origin, Reply, Request};
use crate::context::Context;
use crate::event::Event;
use crate::leader::moves::volume;
use crate::leader::relay::RelayOwner;
use crate::manager::Manager;
use crate::relay::{RelayMessage, VolumeAction};

/// The delay before retrying a removal that is waiting for a step of a move or a restore.
const RETRY_DELAY_MS: u64 = 20;

/// A volume removal in progress.
pub(in crate::leader) struct Removal {
    key: RequestId,
    volume: Arc<Named>,
    origin: Origin,
    /// The nodes that still have to delete the data or a stale copy.
    holders: Vec<NodeId>,
}

impl Manager {
    /// Starts removing a volume, with or without its data.
    pub(super) fn remove_volume(
        &mut self,
        origin: Origin,
        request: &Arc<Request>,
        (name, only_forget): (&str, bool),
        context: &mut Context,
    ) {
        let Some(leader) = &self.leader else { return };
        if leader.excludes_removals() {
            let Origin { client, attempt } = origin;
            let request = Arc::clone(request);
            return context.after(RETRY_DELAY_MS, Event::Request { manager: self.id, client, attempt, request });
        }
        self.close_relays(|by| by == RelayOwner::Removal(origin.client), context);
        let view = self.state.view();
        let Some(named) = view.volumes_named(name).next() else {
            return match view.request(request.key) {
                Some(_) => drop(self.submit(origin, request.key, Vec::new(), context)),
                None => self.reply(origin, Reply::Refused(format!("there is no volume {name}")), context),
            };
        };
        let data = volume(named);
        if let Some(task) = view.volume_user(named.id) {
            return self.reply(origin, Reply::Refused(format!("task {} uses it", task.id.short())), context);
        }
        if data.is_some_and(|volume| volume.moving.is_some()) || awaits_rename(&view, named) {
            return self.reply(origin, Reply::Refused("it is being moved or restored".to_owned()), context);
        }
        let holders = data.into_iter().filter(|_| !only_forget).flat_map(|volume| volume.node.iter().chain(&volume.remains));
        let holders = holders.copied().filter(|node| view.node(*node).is_some()).collect();
        let removal = Removal { key: request.key, volume: Arc::clone(named), origin, holders };
        if only_forget {
            context.watch.forgets(name);
        }
        if let Some(leader) = &mut self.leader {
            leader.removals.insert(origin.client, removal);
        }
        self.delete_next(origin.client, context);
    }

    /// Asks the next node to delete its copy. Once no node is left, removes the volume's record.
    fn delete_next(&mut self, client: usize, context: &mut Context) {
        let Some(removal) = self.leader.as_mut().and_then(|leader| leader.removals.get_mut(&client)) else { return };
        let (origin, volume) = (removal.origin, removal.volume.id);
        let Some(node) = removal.holders.pop() else {
            let (key, remove) = (removal.key, Change::Remove { key: ObjectKey::Named(volume), expect: None });
            let _index = self.submit(origin, key, vec![remove], context);
            return;
        };
        let action = VolumeAction::Delete(removal.volume.name.clone(), deletion(&self.state.view(), &removal.volume, node));
        match self.open_relay(node, action, RelayOwner::Removal(client), context) {
            Ok(relay_id) => context.watch.asked_to_delete(relay_id, volume),
            Err(reason) => self.reply(origin, Reply::Refused(reason), context),
        }
    }

    /// Handles a node's response to a deletion.
    pub(in crate::leader) fn deleted(&mut self, client: usize, word: RelayMessage, context: &mut Context) {
        let Some(removal) = self.leader.as_ref().and_then(|leader| leader.removals.get(&client)) else { return };
        let origin = removal.origin;
        match word {
            RelayMessage::Done => self.delete_next(client, context),
            RelayMessage::Failed(reason) => self.reply(origin, Reply::Refused(reason), context),
            RelayMessage::Disconnected => self.reply(origin, Reply::Refused("its node went before it was done".to_owned()), context),
            _ => {}
        }
    }
}
