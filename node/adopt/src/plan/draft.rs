//! Makes a plan from a survey, together with everything that the user must know before it begins.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_compose::stack::service_name;
use cluster_network::hold::Ports;
use cluster_types::host_use::{is_docker_socket, mounts_docker_socket, path_on_host};
use cluster_types::{DOCKER_ACCESS_LABEL, Protocol, ServiceSpec};
use serde_json::{Value, json};

use super::{Goal, Plan, Source, history, render, summary, traefik};
use crate::json::{container_name, entries, items, text};
use crate::names::ROUTE_PORTS;
use crate::survey::{Host, Survey};
use crate::units::{self, Member, Unit};

/// The profile of the services that Docker does not run at present. They are in the file, but are not deployed.
const STOPPED_PROFILE: &str = "stopped";

/// Traefik applies changes at most every two seconds.
pub(crate) const PROXY_DELAY: Duration = Duration::from_secs(3);

pub(crate) const BACKUP_ADVICE: &str = "see \"Backup jobs and scripts\" in docs/swarm.md";

/// A plan with its explanation.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    pub(crate) plan: Plan,
    pub(crate) stacks: BTreeSet<String>,
    pub(crate) homes: BTreeMap<String, cluster_types::adoption::Home>,
    pub(crate) steps: Vec<String>,
    pub(crate) notes: Vec<String>,
    pub(crate) losses: Vec<String>,
    pub(crate) refusals: Vec<String>,
}

pub(super) struct Planner<'s> {
    pub(super) survey: &'s Survey,
    /// The units that move together.
    pub(super) group: Vec<&'s Unit<'s>>,
    pub(super) draft: Draft,
    /// The Compose file of the current unit.
    pub(super) file: Value,
    /// Whether a container that moves finds the others through the Docker socket, as a proxy does.
    pub(super) has_observer: bool,
    /// Whether the Traefik that is replaced has ignored services without the label `traefik.enable`.
    pub(super) requires_enable: bool,
}

/// A member of a unit on its way to a service of the Compose file.
pub(super) struct Subject<'s> {
    pub(super) unit: &'s Unit<'s>,
    pub(super) key: &'s str,
    pub(super) member: &'s Member<'s>,
    /// The name by which messages refer to it.
    pub(super) name: String,
    pub(super) spec: ServiceSpec,
    /// Further keys of the service, which the spec does not determine.
    pub(super) keys: Value,
    /// The number of its containers that run and do not keep failing.
    pub(super) steady: usize,
    /// Whether it is left out of the deploy.
    pub(super) is_stopped: bool,
    /// Whether routes take its place, so that it is only stopped.
    pub(super) is_replaced: bool,
}

impl Subject<'_> {
    /// Returns the hosts on which it runs, by name.
    pub(super) fn hosts(&self) -> BTreeMap<&str, &Host> {
        self.member.running().map(|(host, _)| (host.name.as_str(), host)).collect()
    }

    /// Returns where one of its running containers can be found.
    pub(super) fn source(&self) -> Option<Source> {
        let (host, container) = self.member.running().next()?;
        let of_service = self.member.service.map(|service| Source::Service(text(&service["ID"]).to_owned()));
        Some(of_service.unwrap_or_else(|| Source::Container(host.node, container_name(container).to_owned())))
    }

    pub(super) fn goal(&self) -> Goal {
        // On the host's network, the ports of other programs would count.
        let has_own_ports = self.spec.task.network != cluster_types::NetworkMode::Host;
        let listening = self.member.running().filter(|_| has_own_ports).map(|(host, container)| {
            let exposed = entries(&container["Config"]["ExposedPorts"]).filter_map(|(port, _)| port.strip_suffix("/tcp")?.parse().ok());
            let published = self.spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target);
            let bound = |port: &(u16, Protocol)| host.insides.get(text(&container["Id"])).is_some_and(|(_, all)| all.contains(port));
            Ports::from_iter(exposed.chain(published).map(|port| (port, Protocol::Tcp)).filter(bound))
        });
        Goal { running: self.steady, listening: listening.reduce(|one, other| &one & &other).unwrap_or_default() }
    }
}

/// Plans the adoption of the units at some positions.
pub(crate) fn draft(survey: &Survey, units: &[Unit<'_>], chosen: &BTreeSet<usize>, replaces_traefik: bool) -> Draft {
    let companions = units::companions(survey, units, chosen);
    let group = Vec::from_iter(chosen.iter().chain(companions.keys()).map(|position| &units[*position]));
    let plan = Plan { hosts: survey.host_names(), swarm_managers: survey.swarm.managers.clone(), ..Plan::default() };
    let draft = Draft { plan, refusals: survey.gaps.clone(), ..Draft::default() };
    let moving = group.iter().flat_map(|unit| unit.members.values()).filter(|member| !replaces_traefik || !traefik::is_traefik(member));
    let mut mounts = moving.flat_map(|member| &member.containers).flat_map(|(_, container)| items(&container["Mounts"]));
    let has_observer = mounts.any(|mount| is_docker_socket(text(&mount["Source"])));
    let mut planner = Planner { survey, group: group.clone(), draft, file: Value::Null, has_observer, requires_enable: false };
    let names = Vec::from_iter(group.iter().map(|unit| unit.name.as_str())).join(" ");
    for tie in companions.values() {
        planner.draft.refusals.push(format!("{tie}, so they must move together: cluster adopt {names}"));
    }
    group.iter().for_each(|unit| planner.add_unit(unit, replaces_traefik));
    planner.copy_labels();
    planner.check_traefik(replaces_traefik);
    planner.note_outsiders();
    planner.check_reachability();
    let mut draft = planner.draft;
    draft.plan.settle = if has_observer { PROXY_DELAY } else { Duration::ZERO };
    for stack in draft.plan.files.keys() {
        draft.refusals.extend(draft.plan.try_load(stack).err().unwrap_or_default());
    }
    if !draft.plan.volumes.is_empty() {
        draft.notes.push(format!("backup jobs and scripts that use Docker no longer reach the volumes after the switch; {BACKUP_ADVICE}"));
    }
    if !draft.plan.ports.is_empty() {
        draft.notes.push("unlike in Docker, published ports accept IPv6 only if it is enabled: cluster update --ipv6".to_owned());
    }
    draft.steps = summary::steps(&draft.plan);
    for list in [&mut draft.notes, &mut draft.refusals] {
        let mut seen = BTreeSet::new();
        list.retain(|line| seen.insert(line.clone()));
    }
    draft
}

impl<'s> Planner<'s> {
    pub(super) fn refuse(&mut self, subject: &Subject<'_>, why: impl std::fmt::Display) {
        if !subject.is_replaced {
            self.draft.refusals.push(format!("{}: {why}", subject.name));
        }
    }

    pub(super) fn note(&mut self, subject: &Subject<'_>, what: impl std::fmt::Display) {
        if !subject.is_replaced {
            self.draft.notes.push(format!("{}: {what}", subject.name));
        }
    }

    fn add_unit(&mut self, unit: &'s Unit<'s>, replaces_traefik: bool) {
        let stack = unit.stack();
        if !self.draft.stacks.insert(stack.clone()) {
            self.draft.refusals.push(format!("Docker has several things that would become the stack {stack}; rename or stop all but one"));
        } else if self.survey.stacks.contains(&stack) {
            self.draft.refusals.push(format!("the cluster already has a stack {stack}; remove it first: cluster stack rm {stack}"));
        }
        self.file = json!({ "name": stack });
        for (key, member) in &unit.members {
            let name = member.service.map_or_else(|| units::display_name(unit, key), |service| text(&service["Spec"]["Name"]).to_owned());
            let is_replaced = replaces_traefik && traefik::is_traefik(member);
            let (spec, keys) = (ServiceSpec::default(), json!({}));
            let steady = member.running().count() - history::failing(self.survey, member);
            self.add_member(Subject { unit, key, member, name, spec, keys, steady, is_stopped: false, is_replaced });
        }
        self.note_unmounted_volumes(unit);
        if self.file.get("services").is_some() {
            self.draft.plan.files.insert(stack, self.file.take());
        }
    }

    fn add_member(&mut self, mut subject: Subject<'s>) {
        match subject.member.service {
            Some(service) => self.convert_service(&mut subject, service),
            None => self.convert_containers(&mut subject),
        }
        self.draft.plan.stop_grace = self.draft.plan.stop_grace.max(subject.spec.task.container.stop_grace);
        self.add_image(&subject);
        self.add_ports(&subject);
        self.add_layers(&mut subject);
        let anonymous = if subject.is_replaced { Vec::new() } else { self.add_volumes(&mut subject) };
        if let Some(service) = subject.member.service {
            self.record_service(&subject, service, &anonymous);
        }
        if subject.is_replaced {
            return self.replace_traefik(&subject);
        }
        self.place(&mut subject);
        self.grant_socket(&mut subject);
        self.note_templates(&subject);
        self.note_directories(&subject);
        self.note_host_access(&subject);
        if subject.is_stopped {
            subject.keys["profiles"] = json!([STOPPED_PROFILE]);
            self.note(&subject, format!("it does not run and is not started; the Compose file has it in the profile `{STOPPED_PROFILE}`"));
        } else {
            self.draft.plan.goals.insert(service_name(&subject.unit.stack(), subject.key), subject.goal());
        }
        self.file["services"][subject.key] = render::service(&subject.spec, subject.keys);
    }

    /// Holds the published ports wherever Docker has them open.
    fn add_ports(&mut self, subject: &Subject<'_>) {
        for port in subject.spec.ports.iter().filter(|port| !subject.is_replaced || ROUTE_PORTS.contains(&port.published)) {
            let is_everywhere = subject.member.service.is_some() && port.mode == cluster_types::PublishMode::Ingress;
            let has_port =
                |host: &&Host| if is_everywhere { !host.swarm_id().is_empty() } else { subject.hosts().contains_key(&*host.name) };
            let key = (port.published, port.protocol);
            for host in self.survey.hosts.iter().filter(has_port).filter(|host| host.bound_ports.contains(&key)) {
                // A port without a running container behind it serves nobody, and never will before the timeout.
                if subject.steady > 0 {
                    self.draft.plan.ports.entry(host.node).or_default().insert(key);
                }
            }
        }
        if subject.spec.task.network == cluster_types::NetworkMode::Host && !subject.is_stopped {
            self.note(subject, "it uses the host's network, so connections to it are refused while it restarts");
        }
    }

    /// Warns of a running service without a restart policy that serves nothing, as a migration does.
    pub(super) fn note_one_off(&mut self, subject: &Subject<'_>) {
        if subject.steady > 0 && subject.goal().listening.is_empty() && subject.spec.ports.is_empty() {
            self.note(subject, "it is stopped and starts from the beginning; if it is a one-off task, wait until it has ended");
        }
    }

    /// Docker can be kept from a directory of the host only through a service's spec or a container's network.
    fn note_directories(&mut self, subject: &Subject<'_>) {
        let networks = subject.member.containers.iter().flat_map(|(_, container)| entries(&container["NetworkSettings"]["Networks"]));
        if subject.member.service.is_some() || networks.into_iter().any(|(name, _)| !units::BUILT_IN_NETWORKS.contains(&name.as_str())) {
            return;
        }
        for mount in subject.spec.task.container.mounts.iter().filter(|mount| !mount.read_only) {
            if let Some(source) = path_on_host(mount) {
                self.note(subject, format!("if it is created again in Docker, both sides write to {source} until it has been killed"));
            }
        }
    }

    /// The cluster expands Swarm's fields in all services, and nothing else of the template language.
    fn note_templates(&mut self, subject: &Subject<'_>) {
        let is_field =
            |action: &str| [".Service.", ".Task.", ".Node."].iter().any(|start| action.trim_start_matches(['-', ' ']).starts_with(start));
        for (name, value) in subject.spec.task.container.env.iter().filter_map(|variable| variable.split_once('=')) {
            if value.split("{{").skip(1).any(|action| is_field(action) == subject.member.service.is_none()) {
                self.note(
                    subject,
                    format!("the variable {name} may get another value, because the cluster expands other templates than Docker"),
                );
            }
        }
        let mounts = subject.member.service.map_or(&Value::Null, |service| &service["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"]);
        if items(mounts).iter().any(|mount| text(&mount["Source"]).contains(".Service.Name")) {
            let fix =
                format!("write {} in its place before you deploy your own file, or the service starts with empty volumes", subject.name);
            self.note(subject, format!("a volume's name has {{{{.Service.Name}}}}, which changes; {fix}"));
        }
    }

    /// A container had full access to Docker through the socket. Traefik needs only the default, which is to read.
    fn grant_socket(&mut self, subject: &mut Subject<'_>) {
        let container = &subject.spec.task.container;
        if mounts_docker_socket(&subject.spec) && !container.labels.contains_key(DOCKER_ACCESS_LABEL) {
            let access = if traefik::is_traefik(subject.member) { "read" } else { "full" };
            subject.keys["x-docker-access"] = access.into();
            self.note(subject, format!("its Docker socket leads to the cluster from now on, with {access} access"));
        }
    }
}

/// Adds an entry with a `name` to a section of a Compose file, unless it has one, and returns its key.
pub(super) fn declare(section: &mut Value, unit: &Unit<'_>, entry: Value) -> String {
    if let Some((key, _)) = entries(section).find(|(_, known)| known["name"] == entry["name"]) {
        return key.clone();
    }
    let name = text(&entry["name"]);
    let short = name.strip_prefix(&format!("{}_", unit.name)).unwrap_or(name).split("{{").next().unwrap_or_default();
    let short = Some(short.trim_matches(['-', '_', '.'])).filter(|short| !short.is_empty()).unwrap_or("unnamed");
    let numbered = (2..usize::MAX).map(|number| format!("{short}-{number}"));
    let key = [short.to_owned()].into_iter().chain(numbered).find(|key| section.get(key).is_none()).unwrap_or_default();
    section[&key] = entry;
    key
}

/// Returns the labels of an object without those that Docker's own tools have added.
pub(super) fn user_labels(labels: &Value) -> BTreeMap<String, String> {
    let is_added = |key: &str| ["com.docker.compose.", "com.docker.stack.", "com.docker.swarm."].iter().any(|start| key.starts_with(start));
    crate::json::text_map(labels).into_iter().filter(|(key, _)| !is_added(key) && key != super::ADOPTION_LABEL).collect()
}
