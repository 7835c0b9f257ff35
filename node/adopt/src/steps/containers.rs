//! Stops, starts and removes the containers that belong to no swarm service. Those that `docker system prune`
//! has removed in between are created again, with their images and networks.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_types::{ImageRef, NodeId};
use futures::future::try_join_all;
use serde_json::{Value, json};

use super::{Work, until};
use crate::host::Operation;
use crate::json::{encode, is_up, text, texts};
use crate::plan::{Container, ImageCopy};
use crate::units::is_fenced;

/// The fields of a network's inspection with which it is created again.
const NETWORK_FIELDS: [&str; 8] = ["Name", "Driver", "Internal", "Attachable", "EnableIPv6", "Options", "Labels", "IPAM"];

/// A CPU quota in microseconds that is above the kernel's maximum.
const IMPOSSIBLE_QUOTA: u64 = 1 << 50;
/// Docker's default timeout of a health check.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_FREE_BYTES: u64 = 8 << 20;

impl Work<'_> {
    fn waves(&self) -> Vec<Vec<&Container>> {
        let mut waves: BTreeMap<usize, Vec<&Container>> = BTreeMap::new();
        self.plan.containers.iter().for_each(|container| waves.entry(container.wave).or_default().push(container));
        waves.into_values().collect()
    }

    async fn inspect(&self, container: &Container) -> Result<Option<Value>> {
        self.hosts.find(container.node, &format!("/containers/{}/json", container.name)).await
    }

    async fn send(&self, container: &Container, action: &str, body: Value) -> Result<()> {
        self.hosts.post(container.node, &format!("/containers/{}/{action}", container.name), body).await.map(drop)
    }

    pub(super) async fn check_containers_unchanged(&self) -> Result<()> {
        for container in &self.plan.containers {
            let is_same = self.inspect(container).await?.is_some_and(|current| current["Id"] == container.id);
            ensure!(is_same, "{} has been replaced in Docker since the plan was made", container.name);
        }
        Ok(())
    }

    pub(super) async fn stop_containers(&self) -> Result<()> {
        for wave in self.waves().into_iter().rev() {
            try_join_all(wave.into_iter().map(|container| self.stop_container(container))).await?;
        }
        self.block_networks().await
    }

    /// With `restart: always`, Docker would start it again after a reboot.
    async fn stop_container(&self, container: &Container) -> Result<()> {
        // One that a failed return has not reached needs no update, which a full disk would prevent.
        if self.inspect(container).await?.is_some_and(|current| !is_fenced(&current)) {
            self.send(container, "update", json!({ "RestartPolicy": { "Name": "no" } })).await?;
            self.hosts.try_docker(container.node, "POST", &format!("/containers/{}/stop", container.name), Value::Null).await?;
            // `docker compose up` must give a bind mount no second writer. The kernel rejects this quota, so the container
            // cannot start. Docker accepts no quota beside `--cpus`, which leaves the limit of one process.
            let mut fence = json!({ "PidsLimit": 1 });
            if container.creation["HostConfig"]["NanoCpus"].as_u64().unwrap_or_default() == 0 {
                fence["CpuQuota"] = IMPOSSIBLE_QUOTA.into();
            }
            self.hosts.try_docker(container.node, "POST", &format!("/containers/{}/update", container.name), fence).await?;
        }
        ensure!(!self.inspect(container).await?.is_some_and(|current| is_up(&current)), "{} is still running in Docker", container.name);
        Ok(())
    }

    pub(super) async fn start_containers(&self) -> Result<()> {
        for wave in self.waves() {
            try_join_all(wave.into_iter().map(|container| self.start_container(container))).await?;
        }
        until(self.plan.timeout, || self.check_containers()).await
    }

    pub(super) async fn check_containers(&self) -> Result<()> {
        let running = self.plan.containers.iter().filter(|container| container.goal.running > 0);
        try_join_all(running.map(|container| self.check_container(container))).await.map(drop)
    }

    async fn start_container(&self, container: &Container) -> Result<()> {
        let config = &container.creation["HostConfig"];
        let limit = |key: &str| config[key].as_i64().filter(|limit| *limit > 0).unwrap_or(-1);
        let settings = json!({ "RestartPolicy": config["RestartPolicy"], "PidsLimit": limit("PidsLimit"), "CpuQuota": limit("CpuQuota") });
        self.send(container, "update", settings).await?;
        if container.goal.running > 0 {
            self.send(container, "start", Value::Null).await?;
            if container.is_awaited {
                until(self.plan.timeout, || self.check_container(container)).await?;
            }
        }
        Ok(())
    }

    /// Fails unless the container serves.
    async fn check_container(&self, container: &Container) -> Result<()> {
        let (name, current) = (&container.name, self.inspect(container).await?.unwrap_or_default());
        let state = &current["State"];
        // It may need a container that has only just started, or Docker has been restarted.
        if state["Status"] == "exited" {
            self.send(container, "start", Value::Null).await?;
        }
        ensure!(state["Running"] == true && state["Restarting"] != true, "{name} has exited in Docker with code {}", state["ExitCode"]);
        let process = state["Pid"].as_u64().unwrap_or_default();
        self.check_listening(name, (container.node, process), &container.goal.listening).await?;
        if (container.is_awaited || container.is_healthy) && !state["Health"].is_null() && state["Health"]["Status"] != "healthy" {
            self.probe(container, &current["Config"]).await.with_context(|| format!("{name} is not healthy in Docker"))?;
        }
        Ok(())
    }

    /// Runs the health check now. Docker's first one comes only after an interval, while connections wait.
    async fn probe(&self, container: &Container, config: &Value) -> Result<()> {
        let (node, mut command) = (container.node, texts(&config["Healthcheck"]["Test"]));
        let shell = Some(texts(&config["Shell"])).filter(|shell| !shell.is_empty()).unwrap_or(vec!["/bin/sh".into(), "-c".into()]);
        let has_shell = command.first().context("it has no health check")? == "CMD-SHELL";
        command.splice(..1, shell.into_iter().filter(|_| has_shell));
        let created = self.hosts.post(node, &format!("/containers/{}/exec", container.name), json!({ "Cmd": command })).await?;
        let path = format!("/exec/{}", text(&created["Id"]));
        self.hosts.post(node, &format!("{path}/start"), json!({ "Detach": true })).await?;
        let exit_code = || async { self.hosts.get(node, &format!("{path}/json")).await?["ExitCode"].as_i64().context("its check hangs") };
        let code = until(PROBE_TIMEOUT, exit_code).await?;
        ensure!(code == 0, "its health check exits with {code}");
        Ok(())
    }

    /// Docker must write to its disk to start a container, and again to stop it if that fails.
    pub(super) async fn check_free_space(&self) -> Result<()> {
        for node in self.participants().await? {
            let root = text(&self.hosts.get(node, "/info").await?["DockerRootDir"]).to_owned();
            let free: u64 = self.hosts.ask(node, Operation::FreeBytes(root.clone().into())).await?;
            ensure!(free >= MIN_FREE_BYTES, "the disk of {root} on {} is full", self.hosts.name(node));
        }
        Ok(())
    }

    pub(super) async fn restore_images(&self) -> Result<()> {
        let participants = self.participants().await?;
        for image in &self.plan.images {
            for node in image.hosts.intersection(&participants) {
                self.restore_image(*node, image).await?;
            }
        }
        Ok(())
    }

    async fn restore_image(&self, node: NodeId, image: &ImageCopy) -> Result<()> {
        if self.hosts.find(node, &format!("/images/{}/json", image.id)).await?.is_none() {
            self.hosts.ask::<()>(node, Operation::ExportImage(image.pinned())).await?;
        }
        if self.hosts.find(node, &format!("/images/{}/json", image.name)).await?.is_none() {
            let name: ImageRef = image.name.parse()?;
            let (tag, repository) = (name.tag.clone().unwrap_or_default(), encode(&ImageRef { tag: None, ..name }.familiar()));
            self.hosts.try_docker(node, "POST", &format!("/images/{}/tag?repo={repository}&tag={tag}", image.id), Value::Null).await?;
        }
        Ok(())
    }

    pub(super) async fn restore_networks(&self) -> Result<()> {
        for (node, network) in self.plan.docker_networks.iter().filter(|(_, network)| network["Scope"] == "local") {
            if self.hosts.find(*node, &format!("/networks/{}", text(&network["Name"]))).await?.is_none() {
                let mut body = Value::from_iter(NETWORK_FIELDS.map(|key| (key, network[key].clone())));
                if self.hosts.post(*node, "/networks/create", body.clone()).await.is_err() {
                    // Another network may have its subnet by now.
                    crate::json::take(&mut body, "IPAM");
                    self.hosts.post(*node, "/networks/create", body).await?;
                }
            }
        }
        Ok(())
    }

    pub(super) async fn restore_containers(&self) -> Result<()> {
        for container in self.waves().into_iter().flatten() {
            self.restore_container(container).await.with_context(|| format!("cannot restore the container {}", container.name))?;
        }
        Ok(())
    }

    async fn restore_container(&self, container: &Container) -> Result<()> {
        let (node, name) = (container.node, &container.name);
        // One that a user has created since has another version, and may have new anonymous volumes.
        if self.inspect(container).await?.is_none_or(|current| current["Id"] != container.id && !is_up(&current)) {
            self.hosts.delete(node, &format!("/containers/{name}")).await?;
            let mut body = container.creation.clone();
            let tagged = self.hosts.find(node, &format!("/images/{}/json", text(&body["Image"]))).await?;
            if tagged.is_none_or(|image| image["Id"] != container.image_id) {
                body["Image"] = container.image_id.clone().into();
            }
            self.hosts.post(node, &format!("/containers/create?name={name}"), body).await?;
        }
        let current = self.inspect(container).await?.unwrap_or_default();
        if current["Id"] != container.id && !is_up(&current) && !container.secrets.is_empty() {
            self.hosts.ask::<()>(node, Operation::WriteSecrets { container: name.clone(), files: container.secrets.clone() }).await?;
        }
        let has_settings = |(name, _): &(&String, &Value)| !["bridge", "host", "none"].contains(&name.as_str());
        for (network, endpoint) in container.endpoints.iter().filter(has_settings).filter(|_| !is_up(&current)) {
            let Some(found) = self.hosts.find(node, &format!("/networks/{network}")).await? else { continue };
            let joined = &current["NetworkSettings"]["Networks"][network];
            if joined["NetworkID"] == found["Id"] {
                continue;
            }
            if !joined.is_null() {
                self.hosts.post(node, &format!("/networks/{network}/disconnect"), json!({ "Container": name, "Force": true })).await?;
            }
            self.hosts
                .post(node, &format!("/networks/{network}/connect"), json!({ "Container": name, "EndpointConfig": endpoint }))
                .await?;
        }
        Ok(())
    }

    /// Returns a line for each container that a return creates again without the files that it had outside its volumes.
    pub(crate) async fn lost_files(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for container in self.plan.containers.iter().filter(|container| container.has_files) {
            if self.inspect(container).await.is_ok_and(|current| current.is_none_or(|current| current["Id"] != container.id)) {
                let fix = "if Compose wrote them, run `docker compose up -d --force-recreate` after the return";
                lines.push(format!("{} has been removed from Docker with its files outside volumes; {fix}", container.name));
            }
        }
        lines
    }

    pub(super) async fn remove_containers(&self) -> Result<()> {
        let participants = self.participants().await?;
        for container in self.plan.containers.iter().filter(|container| participants.contains(&container.node)) {
            // One that a user has started again is not removed by force.
            self.hosts.delete(container.node, &format!("/containers/{}", container.name)).await?;
        }
        Ok(())
    }

    pub(super) async fn keep_layers(&self) -> Result<()> {
        for layer in &self.plan.layers {
            let (repository, tag) = layer.image.rsplit_once(':').unwrap_or_default();
            let path = format!("/commit?pause=0&container={}&repo={repository}&tag={tag}", layer.container);
            self.hosts.try_docker(layer.node, "POST", &path, json!({})).await?;
        }
        Ok(())
    }

    /// Removes Docker's networks, secrets, configs and kept layers. Docker refuses that for those that others use.
    pub(super) async fn remove_unused(&self) {
        let networks = self.plan.docker_networks.iter().map(|(node, network)| (*node, format!("/networks/{}", text(&network["Name"]))));
        let layers = self.plan.layers.iter().map(|layer| (layer.node, format!("/images/{}", layer.image)));
        let mut objects = Vec::from_iter(networks.chain(layers));
        if let Ok(manager) = self.swarm_manager().await {
            let values = self.plan.values.iter().filter(|value| !value.id.is_empty());
            objects.extend(values.map(|value| (manager, format!("/{}s/{}", value.kind.noun(), value.id))));
        }
        for (node, path) in objects {
            if let Err(error) = self.hosts.delete(node, &path).await {
                tracing::info!(adoption = self.name, path, "keeping an object of Docker: {error:#}");
            }
        }
    }
}
