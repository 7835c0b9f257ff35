//! The node side of the log broker: the streams on which nodes publish log lines.
//!
//! A node may only publish logs that were requested from it, and only for its own tasks. The
//! tasks in an archive may no longer exist, so only their service can be checked.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_api::pb;
use cluster_state::View;
use cluster_types::{NodeId, TaskId};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use super::reader::node_name;
use super::{LogBroker, Subscription, TimedLine};
use crate::core::Core;

impl LogBroker {
    /// Receives a node's log lines until its stream ends or the reader disconnects.
    pub(crate) async fn publish(&self, core: &Core, node: NodeId, mut lines: Streaming<pb::PublishLogsRequest>) -> Result<(), Status> {
        let Some(first) = lines.message().await? else { return Ok(()) };
        let request = first.subscription.clone();
        let found = self.of_request(&request).and_then(|subscription| Some((subscription.take_sender(node, &request)?, subscription)));
        let Some((way, subscription)) = found else {
            return Err(Status::not_found("no reader is waiting for these logs from this node"));
        };
        subscription.unknown().retain(|name| !first.archives.contains(name));
        let publication = Publication { subscription, node, way };
        let result = publication.forward_all(core, first, lines).await;
        if result.is_err() && !publication.subscription.archives.is_empty() {
            let text = "the connection to the node was lost: the rest of its logs are missing";
            publication.subscription.send_notice(node_name(&core.raft.view(), node), text).await;
        }
        result
    }
}

/// A node's response to one log request, while its stream is open.
struct Publication {
    subscription: Arc<Subscription>,
    node: NodeId,
    way: mpsc::Sender<TimedLine>,
}

impl Publication {
    /// Forwards messages until the stream ends or the reader disconnects.
    async fn forward_all(
        &self,
        core: &Core,
        first: pb::PublishLogsRequest,
        mut rest: Streaming<pb::PublishLogsRequest>,
    ) -> Result<(), Status> {
        let (request, mut next) = (first.subscription.clone(), Some(first));
        while let Some(message) = next {
            if message.subscription != request {
                return Err(Status::invalid_argument("all messages in a log stream must belong to the same log request"));
            }
            if !self.forward(core, message).await? {
                return Ok(());
            }
            next = tokio::select! {
                () = self.way.closed() => return Ok(()),
                message = rest.message() => message?,
            };
        }
        Ok(())
    }

    /// Forwards a message to the reader. Returns whether the reader is still connected.
    async fn forward(&self, core: &Core, message: pb::PublishLogsRequest) -> Result<bool, Status> {
        let view = core.raft.view();
        let (node, hostname) = (self.node.to_string(), view.node(self.node).map(|node| node.description.hostname.clone()));
        let hostname = hostname.unwrap_or_default();
        let mut names: BTreeMap<TaskId, (String, bool)> = BTreeMap::new();
        for line in message.lines.into_iter().filter(|line| self.subscription.filter.matches(line.at_ns, &line.text)) {
            let pb::PublishedLine { task, at_ns, stderr, text, partial, task_name } = line;
            let (task, (task_name, shares_name)) = if self.subscription.routed.contains(&task) {
                // Give each router's lines their own id, so that a reader can resume each of them
                // separately.
                (format!("{task}@{node}"), (task, false))
            } else {
                let id = self.authorize_task(&view, &task, &task_name)?;
                (task, names.entry(id).or_insert_with(|| display_name(&view, id, task_name)).clone())
            };
            let (node, node_hostname) = (node.clone(), hostname.clone());
            let line = pb::LogLine { task, task_name, node, node_hostname, at_ns, stderr, text, partial, shares_name };
            if self.way.send(TimedLine(line)).await.is_err() {
                return Ok(false);
            }
        }
        for notice in message.notices {
            let (name, _) = display_name(&view, self.authorize_task(&view, &notice.task, &notice.task_name)?, notice.task_name);
            let expected = notice.gone && self.subscription.of_service;
            if !expected && !self.subscription.send_notice(hostname.clone(), format!("{name}: {}", notice.text)).await {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Parses a task id from a node, and checks that the task is on that node and was requested.
    fn authorize_task(&self, view: &View, task: &str, archived_name: &str) -> Result<TaskId, Status> {
        let id: Option<TaskId> = task.parse().ok();
        let is_own = |id: &TaskId| view.task(*id).is_none_or(|task| task.node == Some(self.node));
        let own =
            id.filter(|id| (self.subscription.searches(archived_name) || self.subscription.was_requested(self.node, *id)) && is_own(id));
        own.ok_or_else(|| Status::permission_denied("a node may only publish the requested logs of its own tasks"))
    }
}

/// Returns a task's name, and whether other tasks have the same name.
fn display_name(view: &View, id: TaskId, archived_name: String) -> (String, bool) {
    let Some(task) = view.task(id) else { return if archived_name.is_empty() { (id.short(), false) } else { (archived_name, true) } };
    let name = view.spec_of(task).map(|spec| task.name(&spec.name)).unwrap_or_default();
    let in_place = view.tasks_of_slot(task.service, task.slot).filter(|other| task.slot > 0 || other.node == task.node);
    (name, in_place.count() > 1)
}
