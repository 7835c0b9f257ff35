//! Passes the volumes between Docker and the cluster, and keeps the cluster's records of them in step.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use cluster_api::pb;
use cluster_client::{VolumeView, call_with_timeout, request_id};
use cluster_types::adoption::Step;
use cluster_types::backup::POLICY_LABEL;
use cluster_types::{NodeId, stack_of};
use futures::future::{join_all, try_join_all};
use serde_json::json;

use super::Work;
use crate::host::{Operation, Placement, VolumeOperation};
use crate::hosts::failed;
use crate::json::text;
use crate::plan::VolumeMove;

impl Work<'_> {
    /// Returns the volumes, except for those of nodes that have been removed from the cluster.
    async fn volumes(&self) -> Result<Vec<&VolumeMove>> {
        let participants = self.participants().await?;
        Ok(self.plan.volumes.iter().filter(|volume| participants.contains(&volume.node)).collect())
    }

    async fn change_volume(&self, operation: VolumeOperation, volume: &VolumeMove) -> Result<()> {
        self.hosts.ask(volume.node, Operation::Volume(operation, volume.paths.clone())).await
    }

    /// Returns the cluster's records of the volumes, once the stacks have run there. Since then, a move or a restore may
    /// have put the data on another host.
    async fn records(&self) -> Result<Vec<(&VolumeMove, VolumeView)>> {
        if !self.plan.has_switched && self.step != Step::PrepareReturn {
            return Ok(Vec::new());
        }
        let known = self.hosts.client.all::<VolumeView>().await.map_err(failed)?;
        let is_same =
            |it: &VolumeMove, view: &VolumeView| it.paths.name == view.named.name && (!it.is_per_node || view.volume.node == Some(it.node));
        Ok(known.into_iter().filter_map(|view| Some((self.plan.volumes.iter().find(|it| is_same(it, &view))?, view))).collect())
    }

    /// Returns whether Docker has a volume although the record says that the cluster has all. Then the cluster's state was
    /// recovered from a backup that is older than a return, and Docker has the current data.
    pub(crate) async fn is_outdated(&self) -> bool {
        let asked = self.plan.volumes.iter().map(|it| self.hosts.ask(it.node, Operation::IsInDocker(it.paths.clone())));
        join_all(asked).await.into_iter().any(|is_in_docker| is_in_docker.unwrap_or(false))
    }

    /// Returns the volumes that the cluster does not have on another host.
    async fn volumes_in_place(&self) -> Result<Vec<&VolumeMove>> {
        let records = self.records().await?;
        let is_elsewhere = |name: &str| records.iter().any(|(it, view)| it.paths.name == name && view.volume.node != Some(it.node));
        Ok(self.plan.volumes.iter().filter(|volume| !is_elsewhere(&volume.paths.name)).collect())
    }

    /// Fails unless Docker would get the current data of each volume. Its host may still have an older copy.
    async fn check_in_place(&self) -> Result<()> {
        for (VolumeMove { node, paths, .. }, view) in self.records().await? {
            if self.hosts.ask(*node, Operation::IsInDocker(paths.clone())).await? {
                continue;
            }
            let (host, name) = (self.hosts.name(*node), &paths.name);
            ensure!(view.volume.moving.is_none() && view.volume.pending.is_none(), "the volume {name} is being moved or restored");
            if view.volume.node != Some(*node) {
                bail!("Docker needs the volume {name} on {host}, where it no longer is; first run: cluster volume move --to {host} {name}");
            }
            ensure!(!view.volume.is_missing, "the data of the volume {name} is missing on {host}");
        }
        Ok(())
    }

    /// Fails if a node is gone, unless this only tidies up. A service must never start without its data.
    pub(super) async fn change_volumes(&self, operation: VolumeOperation) -> Result<()> {
        let volumes = match operation {
            VolumeOperation::Unprotect => self.volumes().await?,
            VolumeOperation::Take => self.volumes_in_place().await?,
            _ => self.plan.volumes.iter().collect(),
        };
        try_join_all(volumes.into_iter().map(|volume| self.change_volume(operation, volume))).await.map(drop)
    }

    /// Binds each volume to its node before a task can create an empty one elsewhere.
    pub(super) async fn record_volumes(&self) -> Result<()> {
        let client = &self.hosts.client;
        let known = client.all::<VolumeView>().await.map_err(failed)?;
        for VolumeMove { node, paths, labels, .. } in self.volumes_in_place().await?.into_iter().filter(|volume| !volume.is_per_node) {
            if let Some(view) = known.iter().find(|view| view.named.name == paths.name) {
                ensure!(view.volume.node == Some(*node), "the cluster has another volume {} by now", paths.name);
                continue;
            }
            let (name, labels) = (paths.name.clone(), labels.clone().into_iter().collect());
            let request = pb::CreateVolumeRequest { name, labels, node: node.to_string(), request_id: request_id(), ..Default::default() };
            call_with_timeout(client.control().create_volume(request)).await.map_err(failed)?;
        }
        Ok(())
    }

    pub(super) async fn forget_volumes(&self) -> Result<()> {
        let client = &self.hosts.client;
        for view in client.all::<VolumeView>().await.map_err(failed)? {
            let is_moved = self.plan.volumes.iter().any(|it| it.paths.name == view.named.name && view.volume.node == Some(it.node));
            // A volume with options has its data elsewhere.
            let is_own = stack_of(&view.named.labels).is_some_and(|stack| self.plan.files.contains_key(stack));
            if is_moved || is_own && !view.volume.options.is_empty() && view.services.is_empty() {
                let request = pb::RemoveVolumeRequest { reference: view.named.id.to_string(), only_forget: true, request_id: request_id() };
                call_with_timeout(client.control().remove_volume(request)).await.map_err(failed)?;
            }
        }
        Ok(())
    }

    pub(super) async fn check_volumes_can_return(&self) -> Result<()> {
        self.check_in_place().await?;
        self.change_volumes(VolumeOperation::Check).await?;
        for VolumeMove { node, paths, .. } in &self.plan.volumes {
            let users: Vec<String> = self.hosts.ask(*node, Operation::StandaloneUsers(paths.name.clone())).await?;
            let (users, host) = (users.join(", "), self.hosts.name(*node));
            ensure!(users.is_empty(), "the container {users} on {host} mounts the volume {}; stop it first", paths.name);
        }
        Ok(())
    }

    /// Docker would replace a removed one with an empty volume of its own.
    pub(super) async fn restore_mounted_volumes(&self) -> Result<()> {
        let participants = self.participants().await?;
        for (node, volume) in self.plan.mounted_volumes.iter().filter(|(node, _)| participants.contains(node)) {
            let body = json!({ "Name": volume["Name"], "DriverOpts": volume["Options"], "Labels": volume["Labels"] });
            self.hosts.post(*node, "/volumes/create", body).await?;
            // After a restart of Docker, the response to a creation lacks the options of a volume that exists.
            let name = text(&volume["Name"]);
            let current = self.hosts.get(*node, &format!("/volumes/{name}")).await?;
            let (is_same, host) = (current["Options"] == volume["Options"], self.hosts.name(*node));
            ensure!(is_same, "Docker on {host} has another volume {name} by now; save what it has, and remove it: docker volume rm {name}");
        }
        Ok(())
    }

    /// Returns the volumes with their current backup settings, in case the return fails.
    pub(super) async fn with_backup_settings(&self) -> Result<Vec<VolumeMove>> {
        let (records, mut volumes) = (self.records().await?, self.plan.volumes.clone());
        for volume in &mut volumes {
            let current = records.iter().find(|(it, _)| it.paths == volume.paths).and_then(|(_, view)| view.named.labels.get(POLICY_LABEL));
            volume.labels.extend(current.map(|settings| (POLICY_LABEL.to_owned(), settings.clone())));
        }
        Ok(volumes)
    }

    pub(super) async fn return_volumes(&self) -> Result<()> {
        self.check_in_place().await?;
        for volume in &self.plan.volumes {
            // Docker returns a volume that exists, so this changes nothing for most.
            let name = volume.paths.returned.file_name().unwrap_or_default().to_string_lossy();
            self.hosts.post(volume.node, "/volumes/create", json!({ "Name": name })).await?;
        }
        self.change_volumes(VolumeOperation::Return).await?;
        // The last step of the return insists on this. Here it only keeps the volumes from being reported as missing.
        if let Err(error) = self.forget_volumes().await {
            tracing::info!(adoption = self.name, "keeping the records of the volumes for now: {error:#}");
        }
        Ok(())
    }

    /// Removes the anonymous volumes whose data has returned under a name.
    pub(super) async fn remove_renamed_volumes(&self) {
        for VolumeMove { node, paths, .. } in self.plan.volumes.iter().filter(|volume| volume.paths.docker != volume.paths.returned) {
            self.remove_empty(*node, &paths.docker).await;
        }
    }

    /// A container outside the stacks may still refer to the volume, which then stays.
    async fn remove_empty(&self, node: NodeId, directory: &Path) {
        if !self.hosts.ask::<Placement>(node, Operation::InspectVolume(directory.to_owned())).await.is_ok_and(|found| found.is_empty) {
            return;
        }
        if let Err(error) = self.hosts.delete(node, &format!("/volumes/{}", directory.file_name().unwrap_or_default().display())).await {
            tracing::info!(adoption = self.name, "keeping an empty volume of Docker: {error:#}");
        }
    }

    pub(super) async fn remove_docker_volumes(&self) -> Result<()> {
        for volume in self.volumes().await? {
            self.change_volume(VolumeOperation::Abandon, volume).await?;
            self.remove_empty(volume.node, &volume.paths.docker).await;
            self.remove_empty(volume.node, &volume.paths.returned).await;
        }
        Ok(())
    }
}
