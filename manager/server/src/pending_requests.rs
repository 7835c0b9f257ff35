//! Tracks the usage requests that nodes have not responded to yet. A node can respond to each
//! request once, and only to requests that were sent to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_api::pb;
use cluster_types::{NodeId, RequestId};
use tokio::sync::mpsc;
use tonic::Status;

/// The maximum number of concurrent requests.
const MAX_PENDING_REQUESTS: usize = 256;

/// All pending requests, by id.
#[derive(Clone, Default)]
pub(crate) struct PendingRequests(Arc<Mutex<BTreeMap<String, PendingRequest>>>);

struct PendingRequest {
    /// The nodes that have not responded yet.
    nodes: BTreeSet<NodeId>,
    answers: mpsc::Sender<(NodeId, pb::NodeUsage)>,
}

/// Receives the responses to one request. Dropping it cancels the request.
pub(crate) struct UsageResponses {
    pub(crate) id: String,
    questions: PendingRequests,
    answers: mpsc::Receiver<(NodeId, pb::NodeUsage)>,
}

impl PendingRequests {
    /// Registers a request that expects a response from each of `nodes`.
    pub(crate) fn register(&self, nodes: impl Iterator<Item = NodeId>) -> Result<UsageResponses, Status> {
        let nodes: BTreeSet<NodeId> = nodes.collect();
        let mut questions = self.lock();
        if questions.len() >= MAX_PENDING_REQUESTS {
            return Err(Status::resource_exhausted(format!(
                "the limit of {MAX_PENDING_REQUESTS} concurrent usage requests has been reached; try again later"
            )));
        }
        let id = RequestId::from_bits(rand::random()).to_string();
        // Buffer all responses, so that a slow client never blocks a session.
        let (sender, answers) = mpsc::channel(nodes.len().max(1));
        if !nodes.is_empty() {
            questions.insert(id.clone(), PendingRequest { nodes, answers: sender });
        }
        Ok(UsageResponses { id, questions: self.clone(), answers })
    }

    /// Delivers a node's response. Unsolicited responses are dropped.
    pub(crate) fn deliver(&self, node: NodeId, usage: pb::NodeUsage) {
        let id = usage.question.clone();
        self.complete(&id, node, |answers| drop(answers.try_send((node, usage))));
    }

    /// Stops waiting for a node. Returns whether its response was pending.
    fn complete(&self, id: &str, node: NodeId, with: impl FnOnce(&mpsc::Sender<(NodeId, pb::NodeUsage)>)) -> bool {
        let mut questions = self.lock();
        let Some(question) = questions.get_mut(id) else { return false };
        let was_asked = question.nodes.remove(&node);
        if was_asked {
            with(&question.answers);
        }
        if question.nodes.is_empty() {
            questions.remove(id);
        }
        was_asked
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, PendingRequest>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl UsageResponses {
    /// Returns the next response, or `None` once no node is pending.
    pub(crate) async fn next(&mut self) -> Option<(NodeId, pb::NodeUsage)> {
        self.answers.recv().await
    }

    /// Stops waiting for a node. Returns whether its response was pending.
    pub(crate) fn abandon(&self, node: NodeId) -> bool {
        self.questions.complete(&self.id, node, |_| {})
    }

    /// Returns the nodes that have not responded yet.
    pub(crate) fn pending_nodes(&self) -> BTreeSet<NodeId> {
        self.questions.lock().get(&self.id).map(|question| question.nodes.clone()).unwrap_or_default()
    }
}

impl Drop for UsageResponses {
    fn drop(&mut self) {
        self.questions.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn duplicate_and_unsolicited_node_responses_are_ignored() {
        let (questions, [first, second, third]) = (PendingRequests::default(), [1, 2, 3].map(NodeId::from_bits));
        let mut asked = questions.register([first, second].into_iter()).unwrap();
        let say =
            |node, id: &str, disk_used| questions.deliver(node, pb::NodeUsage { question: id.to_owned(), disk_used, ..Default::default() });
        say(third, &asked.id, 1);
        say(first, "another", 2);
        say(first, &asked.id, 3);
        say(first, &asked.id, 4);
        assert_eq!(asked.next().await.map(|(node, usage)| (node, usage.disk_used)), Some((first, 3)));
        assert_eq!(asked.pending_nodes(), BTreeSet::from([second]));
        assert!(asked.abandon(second) && !asked.abandon(second));
        assert_eq!(asked.next().await, None, "all have answered");
        drop(questions.register([first].into_iter()).unwrap());
        assert!(questions.lock().is_empty(), "no request is pending");
    }
}
