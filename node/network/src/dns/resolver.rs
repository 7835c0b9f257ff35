//! The state shared by the UDP and TCP servers: the client lookup, the name index of the latest
//! view and the concurrency limits.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use cluster_types::{NetworkId, ServiceId, ViewItems};
use futures::future::{BoxFuture, OptionFuture};

use super::directory::{Answer, Directory};
use super::forward::{self, Transport};
use super::limiter::Limiter;
use super::reply::Reply;
use super::upstreams::Upstreams;
use super::verdict::{QueryAction, QueryContext, evaluate_query};

/// The maximum number of queries that wait for upstream servers or for the managers.
const MAX_FORWARDED_QUERIES: usize = 256;
/// How long a query waits for the missing endpoints of a service. Resolvers usually retry after five seconds.
const COMPLETION_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
/// The maximum number of open TCP connections.
const MAX_TCP_CONNECTIONS: usize = 64;

/// The information needed to answer a container's query.
#[derive(Clone, Default)]
pub struct ClientInfo {
    /// The container's networks, in the order of its service's spec.
    pub networks: Vec<NetworkId>,
    /// The node's view. It must be the same `Arc` until the view changes, because the name index is
    /// rebuilt for each new `Arc`.
    pub view: Arc<ViewItems>,
    /// The upstream DNS servers for external names. If empty, the host's DNS servers are used.
    pub servers: Vec<SocketAddr>,
    /// The network namespace from which `servers` are queried, if it is not the host's.
    pub namespace: Option<PathBuf>,
    /// The container's own addresses.
    pub addresses: Vec<Ipv4Addr>,
    /// The names that only this container resolves, each with the name that it stands for.
    pub links: BTreeMap<String, String>,
    /// Called with each answer from the view. The response waits for the returned future, if any.
    pub on_answer: Option<Arc<AnswerHook>>,
    /// Asks for all endpoints of some services. The returned future completes when the view has them.
    pub complete: Option<Arc<CompletionHook>>,
}

/// Work that must complete before a response is sent.
pub(super) type Prerequisite = BoxFuture<'static, ()>;
type AnswerHook = dyn Fn(&Answer) -> Option<Prerequisite> + Send + Sync;
type CompletionHook = dyn Fn(Vec<ServiceId>) -> Prerequisite + Send + Sync;

/// Looks up the client that has an address. Returns `None` if the address is not a container's.
pub(super) type ClientLookup = dyn Fn(Ipv4Addr) -> Option<ClientInfo> + Send + Sync;

/// The state shared by the UDP and TCP servers.
pub(super) struct Resolver {
    lookup: Arc<ClientLookup>,
    upstreams: Upstreams,
    /// Limits the number of forwarded queries.
    pub(super) forwards: Limiter,
    /// Limits the number of TCP connections.
    pub(super) connections: Limiter,
    sorted: Mutex<Option<(Arc<ViewItems>, Arc<Directory>)>>,
}

impl Resolver {
    pub(super) fn new(lookup: Arc<ClientLookup>, upstreams: Upstreams) -> Self {
        let (forwards, connections) = (Limiter::new(MAX_FORWARDED_QUERIES), Limiter::new(MAX_TCP_CONNECTIONS));
        Self { lookup, upstreams, forwards, connections, sorted: Mutex::default() }
    }

    /// Carries out the result of [`Resolver::evaluate`], and returns the response, if any.
    pub(super) async fn respond(
        &self,
        requester: Ipv4Addr,
        query: &[u8],
        mut evaluation: (QueryAction, Option<Prerequisite>),
        transport: Transport,
    ) -> Option<Vec<u8>> {
        if let QueryAction::Complete(services, _) = &evaluation.0
            && let Some(complete) = (self.lookup)(requester).and_then(|client| client.complete)
        {
            let _ = tokio::time::timeout(COMPLETION_TIMEOUT, complete(services.clone())).await;
            evaluation = self.evaluate(requester, query);
        }
        let (action, prerequisite) = evaluation;
        OptionFuture::from(prerequisite).await;
        let encode = |reply: Reply| if matches!(transport, Transport::Udp) { reply.encode_udp() } else { reply.encode_tcp() };
        let response = match action {
            QueryAction::Ignore => return None,
            QueryAction::Reply(reply) | QueryAction::Complete(_, reply) => encode(reply),
            QueryAction::Forward(failure) => self.forward(requester, query, &failure, transport).await.unwrap_or_else(|| encode(failure)),
        };
        (!response.is_empty()).then_some(response)
    }

    /// Decides how to handle a query. A library parses the untrusted bytes, so a panic is caught
    /// and drops only this query instead of stopping the server.
    pub(super) fn evaluate(&self, requester: Ipv4Addr, query: &[u8]) -> (QueryAction, Option<Prerequisite>) {
        catch_unwind(AssertUnwindSafe(|| self.decide(requester, query))).unwrap_or_else(|_| {
            tracing::error!(%requester, "the DNS server panicked while handling a query");
            (QueryAction::Ignore, None)
        })
    }

    fn decide(&self, requester: Ipv4Addr, query: &[u8]) -> (QueryAction, Option<Prerequisite>) {
        let Some(client) = (self.lookup)(requester) else { return (evaluate_query(query, None), None) };
        let directory = self.directory(client.view);
        let (networks, addresses, links) = (&client.networks, &client.addresses, &client.links);
        let context = QueryContext { networks, directory: &directory, addresses, links, forwards_itself: client.namespace.is_some() };
        let action = evaluate_query(query, Some(context));
        let answer = if let QueryAction::Reply(reply) = &action { reply.answer.as_ref() } else { None };
        let prerequisite = answer.zip(client.on_answer).and_then(|(answer, hook)| hook(answer));
        (action, prerequisite)
    }

    /// Returns the name index of a view, building it if the view is new.
    fn directory(&self, items: Arc<ViewItems>) -> Arc<Directory> {
        let mut sorted = self.sorted.lock().unwrap_or_else(PoisonError::into_inner);
        match &*sorted {
            Some((known, directory)) if Arc::ptr_eq(known, &items) => Arc::clone(directory),
            _ => {
                let directory = Arc::new(Directory::of(&items));
                *sorted = Some((items, Arc::clone(&directory)));
                directory
            }
        }
    }

    /// Forwards a query to the container's own upstream servers, or to the host's if it has none.
    /// Returns `None` if no server responds. `failure` is the prepared error response, which is
    /// used here only for the question that it contains.
    async fn forward(&self, requester: Ipv4Addr, query: &[u8], failure: &Reply, transport: Transport) -> Option<Vec<u8>> {
        if let Some(client) = (self.lookup)(requester).filter(|client| !client.servers.is_empty()) {
            return forward::forward(query, failure.question()?, &client.servers, transport, client.namespace.as_deref()).await;
        }
        let response = forward::forward(query, failure.question()?, &self.upstreams.current(), transport, None).await;
        self.upstreams.record(response.is_some());
        response
    }
}
