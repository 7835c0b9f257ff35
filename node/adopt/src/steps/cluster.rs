//! Deploys the stacks to the cluster as releases, and removes them again.

use anyhow::{Context as _, Result, ensure};
use cluster_api::pb;
use cluster_client::deploy::{DeployPlan, PlanOptions, remove_stack};
use cluster_client::{NodeView, ServiceView};
use cluster_compose::stack::Stack;
use cluster_types::NodeState;
use futures::future::try_join_all;

use super::{Work, until};
use crate::host::Operation;
use crate::hosts::failed;
use crate::plan::Goal;

impl Work<'_> {
    pub(super) async fn start_stacks(&self) -> Result<()> {
        self.record_volumes().await?;
        let mut stacks: Vec<Stack> = self.plan.files.keys().map(|name| self.plan.load(name)).collect::<Result<_>>()?;
        // Labels for Traefik would become routes, and take its ports, if it were not deployed first.
        stacks.sort_by_key(|stack| {
            !stack.services.iter().flat_map(|service| &service.spec.ports).any(|port| [80, 443].contains(&port.published))
        });
        for stack in &stacks {
            let plan =
                DeployPlan::new(&self.hosts.client, stack, PlanOptions::new(false, pb::Resolve::Never), &|_| {}).await.map_err(failed)?;
            plan.apply("Adopt from Docker", &|_| {}).await.map_err(failed)?;
        }
        until(self.plan.timeout, || self.check_serving())
            .await
            .with_context(|| format!("not serving after {} s", self.plan.timeout.as_secs()))
    }

    async fn check_serving(&self) -> Result<()> {
        let views = self.hosts.client.all::<ServiceView>().await.map_err(failed)?;
        let services = try_join_all(self.plan.goals.iter().map(|(name, goal)| self.check_goal(name, goal, &views)));
        let (services, ports) = futures::join!(services, self.check_cluster_ports());
        services.and(ports)
    }

    async fn check_goal(&self, name: &str, goal: &Goal, views: &[ServiceView]) -> Result<()> {
        let view = views.iter().find(|view| view.name() == name).with_context(|| format!("{name} has been removed"))?;
        let tasks = self.hosts.client.tasks_of(view).await.map_err(failed)?;
        let serving = Vec::from_iter(tasks.iter().map(|view| &view.task).filter(|task| task.should_run() && task.status.is_serving()));
        let wanted = goal.running.min(usize::try_from(view.spec().mode.tasks().unwrap_or(u64::MAX)).unwrap_or(usize::MAX));
        let problem = view.problem().map(|problem| format!(": {problem}")).unwrap_or_default();
        ensure!(serving.len() >= wanted, "{} of {wanted} replicas of {name} are healthy{problem}", serving.len());
        for task in serving {
            let process = task.node.zip(task.status.container.as_ref().and_then(|container| container.pid).map(u64::from));
            self.check_listening(name, process.context("a task has no container")?, &goal.listening).await?;
        }
        Ok(())
    }

    pub(super) async fn stop_stacks(&self) -> Result<()> {
        let (client, stacks) = (&self.hosts.client, Vec::from_iter(self.plan.files.keys().cloned()));
        let services = client.all::<ServiceView>().await.map_err(failed)?;
        let has_run = services.iter().any(|view| self.plan.goals.contains_key(view.name()));
        if has_run {
            self.kill_duplicates().await?;
        }
        try_join_all(stacks.iter().map(|stack| remove_stack(client, stack, &|_| {}))).await.map_err(failed)?;
        let check = || async {
            let nodes = client.all::<NodeView>().await.map_err(failed)?;
            for node in nodes
                .iter()
                .map(|view| &view.node)
                .filter(|node| node.status.state == NodeState::Ready && self.plan.hosts.contains_key(&node.id))
            {
                let names: Vec<String> = self.hosts.ask(node.id, Operation::Containers(stacks.clone())).await?;
                ensure!(names.is_empty(), "{} is still running on {}", names.join(", "), self.hosts.name(node.id));
            }
            Ok(())
        };
        until(self.plan.timeout + self.plan.stop_grace, check).await?;
        // Otherwise Docker may still have the ports.
        if has_run {
            self.await_closed_ports().await;
        }
        Ok(())
    }
}
