//! Performs the steps of an adoption. Each can be repeated, and can begin in any state that an interrupted attempt
//! of it or of its opposite has left.

mod cluster;
mod containers;
mod copies;
mod duplicates;
mod observation;
mod ports;
mod slots;
mod swarm;
mod volumes;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_client::{Client, NodeView};
use cluster_network::hold::Ports;
use cluster_types::adoption::Step;
use cluster_types::{NodeId, NodeState};
use tokio::time::Instant;

use crate::host::{Operation, VolumeOperation};
use crate::hosts::{FailedHost, Hosts, failed};
use crate::plan::{PROXY_DELAY, Plan};

/// How long a step is tried before it has failed. This covers the restart of a daemon or of Docker.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// One step of an adoption in progress.
pub(crate) struct Work<'w> {
    pub(crate) name: &'w str,
    pub(crate) step: Step,
    pub(crate) plan: &'w Plan,
    pub(crate) hosts: Hosts,
}

impl<'w> Work<'w> {
    /// Creates one for checks outside the steps, which change nothing.
    pub(crate) fn reading(client: &Client, plan: &'w Plan) -> Self {
        Self { name: "", step: Step::default(), plan, hosts: Hosts::new(client, Default::default(), plan.hosts.clone()) }
    }

    /// Makes one attempt. Returns the plan if the step has added to it.
    pub(crate) async fn perform(&self) -> Result<Option<Plan>> {
        match self.step {
            Step::Prepare => return Box::pin(self.copy_objects()).await.map(Some),
            Step::Protect => Box::pin(self.protect()).await?,
            Step::Hold => Box::pin(self.hold_if_unchanged()).await?,
            Step::HoldReturn => Box::pin(self.hold()).await?,
            Step::StopDocker => Box::pin(futures::future::try_join(self.stop_services(), self.stop_containers())).await.map(drop)?,
            Step::TakeVolumes => Box::pin(self.take_volumes()).await?,
            Step::Start => Box::pin(self.start_stacks()).await?,
            Step::Release | Step::ReleaseReturn => Box::pin(self.release()).await,
            Step::PrepareReturn => return Box::pin(self.prepare_return()).await.map(Some),
            Step::Stop => Box::pin(self.stop_stacks()).await?,
            Step::ReturnVolumes => Box::pin(self.return_volumes()).await?,
            Step::StartDocker => Box::pin(self.start_docker()).await?,
            Step::CleanUp => Box::pin(self.clean_up()).await?,
            Step::Finish => Box::pin(self.finish()).await?,
            Step::Switched | Step::Returned | Step::Finished => {}
        }
        match self.step {
            // The Traefik that routes have replaced starts again.
            Step::StartDocker if !self.plan.routed.is_empty() => tokio::time::sleep(PROXY_DELAY).await,
            Step::Start | Step::StartDocker => tokio::time::sleep(self.plan.settle).await,
            _ => {}
        }
        Ok(None)
    }

    async fn protect(&self) -> Result<()> {
        self.change_volumes(VolumeOperation::Protect).await?;
        self.keep_layers().await
    }

    /// A change in Docker since the plan was made would be lost.
    async fn hold_if_unchanged(&self) -> Result<()> {
        self.check_services_unchanged().await?;
        self.check_containers_unchanged().await?;
        self.hold().await
    }

    /// Users can deploy from the next step on, so the volumes must be recorded before it.
    async fn take_volumes(&self) -> Result<()> {
        self.change_volumes(VolumeOperation::Take).await?;
        self.record_volumes().await
    }

    /// Finds what would fail only after the services have stopped.
    async fn prepare_return(&self) -> Result<Plan> {
        self.check_volumes_can_return().await?;
        self.check_no_standalone_members().await?;
        self.check_ports_can_return().await?;
        self.check_free_space().await?;
        self.restore_docker().await?;
        Ok(Plan { has_switched: true, volumes: self.with_backup_settings().await?, ..self.with_current_services().await? })
    }

    /// Checks that Docker can take the stacks back, and restores what it has lost.
    async fn restore_docker(&self) -> Result<()> {
        self.restore_images().await?;
        self.check_services_exist().await?;
        self.restore_mounted_volumes().await?;
        self.restore_networks().await
    }

    async fn start_docker(&self) -> Result<()> {
        self.unblock_networks().await?;
        self.restore_docker().await?;
        // Docker creates a container only if it can read its volumes.
        self.restore_containers().await?;
        futures::future::try_join(self.start_services(), self.start_containers()).await?;
        self.await_docker_ports().await;
        Ok(())
    }

    async fn clean_up(&self) -> Result<()> {
        self.remove_stacks().await?;
        self.forget_volumes().await?;
        self.change_volumes(VolumeOperation::Unprotect).await?;
        self.remove_renamed_volumes().await;
        self.remove_copies().await
    }

    async fn finish(&self) -> Result<()> {
        self.remove_services().await?;
        self.remove_containers().await?;
        self.remove_docker_volumes().await?;
        self.remove_unused().await;
        Ok(())
    }

    /// Returns the hosts that take part in this step. A return goes on without one that is down and has no data.
    async fn participants(&self) -> Result<BTreeSet<NodeId>> {
        let with_data =
            self.plan.volumes.iter().map(|volume| volume.node).chain(self.plan.containers.iter().map(|container| container.node));
        let with_data = BTreeSet::from_iter(with_data);
        let with_tasks = self.plan.images.iter().flat_map(|image| &image.hosts);
        let involved = BTreeSet::from_iter(with_tasks.chain(self.plan.ports.keys()).chain(&with_data).copied());
        let nodes = self.hosts.client.all::<NodeView>().await.map_err(failed)?;
        let is_needed =
            |view: &&NodeView| !self.step.is_return() || view.node.status.state == NodeState::Ready || with_data.contains(&view.node.id);
        Ok(nodes.iter().filter(is_needed).map(|view| view.node.id).filter(|node| involved.contains(node)).collect())
    }

    /// Fails unless a container listens on some ports.
    async fn check_listening(&self, name: &str, (node, pid): (NodeId, u64), wanted: &Ports) -> Result<()> {
        let bound: Ports = if wanted.is_empty() { Ports::new() } else { self.hosts.ask(node, Operation::BoundPorts(Some(pid))).await? };
        let missing = wanted.difference(&bound).next().map(|(port, _)| *port);
        ensure!(missing.is_none(), "{name} does not listen on port {} on {}", missing.unwrap_or_default(), self.hosts.name(node));
        Ok(())
    }
}

/// Repeats a check or an action until it succeeds. Returns its last error once the time is up, or earlier if a host
/// keeps failing.
pub(crate) async fn until<T, F: Future<Output = Result<T>>>(timeout: Duration, attempt: impl Fn() -> F) -> Result<T> {
    let started = Instant::now();
    let mut last_response = started;
    loop {
        let result = attempt().await;
        let Err(error) = &result else { return result };
        if !error.is::<FailedHost>() {
            last_response = Instant::now();
        }
        if started.elapsed() >= timeout || last_response.elapsed() >= RETRY_TIMEOUT {
            return result;
        }
        tokio::time::sleep((started.elapsed() / 20).clamp(POLL_INTERVAL, POLL_INTERVAL * 10)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failing_host_ends_a_wait_before_a_slow_service_does() {
        let attempts = async |error: fn() -> anyhow::Error| {
            let count = std::cell::Cell::new(0);
            let attempt = || async { Err::<(), _>(error()).inspect_err(|_| count.set(count.get() + 1)) };
            assert!(until(RETRY_TIMEOUT * 30, attempt).await.is_err());
            count.get()
        };
        let failing = attempts(|| anyhow::anyhow!("not connected").context(FailedHost("a".to_owned())).context("cannot stop")).await;
        assert!(failing > 1 && failing * 5 < attempts(|| anyhow::anyhow!("not healthy")).await);
    }
}
