//! Stops, starts and removes the services of the swarm.

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_types::NodeId;
use futures::future::try_join_all;
use serde_json::{Value, json};

use super::{Work, until};
use crate::json::{encode, items, text};
use crate::plan::{ADOPTION_LABEL, NOWHERE, SwarmService, stopped_spec};
use crate::units::SERVICE_LABEL;

impl Work<'_> {
    /// Returns a host whose Docker can manage the swarm.
    pub(super) async fn swarm_manager(&self) -> Result<NodeId> {
        let mut error = anyhow!("no node manages the swarm");
        for node in &self.plan.swarm_managers {
            match self.hosts.get(*node, "/swarm").await {
                Ok(_) => return Ok(*node),
                Err(cause) => error = cause,
            }
        }
        Err(error)
    }

    /// Returns the services that are not jobs. Those have completed, and a change would run them again.
    pub(super) fn servers(&self) -> impl Iterator<Item = &SwarmService> {
        let is_job = |service: &SwarmService| ["Replicated", "Global"].iter().all(|mode| service.spec["Mode"].get(mode).is_none());
        self.plan.services.iter().filter(move |service| !service.has_completed && !is_job(service))
    }

    pub(super) async fn find_service(&self, service: &SwarmService) -> Result<Option<(NodeId, Value)>> {
        let manager = self.swarm_manager().await?;
        Ok(self.hosts.find(manager, &format!("/services/{}", text(&service.spec["Name"]))).await?.map(|found| (manager, found)))
    }

    /// Replaces the spec of a service, and returns its ID.
    pub(super) async fn update(&self, service: &SwarmService, spec: Value) -> Result<String> {
        let (manager, current) = self.find_service(service).await?.context("Docker no longer has one of the services")?;
        let id = text(&current["ID"]);
        self.hosts.post(manager, &format!("/services/{id}/update?version={}", current["Version"]["Index"]), spec).await?;
        Ok(id.to_owned())
    }

    pub(super) async fn check_services_unchanged(&self) -> Result<()> {
        for service in &self.plan.services {
            let is_same = self.find_service(service).await?.is_some_and(|(_, current)| current["Spec"] == service.spec);
            ensure!(is_same, "{} has changed in Docker since the plan was made", text(&service.spec["Name"]));
        }
        Ok(())
    }

    pub(super) async fn check_services_exist(&self) -> Result<()> {
        for service in self.servers() {
            let name = text(&service.spec["Name"]);
            self.find_service(service).await?.with_context(|| format!("Docker no longer has the service {name}; deploy it there again"))?;
        }
        Ok(())
    }

    pub(super) async fn stop_services(&self) -> Result<()> {
        self.pause_nodes(None).await?;
        try_join_all(self.servers().map(|service| self.stop_service(service))).await.map(drop)
    }

    /// Swarm reports a task as stopped before its container has exited, so this asks each host.
    async fn stop_service(&self, service: &SwarmService) -> Result<()> {
        let Some((_, current)) = self.find_service(service).await? else { return Ok(()) };
        let stopped = stopped_spec(&service.spec, self.name);
        if !is_stopped(&current, &stopped) {
            self.update(service, stopped).await?;
        }
        let (id, name, participants) = (text(&current["ID"]), text(&service.spec["Name"]), self.participants().await?);
        let check = || async {
            for node in &participants {
                ensure!(self.containers_of(*node, id).await?.is_empty(), "{name} is still running in Docker on {}", self.hosts.name(*node));
            }
            ensure!(!self.tasks_of(id).await?.iter().any(may_run), "Swarm has not stopped {name}");
            Ok(())
        };
        until(self.plan.timeout + self.plan.stop_grace, check).await
    }

    /// Lists the running containers of a service on a host.
    pub(super) async fn containers_of(&self, node: NodeId, service: &str) -> Result<Vec<Value>> {
        let filters = encode(&json!({ "label": [format!("{SERVICE_LABEL}={service}")] }).to_string());
        Ok(items(&self.hosts.get(node, &format!("/containers/json?filters={filters}")).await?).to_vec())
    }

    pub(super) async fn tasks_of(&self, service: &str) -> Result<Vec<Value>> {
        let filters = encode(&json!({ "service": [service] }).to_string());
        Ok(items(&self.hosts.get(self.swarm_manager().await?, &format!("/tasks?filters={filters}")).await?).to_vec())
    }

    pub(super) async fn start_services(&self) -> Result<()> {
        let stopped = try_join_all(self.servers().map(|service| self.prepare_start(service))).await?;
        let stopped = Vec::from_iter(stopped.into_iter().flatten());
        let placed = async {
            for service in &stopped {
                self.start_slots(service).await?;
            }
            Ok(())
        };
        let placed: Result<()> = placed.await;
        placed.and(self.pause_nodes(None).await)?;
        try_join_all(stopped.iter().map(|service| self.update(service, service.restored.clone()))).await?;
        until(self.plan.timeout, || self.check_services()).await
    }

    pub(super) async fn check_services(&self) -> Result<()> {
        try_join_all(self.servers().map(|service| self.check_service(service))).await.map(drop)
    }

    /// Returns the service once it has no containers, unless it was never stopped or a user has deployed it again.
    async fn prepare_start<'s>(&self, service: &'s SwarmService) -> Result<Option<&'s SwarmService>> {
        let spec = self.find_service(service).await?.map(|(_, mut current)| current["Spec"].take()).unwrap_or_default();
        let sources =
            |spec: &Value| Vec::from_iter(items(&spec["TaskTemplate"]["ContainerSpec"]["Mounts"]).iter().map(|it| it["Source"].clone()));
        let has_renamed_volumes = spec == service.spec && sources(&service.spec) != sources(&service.restored);
        if spec["Labels"].get(ADOPTION_LABEL).is_none() && !has_renamed_volumes {
            let kept = with_renamed_volumes(&with_return_constraints(&spec, service), &service.restored);
            if kept != spec {
                self.update(service, kept).await?;
            }
            return Ok(None);
        }
        // A new container must not share a volume with one that is still stopping.
        self.stop_service(service).await.map(|()| Some(service))
    }

    async fn check_service(&self, service: &SwarmService) -> Result<()> {
        let (_, current) = self.find_service(service).await?.context("Docker no longer has one of the services")?;
        let id = text(&current["ID"]);
        let (name, tasks, participants) = (text(&service.spec["Name"]), self.tasks_of(id).await?, self.participants().await?);
        let running = Vec::from_iter(tasks.iter().filter(|task| task["DesiredState"] == "running" && task["Status"]["State"] == "running"));
        let involved = self.plan.images.iter().flat_map(|image| &image.hosts).collect::<std::collections::BTreeSet<_>>();
        // The replicas of a host that is down may have nowhere else to run.
        let wanted =
            if involved.iter().all(|node| participants.contains(node)) { service.goal.running } else { service.goal.running.min(1) };
        let error = tasks.iter().filter(|task| task["Status"].get("Err").is_some()).max_by_key(|task| text(&task["UpdatedAt"]));
        let error = error.map(|task| format!(": {}", text(&task["Status"]["Err"]))).unwrap_or_default();
        ensure!(running.len() >= wanted, "Docker runs {} of {wanted} replicas of {name}{error}", running.len());
        let mut serving = 0;
        for node in participants {
            for container in self.containers_of(node, id).await?.iter().filter(|_| wanted > 0) {
                let pid = self.hosts.get(node, &format!("/containers/{}/json", text(&container["Id"]))).await?["State"]["Pid"].as_u64();
                self.check_listening(name, (node, pid.unwrap_or_default()), &service.goal.listening).await?;
                serving += 1;
            }
        }
        // Swarm still lists the tasks of a host that has restarted.
        ensure!(serving >= wanted.min(1), "no container of {name} is running in Docker{error}");
        Ok(())
    }

    pub(super) async fn remove_services(&self) -> Result<()> {
        for service in &self.plan.services {
            self.hosts.delete(self.swarm_manager().await?, &format!("/services/{}", service.id)).await?;
            // Swarm removes exited containers only after a while, and Docker keeps their volumes until then.
            let filters = encode(&json!({ "label": [format!("{SERVICE_LABEL}={}", service.id)] }).to_string());
            for node in self.participants().await? {
                for container in items(&self.hosts.get(node, &format!("/containers/json?all=1&filters={filters}")).await?) {
                    self.hosts.delete(node, &format!("/containers/{}", text(&container["Id"]))).await?;
                }
            }
        }
        Ok(())
    }
}

/// Returns whether a task runs or can still start. Swarm keeps wanting one to run if its own update of that task fails.
fn may_run(task: &Value) -> bool {
    let has_ended = ["complete", "shutdown", "failed", "rejected", "orphaned", "remove"].contains(&text(&task["Status"]["State"]));
    let fits_nowhere = items(&task["Spec"]["Placement"]["Constraints"]).iter().any(|constraint| constraint == NOWHERE);
    ["running", "ready"].contains(&text(&task["DesiredState"])) && !has_ended && !fits_nowhere
}

fn is_stopped(current: &Value, stopped: &Value) -> bool {
    ["/Labels", "/Mode", "/TaskTemplate/Placement/Constraints"].iter().all(|path| current["Spec"].pointer(path) == stopped.pointer(path))
}

/// Returns a spec whose tasks were killed as duplicates, with the constraints that lead them to their data.
fn with_return_constraints(spec: &Value, service: &SwarmService) -> Value {
    let constraints = |spec: &Value| items(&spec["TaskTemplate"]["Placement"]["Constraints"]).to_vec();
    let (mut spec, current) = (spec.clone(), constraints(spec));
    if current.iter().any(|constraint| constraint == NOWHERE) {
        let added = constraints(&service.restored).into_iter().skip(constraints(&service.spec).len());
        let all = current.into_iter().filter(|constraint| constraint != NOWHERE).chain(added);
        spec["TaskTemplate"]["Placement"]["Constraints"] = all.collect();
    }
    spec
}

/// Returns a spec that a user has deployed, with the names of the volumes that it would otherwise create empty.
fn with_renamed_volumes(spec: &Value, restored: &Value) -> Value {
    let mut mounts = items(&spec["TaskTemplate"]["ContainerSpec"]["Mounts"]).to_vec();
    let mut spec = spec.clone();
    for named in items(&restored["TaskTemplate"]["ContainerSpec"]["Mounts"]).iter().filter(|mount| mount["Type"] == "volume") {
        let is_taken =
            |mount: &Value| mount["Target"] == named["Target"] && (mount["Type"] != "volume" || !text(&mount["Source"]).is_empty());
        if !mounts.iter().any(is_taken) {
            mounts.retain(|mount| mount["Target"] != named["Target"]);
            mounts.push(named.clone());
            spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts.clone().into();
        }
    }
    spec
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_that_has_ended_or_fits_nowhere_is_not_awaited() {
        let task = |desired: &str, state: &str, constraint: &str| {
            may_run(
                &json!({ "DesiredState": desired, "Status": { "State": state }, "Spec": { "Placement": { "Constraints": [constraint] } } }),
            )
        };
        assert!(task("running", "preparing", "a==b") && task("ready", "pending", "a==b"));
        assert!(!task("running", "rejected", "a==b") && !task("running", "pending", NOWHERE) && !task("remove", "running", "a==b"));
    }
}
