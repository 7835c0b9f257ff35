//! Keeps a service on the hosts that have what it needs, in the cluster and after a return to Swarm.

use cluster_types::constraint::ConstraintKey;
use cluster_types::{Availability, Constraint, NetworkMode};

use super::draft::{Planner, Subject};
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
        let Some(reason) = host_dependency(subject).or_else(observed) else { return };
        let (current, others) = (subject.hosts(), self.other_hosts(subject));
        let names = Vec::from_iter(current.keys().copied());
        let constraint = |equal: bool, name: &str| Constraint { key: ConstraintKey::Hostname, equal, value: name.to_owned() };
        let added = match names[..] {
            _ if others.is_empty() => return,
            [] => return,
            [only] => vec![constraint(true, only)],
            _ => others.iter().map(|host| constraint(false, &host.name)).collect(),
        };
        self.note(subject, format!("it is constrained to {}, because it {reason}", names.join(", ")));
        subject.spec.task.placement.constraints.extend(added);
    }

    /// Returns the constraints without which Swarm could start a service again on a host that lacks its data.
    pub(super) fn return_constraints(&self, subject: &Subject<'_>) -> Vec<String> {
        let (current, survey) = (subject.hosts(), self.survey);
        let is_local = |volume: &cluster_types::VolumeMount| volume.options.is_empty();
        let has_data = subject.spec.task.container.volumes().any(is_local);
        if subject.spec.mode.is_global() || !has_data && host_dependency(subject).is_none() {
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
        self.survey.hosts.iter().filter(is_eligible).filter(|host| !subject.hosts().contains_key(&*host.name)).collect()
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

/// Returns what a service uses of its host, other than the volumes that move. Those bind it to their node by themselves.
fn host_dependency(subject: &Subject<'_>) -> Option<String> {
    let task = &subject.spec.task;
    let paths = task.container.mounts.iter().filter_map(super::path_on_host);
    let bind = paths.filter(|path| !["/etc/localtime", "/etc/timezone"].contains(path)).min().map(|path| format!("mounts {path}"));
    bind.or_else(|| subject.spec.host_ports().next().map(|port| format!("publishes port {} on its host", port.published)))
        .or_else(|| task.container.isolation.devices.first().map(|device| format!("uses the device {}", device.source)))
        .or_else(|| (task.network == NetworkMode::Host).then(|| "uses the host's network".to_owned()))
}
