//! The cluster client: pagination, lookup by name or ID, timeouts, and suggestions for unknown
//! names.
//!
//! Without a leader, a response may be stale. Commands that only display data accept it with a
//! warning; for all other commands it is an error. A deploy that has begun waits for a leader instead.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_api::pb::alerting_client::AlertingClient;
use cluster_api::pb::control_client::ControlClient;
use cluster_api::pb::history_client::HistoryClient;
use cluster_api::pb::images_client::ImagesClient;
use cluster_api::pb::local_client::LocalClient;
use cluster_api::pb::lock_client::LockClient;
use cluster_api::pb::relay_request::What;
use cluster_api::pb::stacks_client::StacksClient;
use cluster_api::rpc_routing::STALE_HEADER;
use cluster_api::status::code;
use cluster_api::{ApiError, FieldError, pb};
use cluster_async::compile_once;
use cluster_types::{IdStream, RequestId, TaskId, TaskState};
use tokio::io::duplex;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::connect::{Connection, Host, Target, connect, connect_over_stream};
use crate::failure::{Exit, Failure};
use crate::model::{ServiceView, TaskView};
use crate::relay_stream::{MAX_CHUNK_BYTES, RelayStream};
use crate::resource::Resource;
use crate::suggest;

/// The timeout of one request. Operations that wait for the cluster have their own deadline.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a command that has begun to make changes waits for the managers to have a leader again.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before a broken stream is reopened, or a read is repeated.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(300);

/// An open connection to a cluster.
#[derive(Debug, Clone)]
pub struct Client {
    connection: Connection,
    host: Host,
    name: Option<String>,
    /// Receives warnings that the user should see before the output.
    warn: Warn,
    /// Whether responses are only displayed, so that stale ones are acceptable.
    shows: bool,
    /// Whether a stale response was accepted.
    old: Arc<AtomicBool>,
    /// How long a listing is repeated while the cluster is unavailable.
    leader_timeout: Duration,
}

/// Shows a warning to the user.
type Warn = fn(&str);

impl Client {
    /// Connects to `target`.
    #[compile_once]
    pub async fn open(target: &Target, warn: Warn) -> Result<Self, Failure> {
        let (host, name) = (target.host.clone(), target.name.clone());
        Ok(Self { connection: connect(target).await?, host, name, warn, shows: false, old: Arc::default(), leader_timeout: Duration::ZERO })
    }

    /// Describes the target, for display before a destructive action. Returns `None` for the local
    /// daemon.
    pub fn target_description(&self) -> Option<String> {
        match &self.name {
            Some(name) => Some(format!("{name} ({})", self.host)),
            None => Some(self.host.to_string()).filter(|_| self.host != Host::default()),
        }
    }

    /// Returns a client that accepts stale responses, for read-only commands.
    pub fn allow_stale(&self) -> Self {
        Self { shows: true, ..self.clone() }
    }

    /// Returns whether the responses are only displayed. Services are then listed with their health.
    pub(crate) fn is_for_display(&self) -> bool {
        self.shows
    }

    /// Returns a client for supplementary output: a stale response causes a warning but does not
    /// affect the exit code.
    pub fn for_supplementary_reads(&self) -> Self {
        Self { old: Arc::default(), ..self.allow_stale() }
    }

    /// Returns a client whose listings outlast an election or a stalled disk. A command that gave up
    /// between two of its steps would report a failure for a change that is going well.
    pub(crate) fn waiting_for_leader(&self) -> Self {
        Self { leader_timeout: LEADER_TIMEOUT, ..self.clone() }
    }

    /// Returns the exit code for a command that succeeded, which is nonzero if it showed stale
    /// data.
    pub fn exit(&self) -> Exit {
        if self.old.load(Ordering::Relaxed) { Exit::Unavailable } else { Exit::Done }
    }

    /// Awaits the response to a read-only request.
    pub async fn read<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Failure> {
        let response = with_request_timeout(call).await?;
        if response.metadata().contains_key(STALE_HEADER) {
            self.accept_stale()?;
        }
        Ok(response.into_inner())
    }

    /// Reopens a broken stream. With `follows`, warns once and retries while the cluster is
    /// unavailable; otherwise returns the first error.
    pub async fn reconnect<T, F: Future<Output = Result<T, Failure>>>(&self, follows: bool, open: impl Fn() -> F) -> Result<T, Failure> {
        let mut told = false;
        loop {
            tokio::time::sleep(RECONNECT_INTERVAL).await;
            match open().await {
                Err(failure) if failure.exit == Exit::Unavailable && follows => {
                    if !std::mem::replace(&mut told, true) {
                        (self.warn)(&format!("! {}; retrying", failure.what));
                    }
                }
                opened => return opened,
            }
        }
    }

    fn accept_stale(&self) -> Result<(), Failure> {
        if !self.shows {
            return Err(Failure::from(ApiError::no_leader("the cluster currently has no leader")));
        }
        if !self.old.swap(true, Ordering::Relaxed) {
            (self.warn)("warning: the cluster has no leader. Showing one manager's last known state, which may be out of date");
        }
        Ok(())
    }

    /// Returns a client for the cluster's control API.
    pub fn control(&self) -> ControlClient<Connection> {
        ControlClient::new(self.connection.clone())
    }

    /// Returns a client for the cluster's image API.
    pub fn images(&self) -> ImagesClient<Connection> {
        ImagesClient::new(self.connection.clone())
    }

    /// Returns a client for the cluster's history API.
    pub(crate) fn history(&self) -> HistoryClient<Connection> {
        HistoryClient::new(self.connection.clone())
    }

    /// Returns a client for the cluster's alerting API.
    pub fn alerting(&self) -> AlertingClient<Connection> {
        AlertingClient::new(self.connection.clone())
    }

    /// Returns a client for the API of releases, variables and previews.
    pub(crate) fn stacks(&self) -> StacksClient<Connection> {
        StacksClient::new(self.connection.clone())
    }

    /// Collects all pages of a list.
    pub(crate) async fn pages<M, V, R, F>(&self, call: impl Fn(String) -> F, split: fn(R) -> (Vec<M>, String)) -> Result<Vec<V>, Failure>
    where
        V: TryFrom<M, Error = FieldError>,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let page = |token| {
            let call = call(token);
            async move { Ok(split(self.read(call).await?)) }
        };
        collect_pages(self.leader_timeout, page).await
    }

    /// Sends a change with an idempotency key, and repeats it while the managers have no leader.
    pub(crate) async fn repeat<T, F: Future<Output = Result<Response<T>, Status>>>(&self, call: impl Fn() -> F) -> Result<T, Failure> {
        let deadline = Instant::now() + self.leader_timeout;
        loop {
            match call_with_timeout(call()).await {
                Err(failure) if failure.code.as_deref() == Some(code::UPGRADING) => return Err(failure),
                Err(failure) if failure.exit == Exit::Unavailable && Instant::now() < deadline => {
                    tokio::time::sleep(RECONNECT_INTERVAL).await
                }
                response => return response,
            }
        }
    }

    /// Returns a client for the daemon at the other end of the connection.
    pub fn local(&self) -> Result<LocalClient<Connection>, Failure> {
        self.daemon_connection().map(LocalClient::new)
    }

    /// Connects to a node's daemon through the managers. Requires the operator role.
    ///
    /// # Errors
    /// Fails if the node does not exist or is unreachable.
    pub async fn daemon_of(&self, node: &str) -> Result<LocalClient<Connection>, Failure> {
        let call = RelayStream::open(self, node, What::Talk(pb::Talk {})).await?;
        let (ours, theirs) = duplex(MAX_CHUNK_BYTES);
        cluster_async::spawn(call.proxy(theirs));
        Ok(LocalClient::new(connect_over_stream(ours).await?))
    }

    /// Returns a client for the API that the daemon serves while it is locked.
    pub fn lock(&self) -> Result<LockClient<Connection>, Failure> {
        self.daemon_connection().map(LockClient::new)
    }

    fn daemon_connection(&self) -> Result<Connection, Failure> {
        match &self.host {
            Host::Socket(_) | Host::Ssh(_) => Ok(self.connection.clone()),
            Host::Manager(address) => {
                Err(Failure::usage(format!("this command needs a connection to a host's daemon, not to the manager at {address}"))
                    .fix("for this host: --context default     for another host, over ssh: -H ssh://USER@HOST"))
            }
        }
    }

    /// If `failure` occurred because this host is a worker, rewrites it to explain where to run the
    /// command.
    pub async fn add_worker_hint(&self, failure: Failure) -> Failure {
        let Some(mut local) = self.local().ok().filter(|_| failure.code.as_deref() == Some(code::NO_CLUSTER)) else { return failure };
        match call_with_timeout(local.status(pb::StatusRequest {})).await {
            Ok(host) if !host.node_id.is_empty() => {
                let managers = host.manager_addresses.join(", ");
                let what = "this host is a worker: only managers accept cluster commands";
                Failure {
                    what: what.to_owned(),
                    fixes: vec![
                        format!("run the command on a manager: {managers}"),
                        "or run it here with an access token from a manager: cluster context create --help".to_owned(),
                    ],
                    ..failure
                }
            }
            _ => failure,
        }
    }

    /// Lists all resources of one kind.
    pub async fn all<N: Resource>(&self) -> Result<Vec<N>, Failure> {
        self.list("").await
    }

    /// Returns the one resource that `reference` matches.
    pub async fn one<N: Resource>(&self, reference: &str) -> Result<N, Failure> {
        match self.list(reference).await.and_then(|found| exactly_one(N::NOUN, reference, found)) {
            Err(failure) => Err(self.suggest::<N>(reference, failure).await),
            found => found,
        }
    }

    async fn list<N: Resource>(&self, reference: &str) -> Result<Vec<N>, Failure> {
        collect_pages(self.leader_timeout, |page_token| N::page(self, reference.to_owned(), page_token)).await
    }

    /// Adds similar names as suggestions to a not-found error.
    pub async fn suggest<N: Resource>(&self, reference: &str, failure: Failure) -> Failure {
        if failure.exit != Exit::NotFound {
            return failure;
        }
        let names = self.all().await.unwrap_or_default().iter().map(|one: &N| one.name().to_owned()).collect();
        suggest::with_suggestions(failure, reference, names, N::FIX)
    }

    /// Lists the tasks that match `request`, following pagination.
    #[compile_once]
    pub async fn tasks(&self, request: pb::ListTasksRequest) -> Result<Vec<TaskView>, Failure> {
        collect_pages(self.leader_timeout, |page_token| {
            let request = pb::ListTasksRequest { page_token, ..request.clone() };
            async move {
                let page = self.read(self.control().list_tasks(request)).await?;
                Ok((page.tasks, page.next_page_token))
            }
        })
        .await
    }

    /// Lists all tasks of a service.
    #[compile_once]
    pub async fn tasks_of(&self, service: &ServiceView) -> Result<Vec<TaskView>, Failure> {
        let mut tasks = self.tasks(pb::ListTasksRequest { service: service.service.id.to_string(), ..Default::default() }).await?;
        TaskView::mark_unreachable(&mut tasks, [service]);
        Ok(tasks)
    }

    /// Returns the IDs of a service's tasks that have already ended, so that they are not counted
    /// as failures of the next change.
    pub async fn ended_task_ids(&self, service: &ServiceView) -> Result<std::collections::BTreeSet<TaskId>, Failure> {
        let ended = |view: &TaskView| view.task.status.state > TaskState::Running;
        Ok(self.tasks_of(service).await?.iter().filter(|view| ended(view)).map(|view| view.task.id).collect())
    }

    /// Returns the ID of the local node, or an empty string if it is unknown. Node listings use it
    /// to mark the local node.
    pub async fn local_node_id(&self) -> String {
        let Ok(mut local) = self.local() else { return String::new() };
        call_with_timeout(local.status(pb::StatusRequest {})).await.map(|status| status.node_id).unwrap_or_default()
    }
}

/// Collects all pages of a list. `page` fetches the page for a token and returns it with the next
/// token. It is called again for up to `leader_timeout` while the cluster is unavailable.
async fn collect_pages<M, V, F>(leader_timeout: Duration, page: impl Fn(String) -> F) -> Result<Vec<V>, Failure>
where
    V: TryFrom<M, Error = FieldError>,
    F: Future<Output = Result<(Vec<M>, String), Failure>>,
{
    let mut all = Vec::new();
    let (mut token, deadline) = (String::new(), Instant::now() + leader_timeout);
    loop {
        let (items, next) = match page(token.clone()).await {
            Err(failure) if failure.exit == Exit::Unavailable && Instant::now() < deadline => {
                tokio::time::sleep(RECONNECT_INTERVAL).await;
                continue;
            }
            page => page?,
        };
        for item in items {
            all.push(V::try_from(item)?);
        }
        if next.is_empty() {
            return Ok(all);
        }
        token = next;
    }
}

/// Converts the service in a response.
pub fn service_from_response(service: Option<pb::Service>) -> Result<ServiceView, Failure> {
    Ok(service.ok_or_else(|| FieldError::new("service", "is missing"))?.try_into()?)
}

/// Returns the only match, or a not-found or ambiguous-reference error.
fn exactly_one<T>(noun: &str, reference: &str, mut found: Vec<T>) -> Result<T, Failure> {
    match (found.len(), found.pop()) {
        (1, Some(found)) => Ok(found),
        (0, _) | (_, None) => Err(ApiError::not_found(noun, reference).into()),
        (count, Some(_)) => Err(ApiError::ambiguous(noun, reference, count).into()),
    }
}

/// Awaits the response to a mutating request or a request to the local daemon, with the request
/// timeout.
pub async fn call_with_timeout<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Failure> {
    with_request_timeout(call).await.map(Response::into_inner)
}

/// Awaits the response to a disk-bound request, such as deleting images, without a timeout.
pub async fn call_without_timeout<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Failure> {
    Ok(call.await?.into_inner())
}

/// Awaits `call` for at most the request timeout.
async fn with_request_timeout<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<Response<T>, Failure> {
    match tokio::time::timeout(REQUEST_TIMEOUT, call).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(status)) => Err(status.into()),
        Err(_) => Err(Failure::new("E0504", format!("no response within {} s", REQUEST_TIMEOUT.as_secs()))
            .exit(Exit::Timeout)
            .fix("check the cluster: cluster status")),
    }
}

/// Generates an idempotency key.
pub fn request_id() -> String {
    let id: RequestId = IdStream::new(rand::random(), rand::random()).next_id();
    id.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lookup_fails_unless_exactly_one_item_matches() {
        assert_eq!(exactly_one("node", "n1", vec![7]), Ok(7));
        assert_eq!(exactly_one::<u8>("node", "n1", vec![]).unwrap_err().exit, Exit::NotFound);
        assert_eq!(exactly_one("node", "n", vec![1, 2]).unwrap_err().what, "`n` matches 2 nodes: use a longer id prefix");
        assert_ne!(request_id(), request_id());
    }

    #[tokio::test]
    async fn a_listing_outlasts_a_short_loss_of_the_leader_only_if_the_client_waits() {
        let list = async |leader_timeout, failures: usize| {
            let calls = std::cell::Cell::new(0);
            let page = |_| {
                let is_failing = calls.replace(calls.get() + 1) < failures;
                std::future::ready(if is_failing { Err(ApiError::no_leader("no leader").into()) } else { Ok(Default::default()) })
            };
            (collect_pages::<pb::Service, ServiceView, _>(leader_timeout, page).await.is_ok(), calls.get())
        };
        assert_eq!(list(Duration::ZERO, 1).await, (false, 1));
        assert_eq!(list(LEADER_TIMEOUT, 2).await, (true, 3));
        assert!(!list(RECONNECT_INTERVAL, usize::MAX).await.0);
    }
}
