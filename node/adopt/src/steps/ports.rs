//! Holds the published ports while neither side serves, and waits until the other side has opened them.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_network::hold::Ports;
use cluster_types::NodeId;
use cluster_types::adoption::Step;
use futures::future::{join_all, try_join_all};

use super::{Work, until};
use crate::host::Operation;

/// How long open connections may take to end. Idle ones never do, and new ones are already waiting.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// How long the cluster may take to close its ports.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long Swarm takes to tell all nodes about a running task. Its ingress refuses connections until then.
const GOSSIP_DELAY: Duration = Duration::from_millis(1_500);

impl Work<'_> {
    async fn held_ports(&self) -> Result<Vec<(NodeId, &Ports)>> {
        let participants = self.participants().await?;
        Ok(self.plan.ports.iter().filter(|(node, _)| participants.contains(node)).map(|(node, ports)| (*node, ports)).collect())
    }

    pub(super) async fn hold(&self) -> Result<()> {
        let held = self.held_ports().await?;
        try_join_all(held.iter().map(|(node, ports)| self.hosts.ask::<()>(*node, Operation::Hold((*ports).clone())))).await?;
        if let Err(error) = until(DRAIN_TIMEOUT, || try_join_all(held.iter().map(|(node, ports)| self.check_drained(*node, ports)))).await {
            tracing::info!(adoption = self.name, "continuing although {error:#}");
        }
        Ok(())
    }

    async fn check_drained(&self, node: NodeId, ports: &Ports) -> Result<()> {
        let open: usize = self.hosts.ask(node, Operation::OpenConnections(ports.clone())).await?;
        ensure!(open == 0, "{} has {open} open connections", self.hosts.name(node));
        Ok(())
    }

    /// Extends the hold for as long as it is polled. This also restores it after a reboot.
    pub(crate) async fn keep_holding(&self) {
        join_all(self.plan.ports.iter().map(|(node, ports)| self.keep_holding_on(*node, ports))).await;
        std::future::pending().await
    }

    async fn keep_holding_on(&self, node: NodeId, ports: &Ports) {
        // The first step of each direction starts the hold itself, after its checks.
        if matches!(self.step, Step::Hold | Step::HoldReturn) {
            return;
        }
        loop {
            if let Err(error) = self.hosts.ask::<()>(node, Operation::Hold(ports.clone())).await {
                tracing::debug!(adoption = self.name, "failed to extend a hold: {error:#}");
            }
            tokio::time::sleep(RENEWAL_INTERVAL).await;
        }
    }

    /// A host that cannot be reached releases its ports by itself.
    pub(crate) async fn release(&self) {
        let releases = self
            .plan
            .ports
            .iter()
            .map(|(node, ports)| until(DRAIN_TIMEOUT, || self.hosts.ask::<()>(*node, Operation::Release(ports.clone()))));
        for error in join_all(releases).await.into_iter().filter_map(Result::err) {
            tracing::warn!(adoption = self.name, "failed to release the ports: {error:#}");
        }
    }

    pub(super) async fn check_cluster_ports(&self) -> Result<()> {
        for (node, ports) in self.held_ports().await? {
            let mut closed = ports - &self.hosts.ask::<Ports>(node, Operation::ServedPorts).await?;
            // A deploy since the switch may have moved or removed a port.
            let kept = || self.plan.interrupted.iter().flat_map(|spec| &spec.ports).map(|port| (port.published, port.protocol));
            closed.retain(|port| self.plan.interrupted.is_empty() || self.plan.routed.contains(port) || kept().any(|it| it == *port));
            // The router listens itself, and only on the ports that its routes need.
            if !self.plan.routed.is_disjoint(&self.hosts.ask(node, Operation::BoundPorts(None)).await?) {
                closed = &closed - &self.plan.routed;
            }
            if let Some((port, _)) = closed.first().copied() {
                self.hosts.ask::<()>(node, Operation::AcceptPorts(closed)).await?;
                anyhow::bail!("the cluster has not opened port {port} on {}", self.hosts.name(node));
            }
        }
        Ok(())
    }

    /// Swarm does not try again to open an ingress port that was in use.
    pub(super) async fn await_closed_ports(&self) {
        let check = || async {
            for (node, ports) in self.held_ports().await? {
                let open = &self.hosts.ask::<Ports>(node, Operation::BoundPorts(None)).await?
                    | &self.hosts.ask(node, Operation::ServedPorts).await?;
                ensure!(ports.is_disjoint(&open), "a port is still open on {}", self.hosts.name(node));
            }
            Ok(())
        };
        if let Err(error) = until(CLOSE_TIMEOUT, check).await {
            tracing::warn!(adoption = self.name, "continuing although {error:#}");
        }
    }

    pub(super) async fn await_docker_ports(&self) {
        let check = || async {
            for (node, ports) in self.held_ports().await? {
                let closed = ports - &self.hosts.ask::<Ports>(node, Operation::BoundPorts(None)).await?;
                ensure!(
                    closed.is_empty(),
                    "Docker has not opened port {} on {}",
                    closed.first().map_or(0, |port| port.0),
                    self.hosts.name(node)
                );
            }
            Ok(())
        };
        // A container that Docker has created again may have another port, if it had a random one.
        if let Err(error) = until(CLOSE_TIMEOUT, check).await {
            tracing::warn!(adoption = self.name, "continuing although {error:#}");
        }
        let ports = self.plan.services.iter().flat_map(|service| crate::json::items(&service.restored["EndpointSpec"]["Ports"]));
        if ports.into_iter().any(|port| port["PublishMode"] != "host") {
            tokio::time::sleep(GOSSIP_DELAY).await;
        }
    }
}
