//! Views of volumes: the node that holds the data, the tasks and services that use it, and
//! optionally its size.

use std::collections::BTreeMap;

use cluster_api::{FieldError, pb};
use cluster_types::{Author, Meta, Named, NamedContent, NamedId, Node, Timestamp, Volume};
use serde_json::{Value, json};

use crate::client::Client;
use crate::failure::Failure;
use crate::inspect::rfc3339;
use crate::model::NodeView;
use crate::resource::Resource;

/// A volume without its data.
#[derive(Debug, Clone, PartialEq)]
pub struct VolumeView {
    /// The ID, name and labels.
    pub named: Named,
    /// The location of the data, and the volume's options.
    pub volume: Volume,
    /// The hostname of the node that holds the data.
    pub node_hostname: String,
    /// The hostname of the node that the volume is being moved to, or empty.
    pub moves_to: String,
    /// The tasks that use it.
    pub users: Vec<String>,
    /// The services whose tasks may mount it.
    pub services: Vec<String>,
    /// The services that would mount it after a rollback.
    pub former_services: Vec<String>,
    /// The size, as reported by its node.
    pub size: Option<pb::VolumeUsage>,
    /// Whether the volume belongs to standalone containers. It then has no ID or creation time.
    pub is_standalone: bool,
    /// Whether this is only a directory that a node was found to have. It then has no ID either.
    pub is_found: bool,
    /// The time of the newest backup.
    pub last_backup: Option<Timestamp>,
    /// The time of the newest backup that passed a restore test.
    pub last_verified: Option<Timestamp>,
    /// Whether backups do not apply to the volume.
    pub is_not_backed_up: bool,
    /// The second copy, if the volume is replicated.
    pub standby: Option<pb::Standby>,
}

impl TryFrom<pb::Named> for VolumeView {
    type Error = FieldError;

    fn try_from(named: pb::Named) -> Result<Self, FieldError> {
        let Some(pb::named::Content::Volume(told)) = named.content.clone() else {
            return Err(FieldError::new("content", "is not a volume"));
        };
        let named = Named::try_from(named)?;
        let volume = named.content.volume().cloned().unwrap_or_default();
        let pb::Volume { users, services, former_services, node_hostname, moves_to, is_not_backed_up, standby, .. } = told;
        let (last_backup, last_verified) = (told.last_backup_ms.map(Timestamp), told.last_verified_ms.map(Timestamp));
        Ok(Self {
            named,
            volume,
            node_hostname,
            moves_to,
            users,
            services,
            former_services,
            size: None,
            is_standalone: false,
            is_found: false,
            last_backup,
            last_verified,
            is_not_backed_up,
            standby,
        })
    }
}

impl Resource for VolumeView {
    type Message = pb::Named;
    const NOUN: &'static str = "volume";
    const FIX: &'static str = "list volumes: cluster volume ls";

    async fn page(client: &Client, reference: String, page_token: String) -> Result<(Vec<pb::Named>, String), Failure> {
        let page = client.read(client.control().list_volumes(pb::ListNamedRequest { reference, page_token })).await?;
        Ok((page.items, page.next_page_token))
    }

    fn name(&self) -> &str {
        &self.named.name
    }
}

impl VolumeView {
    /// Lists the cluster's volumes together with those of standalone containers and the directories that
    /// nodes were found to have, sorted by name.
    pub async fn all_with_standalone(client: &Client) -> Result<Vec<Self>, Failure> {
        let mut volumes = client.all::<Self>().await?;
        for NodeView { node, .. } in client.all::<NodeView>().await? {
            let mut names = &node.description.standalone.volumes | &node.found_volumes;
            // A volume that a service has taken over is listed only once.
            for view in volumes.iter().filter(|view| view.volume.node == Some(node.id)) {
                names.remove(&view.named.name);
            }
            volumes.extend(names.iter().map(|name| Self::unrecorded(&node, name)));
        }
        volumes.sort_by(|one, other| one.named.name.cmp(&other.named.name));
        Ok(volumes)
    }

    fn unrecorded(node: &Node, name: &str) -> Self {
        let volume = Volume { node: Some(node.id), ..Volume::default() };
        let (id, content) = (NamedId::from_bits(0), NamedContent::Volume(volume.clone()));
        Self {
            named: Named { meta: Meta::default(), id, name: name.to_owned(), labels: BTreeMap::new(), author: Author::default(), content },
            volume,
            node_hostname: node.description.hostname.clone(),
            moves_to: String::new(),
            users: Vec::new(),
            services: Vec::new(),
            former_services: Vec::new(),
            size: None,
            is_standalone: !node.found_volumes.contains(name),
            is_found: node.found_volumes.contains(name),
            last_backup: None,
            last_verified: None,
            is_not_backed_up: true,
            standby: None,
        }
    }

    /// Fetches the sizes of `volumes` from their nodes. Returns a warning for each node that does
    /// not respond.
    pub async fn fetch_sizes(client: &Client, volumes: &mut [Self]) -> Result<Vec<String>, Failure> {
        let request = pb::UsageRequest { volumes: true, ..pb::UsageRequest::default() };
        let mut answers = client.control().usage(request).await?.into_inner();
        let (mut sizes, mut warnings) = (BTreeMap::new(), Vec::new());
        while let Some(answer) = answers.message().await? {
            if !answer.silent.is_empty() {
                warnings.push(format!("{} {}: the sizes of its volumes are not included", answer.node_hostname, answer.silent));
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

    /// Returns whether the state has a record of the volume, so that commands can refer to it.
    #[must_use]
    pub fn is_recorded(&self) -> bool {
        !self.is_standalone && !self.is_found
    }

    /// Returns whether the data is on `node`, which is a hostname or an ID prefix.
    #[must_use]
    pub fn is_on(&self, node: &str) -> bool {
        self.node_hostname == node || self.volume.node.is_some_and(|id| !node.is_empty() && id.to_string().starts_with(node))
    }

    /// Returns the name by which commands refer to the volume: `NAME@HOSTNAME` for a per-node
    /// volume.
    #[must_use]
    pub fn reference(&self) -> String {
        match (self.volume.each_node, self.node_hostname.as_str()) {
            (false, _) => self.named.name.clone(),
            // The node was removed.
            (true, "") => self.named.id.to_string(),
            (true, host) => format!("{}@{host}", self.named.name),
        }
    }

    /// Returns the name of the volume's plugin, or `local`.
    #[must_use]
    pub fn driver(&self) -> &str {
        cluster_types::volume::plugin(&self.volume.options).unwrap_or("local")
    }

    /// Renders Docker's JSON object, with extra keys for the node, tasks and services.
    #[must_use]
    pub fn inspect(&self) -> Value {
        let size =
            self.size.as_ref().map(|usage| json!({ "Size": usage.size, "IsPartial": usage.is_partial, "RefCount": self.users.len() }));
        json!({
            "ID": self.named.id.to_string(),
            "Name": self.named.name,
            "Driver": self.driver(),
            "CreatedAt": rfc3339(self.named.meta.created),
            "Labels": self.named.labels,
            "Options": self.volume.options,
            "Scope": if self.volume.each_node { "local" } else { "global" },
            "Node": { "ID": self.volume.node.map(|node| node.to_string()), "Hostname": self.node_hostname },
            "MovesTo": Some(&self.moves_to).filter(|node| !node.is_empty()),
            "Generation": self.volume.generation.map(|generation| generation.to_string()),
            "Missing": self.volume.is_missing,
            "WrittenBy": serde_json::Map::from_iter(self.volume.written_by.iter().map(|(service, it)| (service.clone(), json!(it.image)))),
            "Tasks": self.users,
            "Services": self.services,
            "UsageData": size,
            "LastBackup": self.last_backup.map(rfc3339),
            "LastVerifiedBackup": self.last_verified.map(rfc3339),
            "Standby": self.standby_json(),
        })
    }

    /// Renders the standby, or `null` if the volume has none.
    #[must_use]
    pub fn standby_json(&self) -> Value {
        let seconds = |ms: u64| std::time::Duration::from_millis(ms).as_secs_f64();
        let render = |standby: &pb::Standby| {
            json!({
                "State": standby.state,
                "Node": standby.node_hostname,
                "LagSeconds": standby.lag_ms.map(seconds),
                "MaxLossSeconds": seconds(standby.max_loss_ms),
                "Volumes": standby.volumes,
                "Error": standby.error,
            })
        };
        self.standby.as_ref().map_or(Value::Null, render)
    }
}
