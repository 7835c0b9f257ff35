//! Volumes as a manager answers them: where their data is and who uses them, with how much it is when the nodes were asked.

use std::collections::BTreeMap;

use cluster_api::{FieldError, pb};
use cluster_types::{Named, Volume};
use serde_json::{Value, json};

use crate::client::Client;
use crate::failure::Failure;
use crate::inspect::rfc3339;
use crate::noun::Noun;

/// A volume without its data.
#[derive(Debug, Clone, PartialEq)]
pub struct VolumeView {
    /// Its id, name and labels.
    pub named: Named,
    /// Where its data is, and its options.
    pub volume: Volume,
    /// The name of that node.
    pub node_hostname: String,
    /// The name of the node that gets its data now; empty while it does not move.
    pub moves_to: String,
    /// The tasks that use it.
    pub users: Vec<String>,
    /// The services whose tasks may want it.
    pub services: Vec<String>,
    /// How much its node says that is in it.
    pub size: Option<pb::VolumeUsage>,
}

impl TryFrom<pb::Named> for VolumeView {
    type Error = FieldError;

    fn try_from(mut named: pb::Named) -> Result<Self, FieldError> {
        let told = match &mut named.content {
            Some(pb::named::Content::Volume(volume)) => {
                use std::mem::take;
                (take(&mut volume.users), take(&mut volume.services), take(&mut volume.node_hostname), take(&mut volume.moves_to))
            }
            _ => Default::default(),
        };
        let named = Named::try_from(named)?;
        let (users, services, node_hostname, moves_to) = told;
        let volume = named.content.volume().cloned().ok_or_else(|| FieldError::new("content", "is no volume"))?;
        Ok(Self { named, volume, node_hostname, moves_to, users, services, size: None })
    }
}

impl Noun for VolumeView {
    type Message = pb::Named;
    const NOUN: &'static str = "volume";
    const FIX: &'static str = "see all: cluster volume ls";

    async fn page(client: &Client, reference: String, page_token: String) -> Result<(Vec<pb::Named>, String), Failure> {
        let page = client.read(client.control().list_volumes(pb::ListNamedRequest { reference, page_token })).await?;
        Ok((page.items, page.next_page_token))
    }

    fn name(&self) -> &str {
        &self.named.name
    }
}

impl VolumeView {
    /// Asks the nodes how much is in these volumes. What is to be said of nodes that do not answer.
    pub async fn measure(client: &Client, volumes: &mut [Self]) -> Result<Vec<String>, Failure> {
        let request = pb::UsageRequest { volumes: true, ..pb::UsageRequest::default() };
        let mut answers = client.control().usage(request).await?.into_inner();
        let (mut sizes, mut warnings) = (BTreeMap::new(), Vec::new());
        while let Some(answer) = answers.message().await? {
            if !answer.silent.is_empty() {
                warnings.push(format!("{} {}: the sizes of its volumes are left out", answer.node_hostname, answer.silent));
            }
            let node = answer.node;
            sizes.extend(answer.volumes.into_iter().map(|size| ((node.clone(), size.name.clone()), size)));
        }
        for view in volumes {
            let node = view.volume.node.map(|node| node.to_string()).unwrap_or_default();
            view.size = sizes.remove(&(node, view.named.name.clone()));
        }
        Ok(warnings)
    }

    /// Whether a node has its data: that with this name, or the beginning of this id.
    #[must_use]
    pub fn is_on(&self, node: &str) -> bool {
        self.node_hostname == node || self.volume.node.is_some_and(|id| !node.is_empty() && id.to_string().starts_with(node))
    }

    /// What a command names it by: with its node, where each node has its own.
    #[must_use]
    pub fn reference(&self) -> String {
        if self.volume.each_node { format!("{}@{}", self.named.name, self.node_hostname) } else { self.named.name.clone() }
    }

    /// Docker's object, with node and users beside.
    #[must_use]
    pub fn inspect(&self) -> Value {
        let size =
            self.size.as_ref().map(|usage| json!({ "Size": usage.size, "IsPartial": usage.is_partial, "RefCount": self.users.len() }));
        json!({
            "ID": self.named.id.to_string(),
            "Name": self.named.name,
            "Driver": "local",
            "CreatedAt": rfc3339(self.named.meta.created),
            "Labels": self.named.labels,
            "Options": self.volume.options,
            "Scope": if self.volume.each_node { "local" } else { "global" },
            "Node": { "ID": self.volume.node.map(|node| node.to_string()), "Hostname": self.node_hostname },
            "MovesTo": Some(&self.moves_to).filter(|node| !node.is_empty()),
            "Tasks": self.users,
            "Services": self.services,
            "UsageData": size,
        })
    }
}
