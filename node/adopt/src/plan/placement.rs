//! Keeps a service on the hosts that have what it needs, in the cluster and after a return to Swarm.

use std::collections::BTreeMap;

use cluster_types::adoption::Home;
use cluster_types::constraint::ConstraintKey;
use cluster_types::host_use::{host_dependency, host_paths, path_on_host};
use cluster_types::{Availability, Constraint, ServiceSpec};

use super::draft::{Planner, Subject};
use super::history;
use crate::json::text;
use crate::survey::Host;

impl Planner<'_> {
    pub(super) fn place(&mut self, subject: &mut Subject<'_>) {
        for (name, host) in subject.hosts() {
            if !host.is_active {
                let state = Availability::Active.as_str();
                self.draft.refusals.push(format!("the node {name} accepts no tasks: cluster node update --availability {state} {name}"));
            }
            for constraint in Vec::from_iter(subject.spec.task.placement.constraints.iter().filter(|it| !self.satisfies(host, it))) {
                let fix = if constraint.key == ConstraintKey::Role { "give the node the same role" } else { "correct the node's label" };
                self.refuse(subject, format!("it runs on {name}, which does not satisfy `{constraint}` in the cluster; {fix}"));
            }
            if crate::json::items(&host.info["SecurityOptions"]).iter().any(|option| text(option).contains("name=userns")) {
                self.draft.refusals.push(format!("Docker on {name} remaps user IDs, so the files of its volumes have other owners"));
            }
        }
        // The socket lists only the containers of its own host.
        let is_observed = self.has_observer && subject.member.service.is_none();
        let observed = || is_observed.then(|| "must stay with the container that finds it through the Docker socket".to_owned());
        let Some(reason) = host_dependency(&subject.spec).or_else(observed) else { return };
        if subject.hosts().is_empty() && self.homes(subject).len() != 1 && !subject.spec.mode.is_global() {
            self.note(subject, format!("it {reason}, but does not run, so its host is unknown; add a constraint before you start it"));
        }
        let (current, others) = (self.homes(subject), self.other_hosts(subject));
        let names = Vec::from_iter(current.keys().copied());
        let constraint = |equal: bool, name: &str| Constraint { key: ConstraintKey::Hostname, equal, value: name.to_owned() };
        let (mut added, home) = match names[..] {
            [] => return,
            // Nodes that join later do not have what it needs either.
            [only] if !subject.spec.mode.is_global() => (vec![constraint(true, only)], Some(home(only, &subject.spec, is_observed))),
            _ if others.is_empty() => return,
            [only] => (vec![constraint(true, only)], None),
            _ => (others.iter().map(|host| constraint(false, &host.name)).collect(), None),
        };
        added.retain(|it| !subject.spec.task.placement.constraints.contains(it));
        if !added.is_empty() {
            self.note(subject, format!("it is constrained to {}, because it {reason}", names.join(", ")));
        }
        self.draft.homes.extend(home.map(|home| (cluster_compose::stack::service_name(&subject.unit.stack(), subject.key), home)));
        subject.spec.task.placement.constraints.extend(added);
    }

    /// Returns the constraints without which Swarm could start a service again on a host that lacks its data.
    pub(super) fn return_constraints(&self, subject: &Subject<'_>) -> Vec<String> {
        let (current, survey) = (self.homes(subject), self.survey);
        let is_local = |volume: &cluster_types::VolumeMount| volume.options.is_empty();
        let has_data = subject.spec.task.container.volumes().any(is_local);
        if subject.spec.mode.is_global() || !has_data && host_dependency(&subject.spec).is_none() {
            return Vec::new();
        }
        let in_cluster = self.other_hosts(subject).into_iter().map(Host::swarm_id).filter(|id| !id.is_empty());
        let outside = survey.swarm.nodes.iter().map(|node| text(&node["ID"])).filter(|id| survey.host_in_swarm(id).is_none());
        let others = Vec::from_iter(in_cluster.chain(outside));
        match Vec::from_iter(current.values())[..] {
            [] => Vec::new(),
            [only] if !others.is_empty() => vec![format!("node.id=={}", only.swarm_id())],
            _ => others.iter().map(|id| format!("node.id!={id}")).collect(),
        }
    }

    /// Returns the hosts on which a service could run, but does not.
    fn other_hosts(&self, subject: &Subject<'_>) -> Vec<&Host> {
        let is_eligible = |host: &&Host| subject.spec.task.placement.constraints.iter().all(|it| self.satisfies(host, it));
        let homes = self.homes(subject);
        self.survey.hosts.iter().filter(is_eligible).filter(|host| !homes.contains_key(&*host.name)).collect()
    }

    /// Returns the hosts on which a service runs. For one that does not run, returns those of its volumes, or else that
    /// of its last container or task, or else those that have its paths.
    fn homes(&self, subject: &Subject<'_>) -> BTreeMap<&str, &Host> {
        let (plan, mut nodes) = (&self.draft.plan, Vec::from_iter(subject.member.running().map(|(host, _)| host.node)));
        if nodes.is_empty() && !subject.spec.mode.is_global() {
            let is_mounted = |name: &str| subject.spec.task.container.volumes().any(|volume| volume.name == name);
            nodes.extend(plan.volumes.iter().filter(|volume| is_mounted(&volume.paths.name)).map(|volume| volume.node));
            nodes.extend(plan.mounted_volumes.iter().filter(|(_, volume)| is_mounted(text(&volume["Name"]))).map(|(node, _)| *node));
            nodes.extend(subject.member.newest().filter(|_| nodes.is_empty()).map(|(host, _)| host.node));
            if let Some(service) = subject.member.service.filter(|_| nodes.is_empty() && host_paths(&subject.spec).next().is_some()) {
                let has_paths =
                    |host: &&Host| !host.swarm_id().is_empty() && host_paths(&subject.spec).all(|it| !host.missing_paths.contains(it));
                let is_eligible = |host: &&Host| subject.spec.task.placement.constraints.iter().all(|it| self.satisfies(host, it));
                let possible = self.survey.hosts.iter().filter(has_paths).filter(is_eligible);
                nodes = history::last_host(self.survey, service).map_or_else(|| possible.map(|it| it.node).collect(), |it| vec![it.node]);
            }
        }
        self.survey.hosts.iter().filter(|host| nodes.contains(&host.node)).map(|host| (host.name.as_str(), host)).collect()
    }

    fn satisfies(&self, host: &Host, constraint: &Constraint) -> bool {
        let value = match &constraint.key {
            ConstraintKey::Hostname => host.name.clone(),
            ConstraintKey::Id => host.node.to_string(),
            ConstraintKey::Role => host.role.as_str().to_owned(),
            ConstraintKey::Label(key) => {
                host.labels.get(key).cloned().or_else(|| self.survey.swarm_labels(host).remove(key)).unwrap_or_default()
            }
            ConstraintKey::Os | ConstraintKey::Arch => return true,
        };
        value.eq_ignore_ascii_case(&constraint.value) == constraint.equal
    }
}

fn home(host: &str, spec: &ServiceSpec, is_observed: bool) -> Home {
    let is_written = |path: &str| spec.task.container.mounts.iter().any(|mount| !mount.read_only && path_on_host(mount) == Some(path));
    Home { host: host.to_owned(), paths: host_paths(spec).map(|path| (path.to_owned(), is_written(path))).collect(), is_observed }
}
