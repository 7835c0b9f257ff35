//! Performs the steps: the operator's commands, and the faults.

use std::time::Duration;

use crate::faults::{Fault, Role};
use crate::hosts::{Host, text};
use crate::outages::clients::OUTSIDE;
use crate::outages::plan::Step;
use crate::outages::run::Run;
use crate::outages::stack::Service;

pub(super) const DEPLOY: &str = "deploy --yes";
/// How long the operator takes to react to a fault. The next step can come before the node is marked as down.
const REACTION_TIME: Duration = Duration::from_secs(5);
const REJOIN_TIMEOUT: Duration = Duration::from_secs(40);

impl Run {
    pub(super) fn perform(&mut self, step: Step) {
        let took_effect = match step {
            Step::ActivateNodes => self.hosts.activate_nodes(),
            Step::RestartDaemon(role) => self.hosts.restart_daemon(self.host(role)),
            Step::Inject(fault) => self.inject(fault),
            Step::Repair => self.end_fault(),
            _ => return self.start_command(step),
        };
        self.count_step(&step.label(), took_effect);
    }

    fn start_command(&mut self, step: Step) {
        match step {
            Step::Deploy(service) => self.stack.release(service, None),
            Step::DeployBroken(service, defect) => self.stack.release(service, Some(defect)),
            Step::DeployAll => Service::ALL.into_iter().for_each(|service| self.stack.release(service, None)),
            // With a fault, a second drain would leave no node for the stack.
            Step::Drain(_) | Step::DrainWithVolumes(_) => drop(self.hosts.activate_nodes()),
            _ => {}
        }
        let words = match step {
            Step::RollBackStack => "rollback --yes".to_owned(),
            Step::RollBackToFirst => "rollback --yes --to 1".to_owned(),
            Step::SetVariable(value) => format!("env set KEY={value}"),
            Step::RollBack(service) => format!("service rollback {}", service.name()),
            Step::Scale(service, replicas) => format!("service scale {}={replicas}", service.name()),
            Step::Restart(service) => format!("restart {}", service.key()),
            Step::Remove(service) => format!("service rm {}", service.name()),
            Step::Down => "down --yes".to_owned(),
            Step::Maintenance(is_on) => format!("route maintenance --{} web.test", if is_on { "on" } else { "off" }),
            Step::Drain(role) => format!("node drain {}", self.host(role)),
            Step::DrainWithVolumes(role) => format!("node drain --move-volumes {}", self.host(role)),
            _ => DEPLOY.to_owned(),
        };
        if self.hosts.fault.is_some() {
            self.model.tally.add("overlap: a command began while a host had failed");
        }
        self.terminals.start(&mut self.hosts, &step.label(), &words);
    }

    fn host(&self, role: Role) -> Host {
        let tasks = self.hosts.list(self.hosts.manager(), "ps").unwrap_or_default();
        let host_of = |service: Service| {
            let mut own = tasks.iter().filter(|task| text(task, "Name").starts_with(&service.name()));
            own.find_map(|task| self.hosts.member(&text(task, "Node")))
        };
        let found = match role {
            Role::Database => host_of(Service::Db),
            Role::Leader => self.hosts.leader(),
            // The collector's host comes first, because its clients must follow it to another one.
            Role::Other => host_of(Service::Collector)
                .into_iter()
                .chain(self.hosts.members.iter().rev().copied())
                .find(|host| Some(*host) != host_of(Service::Db)),
        };
        found.unwrap_or(self.hosts.manager())
    }

    fn inject(&mut self, fault: Fault) -> bool {
        self.end_fault();
        let Some(host) = fault.role().map(|role| self.host(role)) else { return false };
        self.collect();
        if !self.terminals.running.is_empty() {
            self.model.tally.add("overlap: a host failed while a command was running");
        }
        self.model.lost_host = Some(host);
        self.hosts.begin_fault(fault, host);
        self.watch_until(REACTION_TIME, |_| false);
        true
    }

    /// Ends the fault, and returns whether there was one.
    pub(super) fn end_fault(&mut self) -> bool {
        if self.hosts.fault.is_none() {
            return false;
        }
        self.hosts.end_fault();
        // A host of the lab boots with a new MAC address, unlike a real one.
        for host in self.hosts.members.iter().chain([&OUTSIDE]) {
            self.hosts.lab.shell(host, "ip neighbor flush dev eth0");
        }
        self.watch_until(REJOIN_TIMEOUT, |run| run.hosts.are_ready());
        self.collect();
        self.model.lost_host = None;
        true
    }
}
