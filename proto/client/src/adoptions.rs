//! Reads and writes the records of adoptions, and sends the requests of `cluster adopt`.

use cluster_api::pb;
use cluster_types::adoption::Adoption;
use cluster_types::{Named, NodeState, Role, Timestamp};

use crate::{Client, Failure, NodeView, call_with_timeout, request_id};

/// An adoption as the managers store it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AdoptionRecord {
    /// The name, which is that of its first stack.
    pub name: String,
    /// The version of the record, or 0 if it is not stored yet.
    pub version: u64,
    /// When the record was first stored.
    pub created: Timestamp,
    /// Its state.
    pub adoption: Adoption,
}

impl TryFrom<pb::Named> for AdoptionRecord {
    type Error = cluster_api::FieldError;

    fn try_from(named: pb::Named) -> Result<Self, Self::Error> {
        let named = Named::try_from(named)?;
        let adoption = named.content.adoption().cloned().unwrap_or_default();
        Ok(Self { version: named.meta.version.0, created: named.meta.created, adoption, name: named.name })
    }
}

/// Lists all adoptions without their plans, or returns the one with a name, if any, with its plan.
pub async fn list(client: &Client, name: &str) -> Result<Vec<AdoptionRecord>, Failure> {
    let page =
        |page_token| async move { client.stacks().list_adoptions(pb::ListNamedRequest { reference: name.to_owned(), page_token }).await };
    client.pages(page, |page: pb::ListNamedResponse| (page.items, page.next_page_token)).await
}

/// Stores a record unless another request has changed it, and updates its version.
pub async fn write(client: &Client, record: &mut AdoptionRecord) -> Result<(), Failure> {
    let adoption = Some((&record.adoption).into());
    let request = pb::WriteAdoptionRequest { request_id: request_id(), name: record.name.clone(), expect: record.version, adoption };
    record.version = AdoptionRecord::try_from(call_with_timeout(client.stacks().write_adoption(request)).await?)?.version;
    Ok(())
}

/// Sends a request to the daemon of a manager.
pub async fn request(client: &Client, request: pb::AdoptRequest) -> Result<pb::AdoptResponse, Failure> {
    let nodes = client.all::<NodeView>().await?;
    let manager = nodes.iter().find(|view| view.node.spec.role == Role::Manager && view.node.status.state == NodeState::Ready);
    let mut daemon = match (client.local(), manager) {
        (Err(_), Some(manager)) => client.daemon_of(&manager.node.id.to_string()).await?,
        (local, _) => local?,
    };
    Ok(daemon.adopt(request).await?.into_inner())
}
