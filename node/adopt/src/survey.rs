//! Reads what Docker runs on all nodes, and what the cluster already has.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Result;
use cluster_client::{Client, NodeView, ServiceView, VolumeView};
use cluster_network::hold::Ports;
use cluster_types::{Availability, Node, NodeId, Role, stack_of};
use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;

use crate::host::{NetworkReport, Operation, Placement};
use crate::hosts::{Hosts, failed};
use crate::json::{is_up, items, text};

/// The number of containers that are inspected at the same time on one host.
const CONCURRENT_REQUESTS: usize = 8;

/// Everything that a plan is made from.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) hosts: Vec<Host>,
    pub(crate) swarm: Swarm,
    /// What could not be read. No plan is safe without it.
    pub(crate) gaps: Vec<String>,
    /// The stacks and the volumes that the cluster has.
    pub(crate) stacks: BTreeSet<String>,
    pub(crate) volumes: BTreeSet<String>,
}

/// A node of the cluster. The lists are empty if it has no Docker.
#[derive(Debug, Clone)]
pub(crate) struct Host {
    pub(crate) node: NodeId,
    pub(crate) name: String,
    pub(crate) role: Role,
    pub(crate) is_active: bool,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) info: Value,
    pub(crate) bound_ports: Ports,
    pub(crate) network: NetworkReport,
    pub(crate) containers: Vec<Value>,
    pub(crate) networks: Vec<Value>,
    pub(crate) volumes: Vec<Value>,
    /// The images of the containers and of the swarm's services, by ID and by reference.
    pub(crate) images: BTreeMap<String, Value>,
    /// The changed paths and the bound ports of the containers, by ID.
    pub(crate) insides: BTreeMap<String, (Value, Ports)>,
    /// Where the volumes would be kept, by name.
    pub(crate) placements: BTreeMap<String, Placement>,
    /// The paths that services of the swarm mount, and that this host lacks.
    pub(crate) missing_paths: BTreeSet<String>,
}

/// The objects of the swarm that some nodes belong to.
#[derive(Debug, Default)]
pub(crate) struct Swarm {
    /// The nodes of the cluster that are its managers.
    pub(crate) managers: Vec<NodeId>,
    pub(crate) nodes: Vec<Value>,
    pub(crate) services: Vec<Value>,
    pub(crate) tasks: Vec<Value>,
    pub(crate) networks: Vec<Value>,
}

impl Host {
    pub(crate) fn new(node: NodeId, name: &str) -> Self {
        Self {
            node,
            name: name.to_owned(),
            role: Role::Worker,
            is_active: true,
            labels: BTreeMap::new(),
            info: Value::Null,
            bound_ports: Ports::new(),
            network: NetworkReport::default(),
            containers: Vec::new(),
            networks: Vec::new(),
            volumes: Vec::new(),
            images: BTreeMap::new(),
            insides: BTreeMap::new(),
            placements: BTreeMap::new(),
            missing_paths: BTreeSet::new(),
        }
    }

    /// Returns its ID in the swarm, which is empty if it is in none.
    pub(crate) fn swarm_id(&self) -> &str {
        text(&self.info["Swarm"]["NodeID"])
    }

    pub(crate) fn volume(&self, name: &str) -> Option<&Value> {
        self.volumes.iter().find(|volume| volume["Name"] == name)
    }
}

impl Survey {
    pub(crate) fn host_in_swarm(&self, id: &str) -> Option<&Host> {
        self.hosts.iter().find(|host| !id.is_empty() && host.swarm_id() == id)
    }

    /// Returns the labels that a host and its engine have in the swarm.
    pub(crate) fn swarm_labels(&self, host: &Host) -> BTreeMap<String, String> {
        let nodes = self.swarm.nodes.iter().filter(|node| node["ID"] == host.swarm_id());
        nodes.flat_map(|node| [&node["Description"]["Engine"]["Labels"], &node["Spec"]["Labels"]]).flat_map(crate::json::text_map).collect()
    }

    pub(crate) fn host_names(&self) -> BTreeMap<NodeId, String> {
        self.hosts.iter().map(|host| (host.node, host.name.clone())).collect()
    }

    /// Reads the state of the cluster and of Docker.
    pub(crate) async fn take(client: &Client) -> Result<Self> {
        let nodes: Vec<Node> = client.all::<NodeView>().await.map_err(failed)?.into_iter().map(|view| view.node).collect();
        let names = nodes.iter().map(|node| (node.id, node.description.hostname.clone())).collect();
        let (hosts, mut survey) = (Hosts::new(client, Default::default(), names), Self::default());
        for read in join_all(nodes.iter().map(|node| read_host(&hosts, node))).await {
            match read {
                Ok(host) => survey.hosts.push(host),
                Err(error) => survey.gaps.push(format!("cannot see what Docker runs on {error:#}")),
            }
        }
        survey.hosts.sort_by(|one, other| one.name.cmp(&other.name));
        if let Err(error) = survey.read_swarm(&hosts).await {
            survey.gaps.push(format!("cannot read the swarm: {error:#}"));
        }
        let services = client.all::<ServiceView>().await.map_err(failed)?;
        survey.stacks = services.iter().filter_map(|view| stack_of(&view.spec().labels)).map(str::to_owned).collect();
        survey.volumes = VolumeView::all_with_standalone(client).await.map_err(failed)?.into_iter().map(|view| view.named.name).collect();
        Ok(survey)
    }

    async fn read_swarm(&mut self, hosts: &Hosts) -> Result<()> {
        let managers = Vec::from_iter(self.hosts.iter().filter(|host| host.info["Swarm"]["ControlAvailable"] == true));
        let swarms =
            BTreeSet::from_iter(managers.iter().map(|host| text(&host.info["Swarm"]["Cluster"]["ID"])).filter(|id| !id.is_empty()));
        anyhow::ensure!(swarms.len() < 2, "the nodes belong to several swarms; adopt those with separate clusters");
        let Some(manager) = managers.first() else { return Ok(()) };
        let (node, networks) = (manager.node, manager.networks.clone());
        let [nodes, services, tasks] =
            [hosts.get(node, "/nodes").await?, hosts.get(node, "/services").await?, hosts.get(node, "/tasks").await?]
                .map(|list| items(&list).to_vec());
        self.swarm = Swarm { managers: managers.iter().map(|host| host.node).collect(), nodes, services, tasks, networks };
        let references =
            BTreeSet::from_iter(self.swarm.services.iter().map(|it| text(&it["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"])));
        let mounts = self.swarm.services.iter().flat_map(|it| items(&it["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"]));
        let paths = Vec::from_iter(mounts.filter(|mount| mount["Type"] == "bind").map(|mount| text(&mount["Source"]).to_owned()));
        for host in self.hosts.iter_mut().filter(|host| !host.swarm_id().is_empty()) {
            // A network file system that does not respond must not prevent the adoption of other stacks.
            host.missing_paths = hosts.ask(host.node, Operation::MissingPaths(paths.clone())).await.unwrap_or_default();
            for reference in references.iter().filter(|reference| !reference.is_empty()) {
                let image = hosts.find(host.node, &format!("/images/{reference}/json")).await?;
                host.images.extend(image.map(|image| ((*reference).to_owned(), image)));
            }
        }
        Ok(())
    }
}

async fn read_host(hosts: &Hosts, node: &Node) -> Result<Host> {
    let (id, name) = (node.id, &node.description.hostname);
    let is_active = node.spec.availability == Availability::Active;
    let mut host = Host { role: node.spec.role, is_active, labels: node.spec.labels.clone(), ..Host::new(id, name) };
    if !hosts.ask::<bool>(id, Operation::HasDocker).await? {
        return Ok(host);
    }
    host.info = hosts.get(id, "/info").await?;
    host.bound_ports = hosts.ask(id, Operation::BoundPorts(None)).await?;
    host.network = hosts.ask(id, Operation::ExamineNetwork).await?;
    host.networks = items(&hosts.get(id, "/networks").await?).to_vec();
    host.volumes = items(&hosts.get(id, "/volumes").await?["Volumes"]).to_vec();
    let listed = hosts.get(id, "/containers/json?all=1").await?;
    let reads = Vec::from_iter(items(&listed).iter().map(|container| read_container(hosts, id, text(&container["Id"]))));
    for (container, inside) in stream::iter(reads).buffered(CONCURRENT_REQUESTS).try_collect::<Vec<_>>().await?.into_iter().flatten() {
        host.insides.insert(text(&container["Id"]).to_owned(), inside);
        host.containers.push(container);
    }
    for image in BTreeSet::from_iter(host.containers.iter().map(|container| text(&container["Image"]).to_owned())) {
        host.images.extend(hosts.find(id, &format!("/images/{image}/json")).await?.map(|found| (image, found)));
    }
    for volume in host.volumes.iter().filter(|volume| is_plain(volume)) {
        host.placements.insert(text(&volume["Name"]).to_owned(), hosts.ask(id, Operation::InspectVolume(directory_of(volume))).await?);
    }
    Ok(host)
}

/// Returns whether a volume's data is in a directory that Docker manages. Its option `size` only sets a quota.
pub(crate) fn is_plain(volume: &Value) -> bool {
    volume["Driver"] == "local" && crate::json::entries(&volume["Options"]).all(|(key, _)| key == "size")
}

/// Returns the directory that contains a volume's `_data`.
pub(crate) fn directory_of(volume: &Value) -> PathBuf {
    Path::new(text(&volume["Mountpoint"])).parent().unwrap_or(Path::new("/")).to_owned()
}

/// Returns a container's inspection, its changed paths and its bound ports, unless it is gone or a task that has ended.
async fn read_container(hosts: &Hosts, node: NodeId, id: &str) -> Result<Option<(Value, (Value, Ports))>> {
    let Some(container) = hosts.find(node, &format!("/containers/{id}/json")).await? else { return Ok(None) };
    if !is_up(&container) && container["Config"]["Labels"].get(crate::units::SERVICE_LABEL).is_some() {
        return Ok(None);
    }
    // A container that cannot be examined must not prevent the adoption of others.
    let changes = hosts.get(node, &format!("/containers/{id}/changes")).await.unwrap_or_else(|error| format!("{error:#}").into());
    let ports = match container["State"]["Pid"].as_u64().filter(|pid| *pid > 0) {
        Some(pid) => hosts.ask(node, Operation::BoundPorts(Some(pid))).await?,
        None => Ports::new(),
    };
    Ok(Some((container, (changes, ports))))
}
