//! Refuses a plan after which the services would run, but clients or other services could not reach them.

use cluster_types::{HOST_GATEWAY, Protocol};

use super::draft::{Planner, Subject};

impl Planner<'_> {
    pub(super) fn check_reachability(&mut self) {
        let running = self.group.iter().flat_map(|unit| unit.members.values()).flat_map(|member| member.running());
        let with_containers = Vec::from_iter(running.map(|(host, _)| host.node));
        let plan = &self.draft.plan;
        for host in self.survey.hosts.iter().filter(|host| with_containers.contains(&host.node) || plan.ports.contains_key(&host.node)) {
            let (name, network) = (&host.name, &host.network);
            self.draft.refusals.extend(network.failures.iter().map(|failure| format!("on {name}, {failure}")));
            self.draft.notes.extend(network.warnings.iter().map(|warning| format!("on {name}, {warning}")));
            let is_routed = |key| plan.routed.contains(&key) && plan.ports.get(&host.node).is_some_and(|ports| ports.contains(&key));
            for (port, commands) in network.closed.iter().filter(|(port, _)| is_routed((**port, Protocol::Tcp))) {
                let why = format!("the firewall of {name} has no rule for port {port}, which routes need although Docker does not");
                self.draft.refusals.push(format!("{why}; run there: {}", commands.join(" && ")));
            }
        }
    }

    /// The host may accept its connections only from Docker's subnets or bridges.
    pub(super) fn note_host_access(&mut self, subject: &Subject<'_>) {
        if subject.spec.task.container.hosts.iter().any(|line| line.ends_with(HOST_GATEWAY)) {
            let fix = "allow the cluster's addresses in the host's firewall, and in the programs that it connects to";
            self.note(subject, format!("it reaches its host from another subnet and at another address from now on; {fix}"));
        }
    }
}
