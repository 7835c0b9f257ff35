//! The registry's connections to the managers. Requests are authenticated as this node, or as a
//! user who presented an access token.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cluster_agent::AgentStatus;
use cluster_api::caller::TOKEN_HEADER;
use cluster_api::pb::images_client::ImagesClient;
use cluster_api::{ApiError, ApiErrorKind, Credentials, tls};
use cluster_types::{AccessToken, Role};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The default timeout of a request to one manager.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A client of the managers' `Images` service.
pub(super) type Client = ImagesClient<InterceptedService<Channel, TokenInterceptor>>;

/// This node's credentials and addresses in its cluster.
#[derive(Clone)]
pub struct LocalNode {
    /// The node's certificate and key.
    pub credentials: Credentials,
    /// The address at which other nodes reach this one.
    pub address: IpAddr,
    /// The managers that were known when the membership last changed.
    pub managers: Vec<String>,
    /// The agent's status, which has the current list of managers.
    pub agent: watch::Receiver<AgentStatus>,
}

/// The current node and its cached connections to the managers.
#[derive(Default)]
pub(super) struct ManagerConnections {
    place: watch::Sender<Option<LocalNode>>,
    /// The channels, keyed by address and by whether they are for requests with a user's token.
    channels: Mutex<HashMap<(String, bool), Channel>>,
}

/// Adds a user's access token to each request.
#[derive(Clone)]
pub(super) struct TokenInterceptor(Option<MetadataValue<Ascii>>);

impl Interceptor for TokenInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert(TOKEN_HEADER, token.clone());
        }
        Ok(request)
    }
}

impl LocalNode {
    pub(super) fn is_manager(&self) -> bool {
        self.credentials.identity().role == Role::Manager
    }

    /// Returns the managers from the leader's last update, followed by those known at the last
    /// membership change.
    fn managers(&self) -> Vec<String> {
        let mut managers = self.agent.borrow().managers.clone();
        managers.extend(self.managers.iter().filter(|known| !managers.contains(known)).cloned().collect::<Vec<_>>());
        managers
    }
}

impl ManagerConnections {
    /// Replaces the node, and closes the connections that were opened with the old credentials.
    pub(super) fn set(&self, place: Option<LocalNode>) {
        self.channels().clear();
        self.place.send_replace(place);
    }

    /// Returns the current node, or `None` if the host is not in a cluster.
    pub(super) fn local_node(&self) -> Option<LocalNode> {
        self.place.borrow().clone()
    }

    /// Subscribes to changes of the current node.
    pub(super) fn watch(&self) -> watch::Receiver<Option<LocalNode>> {
        self.place.subscribe()
    }

    /// Calls the managers in turn and returns the first response. Skips managers that are
    /// unavailable or time out.
    ///
    /// # Errors
    /// A manager rejects the request, or none responds.
    pub(super) async fn ask<T>(
        &self,
        token: Option<&AccessToken>,
        timeout: Duration,
        call: impl Fn(Client) -> BoxFuture<'static, Result<Response<T>, Status>> + Send + Sync,
    ) -> Result<T, ApiError> {
        let place = self
            .local_node()
            .ok_or_else(|| ApiError::unavailable("this host is not in a cluster: run `cluster init` or `cluster join`"))?;
        let shown = token.map(|token| MetadataValue::try_from(token.to_string())).transpose();
        let shown = TokenInterceptor(shown.map_err(|_| ApiError::denied("invalid access token"))?);
        let mut silent = Vec::new();
        for address in place.managers() {
            let client = ImagesClient::with_interceptor(self.channel(&place, &address, token.is_some())?, shown.clone());
            let answer = tokio::time::timeout(timeout, call(client)).await;
            match answer.unwrap_or_else(|_| Err(Status::unavailable(format!("no response within {} s", timeout.as_secs())))) {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => {
                    let error = ApiError::from(&status);
                    // A manager that is still starting accepts connections, but serves nothing yet.
                    let is_starting = cluster_api::status::is_not_leader(&status);
                    if !is_starting && !matches!(error.kind, ApiErrorKind::Unavailable | ApiErrorKind::Timeout) {
                        return Err(error);
                    }
                    silent.push(format!("{address}: {}", error.message));
                }
            }
        }
        Err(ApiError::unavailable(format!("no manager is reachable ({})", silent.join("; "))))
    }

    /// Returns the cached channel to a manager, creating it if necessary. Channels for user
    /// requests have no client certificate, because managers accept an access token only on
    /// connections without a client certificate.
    fn channel(&self, place: &LocalNode, address: &str, is_user: bool) -> Result<Channel, ApiError> {
        let mut channels = self.channels();
        let key = (address.to_owned(), is_user);
        if let Some(channel) = channels.get(&key) {
            return Ok(channel.clone());
        }
        let channel = match is_user {
            true => tls::connect_pinned(address, place.credentials.root_digest()),
            false => tls::connect(address, &place.credentials),
        };
        let channel = channel.map_err(|error| ApiError::internal(error.to_string()))?;
        channels.insert(key, channel.clone());
        Ok(channel)
    }

    fn channels(&self) -> std::sync::MutexGuard<'_, HashMap<(String, bool), Channel>> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `ask!(link, token, method(request))` sends a request to each manager in turn until one responds.
macro_rules! ask {
    ($link:expr, $token:expr, $method:ident($request:expr)) => {
        $crate::registry::managers::ask!($link, $token, $method($request), within $crate::registry::managers::REQUEST_TIMEOUT)
    };
    ($link:expr, $token:expr, $method:ident($request:expr), within $timeout:expr) => {{
        let request = $request;
        let call = move |mut client: $crate::registry::managers::Client| -> futures::future::BoxFuture<'static, _> {
            let request = request.clone();
            Box::pin(async move { client.$method(request).await })
        };
        $link.ask($token, $timeout, call).await
    }};
}
pub(super) use ask;
