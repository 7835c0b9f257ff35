//! Deploys the stacks to the cluster as releases, and removes them again.

use anyhow::{Context as _, Result, bail, ensure};
use cluster_api::pb;
use cluster_client::deploy::{DeployPlan, PlanOptions, remove_services, remove_stack};
use cluster_client::{NodeView, ServiceView, call_with_timeout, request_id};
use cluster_compose::stack::Stack;
use cluster_network::hold::Ports;
use cluster_types::route::Scheme;
use cluster_types::{NodeState, Protocol, PublishMode, ServiceSpec, TaskState, stack_of};
use futures::future::try_join_all;

use super::{Work, until};
use crate::host::Operation;
use crate::hosts::failed;
use crate::names::ROUTE_PORTS;
use crate::plan::{Goal, Plan};

impl Work<'_> {
    pub(super) async fn start_stacks(&self) -> Result<()> {
        if self.plan.interrupted.is_empty() {
            self.deploy_files().await?
        } else {
            self.create_interrupted().await?
        }
        until(self.plan.timeout, || self.check_serving())
            .await
            .with_context(|| format!("not serving after {} s", self.plan.timeout.as_secs()))
    }

    async fn deploy_files(&self) -> Result<()> {
        let mut stacks: Vec<Stack> = self.plan.files.keys().map(|name| self.plan.load(name)).collect::<Result<_>>()?;
        stacks.sort_by_key(|stack| !stack.services.iter().any(|service| is_proxy(&service.spec)));
        for stack in &stacks {
            let plan =
                DeployPlan::new(&self.hosts.client, stack, PlanOptions::new(false, pb::Resolve::Never), &|_| {}).await.map_err(failed)?;
            plan.apply("Adopt from Docker", &|_| {}).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn create_interrupted(&self) -> Result<()> {
        let known = self.services().await?;
        let mut specs = Vec::from_iter(self.plan.interrupted.iter().filter(|spec| known.iter().all(|view| view.name() != spec.name)));
        specs.sort_by_key(|spec| (spec.task.parent().is_some(), !is_proxy(spec)));
        for spec in specs {
            let (message, resolve) = ("Continue after a failed return to Docker".to_owned(), pb::Resolve::Never.into());
            let request = pb::CreateServiceRequest { spec: Some(spec.into()), request_id: request_id(), message, resolve };
            call_with_timeout(self.hosts.client.control().create_service(request)).await.map_err(failed)?;
        }
        Ok(())
    }

    pub(super) async fn services(&self) -> Result<Vec<ServiceView>> {
        let mut all = self.hosts.client.all::<ServiceView>().await.map_err(failed)?;
        all.retain(|view| stack_of(&view.spec().labels).is_some_and(|stack| self.plan.files.contains_key(stack)));
        Ok(all)
    }

    /// Returns the plan with what has been deployed since the switch, and without the work that has been completed.
    pub(super) async fn with_current_services(&self) -> Result<Plan> {
        let (mut plan, views) = (self.plan.clone(), self.services().await?);
        let is_needed = |spec: &ServiceSpec| views.iter().any(|view| view.spec().dependencies().any(|name| name == spec.name));
        plan.interrupted.clear();
        for view in &views {
            let (spec, tasks) = (view.spec(), self.hosts.client.tasks_of(view).await.map_err(failed)?);
            let states = || tasks.iter().map(|view| view.task.status.state);
            let may_end = spec.may_complete() || spec.mode.is_job() && spec.schedule.is_none();
            let has_completed = may_end && states().all(TaskState::is_terminal) && states().any(|state| state == TaskState::Complete);
            plan.interrupted.extend((!has_completed || is_needed(spec)).then(|| ServiceSpec::clone(spec)));
            plan.containers.iter_mut().filter(|it| has_completed && it.service() == spec.name).for_each(|it| it.goal.running = 0);
            for service in plan.services.iter_mut().filter(|it| has_completed && it.service() == spec.name) {
                if let Some(replicas) = service.restored.pointer_mut("/Mode/Replicated/Replicas") {
                    (*replicas, service.goal.running, service.slots) = (0.into(), 0, Vec::new());
                }
            }
        }
        for (name, goal) in self.plan.goals.iter().filter(|_| !views.is_empty()) {
            if plan.interrupted.iter().all(|spec| spec.name != *name) || self.check_goal(name, goal, &views).await.is_err() {
                plan.goals.remove(name);
            }
        }
        Ok(plan)
    }

    pub(super) async fn check_serving(&self) -> Result<()> {
        let views = self.services().await?;
        let goals = self.plan.goals.iter().filter(|(_, goal)| goal.running > 0);
        let services = try_join_all(goals.map(|(name, goal)| self.check_goal(name, goal, &views)));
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

    pub(super) async fn remove_stacks(&self) -> Result<()> {
        try_join_all(self.plan.files.keys().map(|stack| remove_stack(&self.hosts.client, stack, &|_| {}))).await.map(drop).map_err(failed)
    }

    /// Such containers would keep the ports, and write to the bind mounts beside Docker's.
    pub(super) async fn check_no_standalone_members(&self) -> Result<()> {
        for node in self.participants().await? {
            let names: Vec<String> = self.hosts.ask(node, Operation::StandaloneMembers(self.plan.files.keys().cloned().collect())).await?;
            let (names, host) = (names.join(", "), self.hosts.name(node));
            ensure!(
                names.is_empty(),
                "Docker Compose runs {names} on the cluster's socket of {host}; run `docker compose down` there first"
            );
        }
        Ok(())
    }

    /// Docker could not open a port that a service of another stack needs.
    pub(super) async fn check_ports_can_return(&self) -> Result<()> {
        let all = self.hosts.client.all::<ServiceView>().await.map_err(failed)?;
        let wanted = Ports::from_iter(self.plan.ports.values().flatten().copied());
        for spec in all.iter().map(ServiceView::spec).filter(|it| stack_of(&it.labels).is_none_or(|it| !self.plan.files.contains_key(it))) {
            let published = spec.ports.iter().filter(|port| port.mode == PublishMode::Ingress).map(|port| (port.published, port.protocol));
            // The router also redirects from the HTTP port.
            let routed = spec.routes.iter().flat_map(|route| [Scheme::Http, route.scheme]).map(|scheme| (scheme.port(), Protocol::Tcp));
            if let Some((port, _)) = published.chain(routed).find(|port| wanted.contains(port)) {
                bail!("Docker needs port {port}, which the service {} keeps open; remove its routes or that port first", spec.name);
            }
        }
        Ok(())
    }

    /// The stacks keep their networks, secrets and configs, in case the return fails.
    pub(super) async fn stop_stacks(&self) -> Result<()> {
        let (client, stacks) = (&self.hosts.client, Vec::from_iter(self.plan.files.keys().cloned()));
        let has_run = !self.services().await?.is_empty() && !self.is_outdated().await;
        if has_run {
            self.kill_duplicates().await?;
        }
        let check = || async {
            // A deploy that was accepted just before this step may arrive after the first removal.
            try_join_all(stacks.iter().map(|stack| remove_services(client, stack, &|_| {}))).await.map_err(failed)?;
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

/// Labels for Traefik would become routes, and take its ports, if it were not created first.
fn is_proxy(spec: &ServiceSpec) -> bool {
    spec.ports.iter().any(|port| ROUTE_PORTS.contains(&port.published))
}
