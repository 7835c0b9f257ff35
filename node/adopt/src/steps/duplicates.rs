//! Keeps Docker from running the stacks beside the cluster, where a pipeline or a habit would start them again.
//!
//! The stopped services and containers cannot start. A container that is created again cannot start either if its
//! network is blocked. Whatever runs all the same is killed.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_types::NodeId;
use futures::future::{select_all, try_join_all};
use serde_json::{Value, json};

use super::Work;
use crate::json::{items, push, text};
use crate::plan::{ADOPTION_LABEL, NOWHERE, SwarmService};
use crate::units::BUILT_IN_NETWORKS;

const WATCH_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";

/// A running container of Docker that belongs to an adopted stack.
struct Duplicate<'p> {
    id: String,
    name: String,
    service: Option<&'p SwarmService>,
}

impl Work<'_> {
    /// Returns the local networks of the containers that write to their host.
    fn networks_to_block(&self) -> BTreeSet<(NodeId, &str)> {
        let writers = self.plan.containers.iter().filter(|container| container.writes_to_host(self.plan));
        let joined = BTreeSet::from_iter(writers.flat_map(|it| it.endpoints.keys().map(|name| (it.node, name.as_str()))));
        let local = self.plan.docker_networks.iter().filter(|(_, network)| network["Scope"] == "local");
        let local = local.map(|(node, network)| (*node, text(&network["Name"])));
        local.filter(|network| joined.contains(network) && !BUILT_IN_NETWORKS.contains(&network.1)).collect()
    }

    /// Replaces those networks with ones that only hold a configuration. No container can join such a network, and it
    /// is not pruned. Compose stops with an error that quotes the label.
    pub(super) async fn block_networks(&self) -> Result<()> {
        for (node, name) in self.networks_to_block() {
            if !self.is_blocked(node, name).await? {
                self.hosts.delete(node, &format!("/networks/{name}")).await?;
                let labels = json!({ ADOPTION_LABEL: self.name, "com.docker.compose.network": "moved by `cluster adopt`" });
                let body = json!({ "Name": name, "ConfigOnly": true, "CheckDuplicate": true, "Labels": labels });
                self.hosts.post(node, "/networks/create", body).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn unblock_networks(&self) -> Result<()> {
        let participants = self.participants().await?;
        for (node, name) in self.networks_to_block().into_iter().filter(|(node, _)| participants.contains(node)) {
            if self.is_blocked(node, name).await? {
                self.hosts.delete(node, &format!("/networks/{name}")).await?;
            }
        }
        Ok(())
    }

    async fn is_blocked(&self, node: NodeId, name: &str) -> Result<bool> {
        let network = self.hosts.find(node, &format!("/networks/{name}")).await?.unwrap_or_default();
        Ok(network["ConfigOnly"] == true && network["Labels"].get(ADOPTION_LABEL).is_some())
    }

    pub(super) async fn kill_duplicates(&self) -> Result<()> {
        let kill = |node: NodeId| async move { self.kill(node, &self.duplicates_on(node).await?).await };
        try_join_all(self.participants().await?.into_iter().map(kill)).await.map(drop)
    }

    /// Waits until Docker runs a container of the stacks, and describes what was done about it, unless that is `known`.
    /// A host that fails does not delay the others.
    pub(crate) async fn watch_docker(&self, known: &str) -> String {
        let watch = |node: NodeId| async move {
            loop {
                match self.react_on(node).await {
                    Ok(Some(report)) if report != known => return report,
                    Ok(_) => {}
                    Err(error) => tracing::debug!(adoption = self.name, "cannot look for duplicates: {error:#}"),
                }
                tokio::time::sleep(WATCH_INTERVAL).await;
            }
        };
        let with_images = self.plan.images.iter().flat_map(|image| &image.hosts);
        let is_relevant = |node: &&NodeId| !self.plan.services.is_empty() || with_images.clone().any(|other| other == *node);
        let watches = Vec::from_iter(self.plan.hosts.keys().filter(is_relevant).map(|node| Box::pin(watch(*node))));
        if watches.is_empty() { std::future::pending().await } else { select_all(watches).await.0 }
    }

    async fn react_on(&self, node: NodeId) -> Result<Option<String>> {
        let (duplicates, name) = (self.duplicates_on(node).await?, self.name);
        if duplicates.is_empty() {
            return Ok(None);
        }
        if self.is_outdated().await {
            return Ok(Some(format!("Docker has its volumes again, and runs it; remove it from the cluster: cluster adopt {name} --back")));
        }
        self.kill(node, &duplicates).await?;
        let names = Vec::from_iter(duplicates.iter().map(|duplicate| duplicate.name.as_str())).join(", ");
        Ok(Some(format!("Docker has started {names} on {}, which was killed", self.hosts.name(node))))
    }

    async fn duplicates_on(&self, node: NodeId) -> Result<Vec<Duplicate<'_>>> {
        let mut duplicates = Vec::new();
        for running in items(&self.hosts.get(node, "/containers/json").await?) {
            let mut names = items(&running["Names"]).iter().map(|name| text(name).trim_start_matches('/'));
            // The other names are those of links.
            let Some(name) = names.find(|name| !name.contains('/')) else { continue };
            let service = self.servers().find(|service| service.spec["Name"] == running["Labels"][SERVICE_NAME_LABEL]);
            if service.is_some() || self.plan.containers.iter().any(|it| (it.node, it.name.as_str()) == (node, name)) {
                duplicates.push(Duplicate { id: text(&running["Id"]).to_owned(), name: name.to_owned(), service });
            }
        }
        Ok(duplicates)
    }

    /// Their view of a shared directory is outdated, so they must not write their state in an orderly stop.
    async fn kill(&self, node: NodeId, duplicates: &[Duplicate<'_>]) -> Result<()> {
        for Duplicate { id, name, service } in duplicates {
            tracing::warn!(adoption = self.name, container = name, "killing a container that Docker runs beside the cluster");
            let path = format!("/containers/{id}");
            self.hosts.try_docker(node, "POST", &format!("{path}/kill"), Value::Null).await?;
            let kept_down = match service {
                Some(service) => self.place_nowhere(service).await,
                None => self.hosts.post(node, &format!("{path}/update"), json!({ "RestartPolicy": { "Name": "no" } })).await.map(drop),
            };
            kept_down.unwrap_or_else(|error| tracing::warn!(adoption = self.name, container = name, "it may start again: {error:#}"));
        }
        Ok(())
    }

    /// The rest of the spec stays, because the networks and secrets of the plan may no longer exist.
    async fn place_nowhere(&self, service: &SwarmService) -> Result<()> {
        let mut spec = self.find_service(service).await?.context("the service has been removed")?.1["Spec"].take();
        let constraints = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
        if items(constraints).iter().all(|constraint| constraint != NOWHERE) {
            push(constraints, NOWHERE.into());
            self.update(service, spec).await?;
        }
        Ok(())
    }
}
