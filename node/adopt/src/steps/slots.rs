//! Starts each replica of a swarm service on the node that has its volumes. Swarm has no constraint for a single
//! replica, so they are added one by one while all other nodes are paused.

use anyhow::{Result, ensure};
use serde_json::Value;

use super::{Work, until};
use crate::json::{items, take, text};
use crate::plan::{ADOPTION_LABEL, SwarmService};

impl Work<'_> {
    /// Starts a service that has no tasks. It keeps the adoption's label, so an interruption makes it start over.
    pub(super) async fn start_slots(&self, service: &SwarmService) -> Result<()> {
        let mut spec = service.restored.clone();
        spec["Labels"][ADOPTION_LABEL] = self.name.into();
        for (slot, node) in (1..).zip(&service.slots) {
            self.pause_nodes(Some(node)).await?;
            spec["Mode"]["Replicated"]["Replicas"] = Value::from(slot);
            let id = self.update(service, spec.clone()).await?;
            let check = || async {
                let is_placed = |task: &Value| task["Slot"] == slot && task["DesiredState"] == "running" && task["NodeID"] == *node;
                let name = text(&service.spec["Name"]);
                ensure!(self.tasks_of(&id).await?.iter().any(is_placed), "Swarm has not placed {name}.{slot} on the node with its volumes");
                Ok(())
            };
            until(self.plan.timeout, check).await?;
        }
        Ok(())
    }

    /// Pauses all active nodes of the swarm but one, or with `None`, resumes them. A label marks those that are paused.
    pub(super) async fn pause_nodes(&self, except: Option<&str>) -> Result<()> {
        if self.plan.services.iter().all(|service| service.slots.is_empty()) {
            return Ok(());
        }
        let manager = self.swarm_manager().await?;
        for node in items(&self.hosts.get(manager, "/nodes").await?) {
            let (mut spec, is_wanted) = (node["Spec"].clone(), except.is_some_and(|except| node["ID"] != except));
            if is_wanted && spec["Availability"] == "active" {
                (spec["Availability"], spec["Labels"][ADOPTION_LABEL]) = ("pause".into(), self.name.into());
            } else if !is_wanted && node["Spec"]["Labels"][ADOPTION_LABEL] == self.name {
                spec["Availability"] = "active".into();
                take(&mut spec["Labels"], ADOPTION_LABEL);
            } else {
                continue;
            }
            self.hosts.post(manager, &format!("/nodes/{}/update?version={}", text(&node["ID"]), node["Version"]["Index"]), spec).await?;
        }
        Ok(())
    }
}
