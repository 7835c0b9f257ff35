//! The state shared by the UDP and TCP servers: the client lookup, the name index of the latest
//! view and the concurrency limits.

use std::net::{Ipv4Addr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};

use cluster_types::{NetworkId, ViewItems};

use super::directory::Directory;
use super::forward::{self, Transport};
use super::limiter::Limiter;
use super::reply::Reply;
use super::upstreams::Upstreams;
use super::verdict::{QueryAction, QueryContext, evaluate_query};

/// The maximum number of queries that wait for upstream servers.
const MAX_FORWARDED_QUERIES: usize = 256;
/// The maximum number of open TCP connections.
const MAX_TCP_CONNECTIONS: usize = 64;

/// The information needed to answer a container's query.
#[derive(Debug, Clone)]
pub struct ClientInfo {
    /// The container's networks, in the order of its service's spec.
    pub networks: Vec<NetworkId>,
    /// The node's view. It must be the same `Arc` until the view changes, because the name index is
    /// rebuilt for each new `Arc`.
    pub view: Arc<ViewItems>,
    /// The upstream DNS servers for external names. If empty, the host's DNS servers are used.
    pub servers: Vec<SocketAddr>,
}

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

    /// Decides how to handle a query. A library parses the untrusted bytes, so a panic is caught
    /// and drops only this query instead of stopping the server.
    pub(super) fn evaluate(&self, requester: Ipv4Addr, query: &[u8]) -> QueryAction {
        catch_unwind(AssertUnwindSafe(|| self.decide(requester, query))).unwrap_or_else(|_| {
            tracing::error!(%requester, "the DNS server panicked while handling a query");
            QueryAction::Ignore
        })
    }

    fn decide(&self, requester: Ipv4Addr, query: &[u8]) -> QueryAction {
        let Some(client) = (self.lookup)(requester) else { return evaluate_query(query, None) };
        let directory = self.directory(client.view);
        evaluate_query(query, Some(QueryContext { networks: &client.networks, directory: &directory }))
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
    pub(super) async fn forward(&self, requester: Ipv4Addr, query: &[u8], failure: &Reply, transport: Transport) -> Option<Vec<u8>> {
        let own = (self.lookup)(requester).map(|client| client.servers).filter(|servers| !servers.is_empty());
        if let Some(servers) = own {
            return forward::forward(query, failure.question()?, &servers, transport).await;
        }
        let response = forward::forward(query, failure.question()?, &self.upstreams.current(), transport).await;
        self.upstreams.record(response.is_some());
        response
    }
}
