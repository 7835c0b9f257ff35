//! The plan of an adoption: what was found in Docker, and what becomes of it. It is stored with the adoption's
//! record, and has everything that the steps need in both directions except the content of Swarm's secrets.

mod containers;
mod draft;
mod file;
mod history;
mod images;
mod layers;
mod networks;
mod placement;
mod reachability;
mod render;
mod summary;
mod swarm;
#[cfg(test)]
mod tests;
mod traefik;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_network::hold::Ports;
use cluster_types::{FileKind, NetworkSpec, NodeId, ServiceSpec};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) use self::draft::{BACKUP_ADVICE, Draft, PROXY_DELAY, draft};
pub(crate) use self::swarm::{NOWHERE, stopped_spec};
pub(crate) use self::traefik::certificates_in;
use crate::host::VolumePaths;
pub(crate) use cluster_types::adoption::ADOPTION_LABEL;

#[derive(Debug, Default, Clone, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Plan {
    /// How long the services may take to start.
    pub(crate) timeout: Duration,
    /// How long a proxy needs to find the services once they run.
    pub(crate) settle: Duration,
    /// Whether the cluster had served the stacks before a return began.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_switched: bool,
    /// The longest time that a container may take to stop.
    pub(crate) stop_grace: Duration,
    pub(crate) hosts: BTreeMap<NodeId, String>,
    pub(crate) swarm_managers: Vec<NodeId>,
    /// The Compose file of each stack, with the names that Docker has for the images.
    pub(crate) files: BTreeMap<String, Value>,
    /// The labels that the nodes get.
    pub(crate) labels: BTreeMap<NodeId, BTreeMap<String, String>>,
    /// The networks that the files call external.
    pub(crate) networks: Vec<NetworkSpec>,
    pub(crate) values: Vec<ValueCopy>,
    pub(crate) images: Vec<ImageCopy>,
    pub(crate) volumes: Vec<VolumeMove>,
    /// Docker's volumes whose options say where the data is, each with its host. Both sides can mount those.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) mounted_volumes: Vec<(NodeId, Value)>,
    /// The published ports that Docker has open on each host.
    pub(crate) ports: BTreeMap<NodeId, Ports>,
    /// Those of them that routes take over from Traefik.
    pub(crate) routed: Ports,
    /// What each service of the cluster must reach, by its name.
    pub(crate) goals: BTreeMap<String, Goal>,
    pub(crate) services: Vec<SwarmService>,
    pub(crate) containers: Vec<Container>,
    /// The networks of Docker that the services and containers use, each with a host that has it.
    pub(crate) docker_networks: Vec<(NodeId, Value)>,
    pub(crate) layers: Vec<Layer>,
    /// The Traefik containers whose certificates are imported, each with the paths at which those may be.
    pub(crate) certificates: Vec<(Source, Vec<String>)>,
    /// The services that the cluster ran when a return began. If that fails, they take the place of the files.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) interrupted: Vec<ServiceSpec>,
}

/// Where a running container can be found.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Source {
    /// The ID of a service.
    Service(String),
    /// A host and the name of a container.
    Container(NodeId, String),
}

/// A secret or a config.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ValueCopy {
    pub(crate) kind: FileKind,
    pub(crate) name: String,
    /// Its ID in the swarm, or empty if it is only a file in a container.
    pub(crate) id: String,
    /// A running container that has it, with its path there.
    pub(crate) mounted: Option<(Source, String)>,
    /// An image in which it can be mounted otherwise.
    pub(crate) image: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ImageCopy {
    /// Its ID in Docker.
    pub(crate) id: String,
    /// Its name, without a digest.
    pub(crate) name: String,
    /// Whether the name exists only on Docker's host, so that it becomes a tag of the cluster's registry.
    pub(crate) takes_tag: bool,
    /// The host that it is copied from.
    pub(crate) source: NodeId,
    /// The hosts on which Docker runs it.
    pub(crate) hosts: BTreeSet<NodeId>,
    /// The stacks and keys of the services that use it.
    pub(crate) users: Vec<(String, String)>,
    /// Its digest in the cluster, once it has been copied.
    pub(crate) digest: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct VolumeMove {
    pub(crate) node: NodeId,
    pub(crate) paths: VolumePaths,
    pub(crate) labels: BTreeMap<String, String>,
    /// Whether it is one of the volumes that a global service has on each node.
    pub(crate) is_per_node: bool,
}

/// What Docker's containers of one service did. Either side serves once it does the same.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Goal {
    pub(crate) running: usize,
    /// The published and exposed ports on which each container listens.
    pub(crate) listening: Ports,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SwarmService {
    pub(crate) id: String,
    /// The spec from which the plan was made.
    pub(crate) spec: Value,
    /// The spec after a return, in which it finds its ports and its data again.
    pub(crate) restored: Value,
    /// The swarm's node of each replica, if their volumes are on several nodes.
    pub(crate) slots: Vec<String>,
    pub(crate) goal: Goal,
    /// Whether it has ended like a job, although it has another mode.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_completed: bool,
}

/// A container that belongs to no swarm service.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Container {
    pub(crate) node: NodeId,
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) image_id: String,
    /// The request that creates it again, and its settings in each network.
    pub(crate) creation: Value,
    pub(crate) endpoints: BTreeMap<String, Value>,
    /// Containers start in the order of this number, and stop in the opposite order.
    pub(crate) wave: usize,
    /// Whether another container starts only once this one is healthy.
    pub(crate) is_awaited: bool,
    /// Whether it has passed its health check.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_healthy: bool,
    /// The secrets that Compose has copied into it, by path. They are read in base64 before the switch, because they
    /// are lost if the container is removed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) secrets: BTreeMap<String, String>,
    /// Whether it has other files outside its volumes, which are not restored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_files: bool,
    pub(crate) goal: Goal,
}

/// A container that Swarm will delete although it has written files outside its volumes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Layer {
    pub(crate) node: NodeId,
    pub(crate) container: String,
    /// The image in which Docker keeps those files.
    pub(crate) image: String,
}

impl SwarmService {
    /// Returns the name of the service that it has become.
    pub(crate) fn service(&self) -> String {
        let (stack, key) = crate::units::stack_and_key(&self.spec);
        cluster_compose::stack::service_name(&crate::names::stack_name(stack.unwrap_or(key)), key)
    }
}

impl Container {
    /// Returns the name of the service that it has become.
    pub(crate) fn service(&self) -> String {
        let label = |key: &str| self.creation["Labels"][format!("com.docker.compose.{key}")].as_str();
        let own = label("project").zip(label("service")).filter(|_| label("oneoff") == Some("False"));
        let (unit, key) = own.unwrap_or((&self.name, &self.name));
        cluster_compose::stack::service_name(&crate::names::stack_name(unit), key)
    }

    /// Returns whether it can write to a path of its host, or to one of [`Plan::mounted_volumes`]. Unlike other
    /// volumes, those cannot be taken from Docker.
    pub(crate) fn writes_to_host(&self, plan: &Plan) -> bool {
        let lasting = || plan.mounted_volumes.iter().filter(|(node, it)| *node == self.node && it["Options"]["type"] != "tmpfs");
        crate::json::texts(&self.creation["HostConfig"]["Binds"]).iter().any(|bind| {
            let (source, modes) = (bind.split(':').next().unwrap_or_default(), bind.rsplit(':').next().unwrap_or_default());
            let is_path = source.starts_with('/') && !cluster_types::host_use::is_docker_socket(source);
            modes.starts_with("rw") && (is_path || lasting().any(|(_, volume)| volume["Name"] == source))
        })
    }
}

impl ImageCopy {
    pub(crate) fn pinned(&self) -> String {
        format!("{}@{}", self.name, self.digest)
    }
}
