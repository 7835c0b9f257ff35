//! Change notifications. A watch reports only that something changed, and at which log index; the
//! client then lists the objects again. Changes that arrive together are coalesced.

use std::sync::Arc;

use cluster_api::pb;
use cluster_raft::{StateUpdate, Subscription};
use cluster_types::{Event, ServiceId};
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use tonic::Status;

use super::reference;
use crate::core::{Core, LeaderTerm};

/// Opens a stream that starts with the current index and ends when this manager stops leading.
pub(super) async fn open(
    core: &Arc<Core>,
    request: &pb::WatchRequest,
) -> Result<BoxStream<'static, Result<pb::WatchResponse, Status>>, Status> {
    let term = core.term().ok_or_else(|| core.not_leader_error())?;
    let fresh = core.read_current().await?;
    let service = match request.service.as_str() {
        "" => None,
        text => Some(reference::service(&fresh, text).map_err(Status::from)?.id),
    };
    let (view, feed) = core.raft.subscribe();
    let first = futures::stream::iter([Ok(pb::WatchResponse { index: view.index().0 })]);
    let watcher = Watcher { core: Arc::clone(core), term, feed, service };
    let changes = futures::stream::unfold(Some(watcher), async |watcher| watcher?.next().await);
    Ok(first.chain(changes).boxed())
}

struct Watcher {
    core: Arc<Core>,
    term: LeaderTerm,
    feed: Subscription,
    /// The service to watch, or `None` to watch everything.
    service: Option<ServiceId>,
}

type NextResponse = Option<(Result<pb::WatchResponse, Status>, Option<Watcher>)>;

impl Watcher {
    /// Returns the next relevant change, and the watcher if the stream continues. The stream ends
    /// with an error when leadership is lost.
    async fn next(mut self) -> NextResponse {
        loop {
            let message = tokio::select! {
                () = self.term.ended.cancelled() => return Some((Err(self.core.not_leader_error()), None)),
                message = self.feed.next() => message?,
            };
            let mut matters = self.is_relevant(&message);
            while let Some(message) = self.feed.next().now_or_never() {
                matters |= self.is_relevant(&message?);
            }
            if matters {
                let index = self.core.raft.view().index().0;
                return Some((Ok(pb::WatchResponse { index }), Some(self)));
            }
        }
    }

    fn is_relevant(&self, message: &StateUpdate) -> bool {
        match message {
            StateUpdate::Applied(applied) => self.service.is_none_or(|service| applied.events.iter().any(|event| concerns(event, service))),
            StateUpdate::Resync => true,
        }
    }
}

fn concerns(event: &Event, id: ServiceId) -> bool {
    event.object.service().is_some_and(|service| service.id == id) || event.object.task().is_some_and(|task| task.service == id)
}
