//! The node's requests to the leader. Any manager forwards them, so they do not depend on the agent's session.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use cluster_agent::{AgentStatus, SessionState};
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::{Credentials, pb, tls};
use cluster_fencing::{FromLeader, ToLeader};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;

use crate::host::lock;

/// Leaves time to try several managers during one lease.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(2_500);

/// This node's credentials, and the managers of its cluster.
#[derive(Clone)]
pub struct Membership {
    /// The node's certificate and key.
    pub credentials: Credentials,
    /// The managers that were known when the membership last changed.
    pub managers: Vec<String>,
    /// The agent's status, which has the current managers.
    pub agent: watch::Receiver<AgentStatus>,
}

#[derive(Default)]
pub(crate) struct Leader {
    pub(crate) membership: watch::Sender<Option<Membership>>,
    channels: Mutex<BTreeMap<String, Channel>>,
    /// When each manager last failed, unless it has responded since.
    failures: Mutex<BTreeMap<String, Instant>>,
}

impl Leader {
    pub(crate) fn set_membership(&self, membership: Option<Membership>) {
        self.membership.send_replace(membership);
        lock(&self.channels).clear();
    }

    /// Sends a request to the most promising manager.
    pub(crate) async fn ask(&self, request: &ToLeader) -> Option<FromLeader> {
        let (address, channel) = self.choose()?;
        let message = pb::StandbyMessage { json: serde_json::to_vec(request).ok()? };
        let response = timeout(REQUEST_TIMEOUT, DispatcherClient::new(channel).sync_standbys(message)).await;
        let response = response.ok().and_then(|response| serde_json::from_slice(&response.ok()?.get_ref().json).ok());
        match response {
            Some(_) => lock(&self.failures).remove(&address),
            None => lock(&self.failures).insert(address, Instant::now()),
        };
        response
    }

    fn choose(&self) -> Option<(String, Channel)> {
        let Membership { credentials, managers, agent } = self.membership.borrow().clone()?;
        let AgentStatus { presence, managers: current, .. } = agent.borrow().clone();
        let leader = if let SessionState::Open { manager, .. } = presence { Some(manager) } else { None };
        let all = leader.into_iter().chain(if current.is_empty() { managers } else { current });
        let address = all.min_by_key(|address| lock(&self.failures).get(address).copied())?;
        let mut channels = lock(&self.channels);
        let channel = channels.get(&address).cloned().or_else(|| tls::connect(&address, &credentials).ok())?;
        channels.insert(address.clone(), channel.clone());
        Some((address, channel))
    }
}
