//! Divides what Docker runs into the units that users name, and finds those that must move together.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::STACK_LABEL;
use cluster_types::adoption::ADOPTION_LABEL;
use serde_json::Value;

use crate::json::{container_name, entries, is_up, items, text};
use crate::names::{PROJECT_LABEL, stack_name};
use crate::survey::{Host, Survey};

pub(crate) const SERVICE_LABEL: &str = "com.docker.swarm.service.id";
/// The networks that every container can join, and that tie nothing together.
pub(crate) const BUILT_IN_NETWORKS: [&str; 5] = ["bridge", "host", "none", "ingress", "docker_gwbridge"];

/// A Swarm stack, a Compose project, or a service or a container that belongs to neither. It becomes one stack.
#[derive(Debug)]
pub(crate) struct Unit<'s> {
    /// Its name in Docker.
    pub(crate) name: String,
    pub(crate) kind: &'static str,
    pub(crate) members: BTreeMap<String, Member<'s>>,
}

/// What becomes one service.
#[derive(Debug, Default)]
pub(crate) struct Member<'s> {
    /// The service, if it is one of a swarm.
    pub(crate) service: Option<&'s Value>,
    /// Its containers in the order of their slots. Those of a service all run.
    pub(crate) containers: Vec<(&'s Host, &'s Value)>,
}

impl<'s> Member<'s> {
    /// Returns the container that stands for all: the newest of those that run, or else the newest.
    pub(crate) fn newest(&self) -> Option<(&'s Host, &'s Value)> {
        self.containers.iter().copied().max_by_key(|(_, container)| (is_up(container), text(&container["Created"])))
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = (&'s Host, &'s Value)> {
        self.containers.iter().copied().filter(|(_, container)| is_up(container))
    }
}

impl<'s> Unit<'s> {
    /// Returns the name of its stack in the cluster.
    pub(crate) fn stack(&self) -> String {
        stack_name(&self.name)
    }

    pub(crate) fn containers(&self) -> impl Iterator<Item = (&'s Host, &'s Value)> {
        self.members.values().flat_map(|member| member.containers.iter().copied())
    }

    pub(crate) fn is_stopped_by_adoption(&self) -> bool {
        let mut services = self.members.values().filter_map(|member| member.service);
        services.any(|service| service["Spec"]["Labels"].get(ADOPTION_LABEL).is_some()) || self.containers().any(|(_, it)| is_fenced(it))
    }

    pub(crate) fn has_network(&self, survey: &Survey, name: &str) -> bool {
        let attached = self.members.values().filter_map(|member| member.service).flat_map(|service| attachments(&service["Spec"]));
        attached.filter_map(|it| survey.swarm_network(text(&it["Target"]))).any(|network| network["Name"] == name)
            || self.containers().any(|(_, container)| container["NetworkSettings"]["Networks"].get(name).is_some())
    }

    /// Returns what the unit can have in common with others, each by an identity and with a description.
    fn shared(&self, survey: &Survey) -> BTreeMap<String, String> {
        let mut all = BTreeMap::new();
        for service in self.members.values().filter_map(|member| member.service) {
            let networks = attachments(&service["Spec"]).iter().filter_map(|it| survey.swarm_network(text(&it["Target"])));
            let names = networks.map(|network| text(&network["Name"])).filter(|name| !BUILT_IN_NETWORKS.contains(name));
            all.extend(names.map(|name| (format!("network {name}"), format!("the network {name}"))));
        }
        for (host, container) in self.containers() {
            let is_in_use = is_up(container) || self.kind == "project";
            for (name, _) in
                entries(&container["NetworkSettings"]["Networks"]).filter(|(name, _)| !BUILT_IN_NETWORKS.contains(&name.as_str()))
            {
                let is_local = host.networks.iter().all(|network| network["Name"] != **name || network["Scope"] != "swarm");
                let identity = if is_local { format!("network {name} {}", host.node) } else { format!("network {name}") };
                all.extend(is_up(container).then(|| (identity, format!("the network {name}"))));
            }
            for name in items(&container["Mounts"]).iter().filter(|_| is_in_use).filter_map(|mount| mount["Name"].as_str()) {
                all.insert(format!("volume {name} {}", host.node), format!("the volume {name}"));
            }
            // A legacy link, and a shared namespace, name the other container.
            let links = items(&container["HostConfig"]["Links"]).iter().filter_map(|link| text(link).split(':').next());
            let parents = ["NetworkMode", "PidMode", "IpcMode"].map(|key| text(&container["HostConfig"][key]).strip_prefix("container:"));
            let others = links.chain(parents.into_iter().flatten()).filter_map(|reference| find_container(host, reference));
            for name in others.chain([container]).filter(|_| is_in_use).map(container_name) {
                all.insert(format!("container {name} {}", host.node), format!("the container {name}"));
            }
        }
        all
    }
}

impl Survey {
    pub(crate) fn swarm_network(&self, reference: &str) -> Option<&Value> {
        self.swarm.networks.iter().find(|network| network["Id"] == reference || network["Name"] == reference)
    }
}

/// Returns the network attachments of a service's spec. Old clients put them beside the template.
pub(crate) fn attachments(spec: &Value) -> &[Value] {
    Some(items(&spec["TaskTemplate"]["Networks"])).filter(|all| !all.is_empty()).unwrap_or(items(&spec["Networks"]))
}

pub(crate) fn find_container<'h>(host: &'h Host, reference: &str) -> Option<&'h Value> {
    host.containers.iter().find(|container| container["Id"] == reference || container_name(container) == reference.trim_start_matches('/'))
}

/// Returns whether an adoption has stopped a container and has made it unable to run.
pub(crate) fn is_fenced(container: &Value) -> bool {
    !is_up(container) && container["HostConfig"]["PidsLimit"] == 1
}

/// Returns the slot of a task's container, or the number of a Compose container.
pub(crate) fn slot(container: &Value) -> u64 {
    let labels = &container["Config"]["Labels"];
    let of_task = text(&labels["com.docker.swarm.task.name"]).split('.').nth(1);
    of_task.unwrap_or(text(&labels["com.docker.compose.container-number"])).parse().unwrap_or_default()
}

/// A service that an adoption has stopped has its stack's label only in the spec of its containers.
fn stack_of_service(spec: &Value) -> Option<&str> {
    let is_stopped = spec["Labels"].get(ADOPTION_LABEL).is_some();
    let owner = if is_stopped { &spec["TaskTemplate"]["ContainerSpec"] } else { spec };
    owner["Labels"][STACK_LABEL].as_str()
}

/// Returns the stack of a service's spec if it has one, and its name without that of the stack.
pub(crate) fn stack_and_key(spec: &Value) -> (Option<&str>, &str) {
    let (name, stack) = (text(&spec["Name"]), stack_of_service(spec));
    (stack, stack.and_then(|stack| name.strip_prefix(stack)?.strip_prefix('_')).unwrap_or(name))
}

/// Returns all units, sorted by name. The projects of different hosts are separate units even if they have one name.
pub(crate) fn all(survey: &Survey) -> Vec<Unit<'_>> {
    let mut units: BTreeMap<(String, &'static str, &str), BTreeMap<String, Member<'_>>> = BTreeMap::new();
    let containers = || survey.hosts.iter().flat_map(|host| host.containers.iter().map(move |container| (host, container)));
    for service in &survey.swarm.services {
        let (stack, key) = stack_and_key(&service["Spec"]);
        let own = containers().filter(|(_, container)| container["Config"]["Labels"][SERVICE_LABEL] == service["ID"]).collect();
        let unit = stack.map_or((key.to_owned(), "service", ""), |stack| (stack.to_owned(), "stack", ""));
        units.entry(unit).or_default().insert(key.to_owned(), Member { service: Some(service), containers: own });
    }
    for (host, container) in containers().filter(|(_, container)| container["Config"]["Labels"].get(SERVICE_LABEL).is_none()) {
        let (labels, name) = (&container["Config"]["Labels"], container_name(container));
        // An image that Compose has built carries the labels of its project, but not this one.
        let (unit, key) = match labels[PROJECT_LABEL].as_str().filter(|_| labels["com.docker.compose.oneoff"] == "False") {
            Some(project) => ((project.to_owned(), "project", host.name.as_str()), text(&labels["com.docker.compose.service"])),
            None if is_up(container) => ((name.to_owned(), "container", host.name.as_str()), name),
            None => continue,
        };
        units.entry(unit).or_default().entry(key.to_owned()).or_default().containers.push((host, container));
    }
    let mut units = Vec::from_iter(units.into_iter().map(|((name, kind, _), members)| Unit { name, kind, members }));
    for member in units.iter_mut().flat_map(|unit| unit.members.values_mut()) {
        member.containers.sort_by_key(|(_, container)| slot(container));
    }
    units
}

/// Returns the positions of the other units that must move with the chosen ones, each with what ties it to the group.
/// Docker's networks and the cluster's cannot reach each other, and a volume can be on only one side.
pub(crate) fn companions(survey: &Survey, units: &[Unit<'_>], chosen: &BTreeSet<usize>) -> BTreeMap<usize, String> {
    let shared = Vec::from_iter(units.iter().map(|unit| unit.shared(survey)));
    let (mut open, mut found) = (Vec::from_iter(chosen.iter().copied()), BTreeMap::new());
    while let Some(current) = open.pop() {
        for other in (0..units.len()).filter(|other| !chosen.contains(other)) {
            let tie = shared[current].iter().find(|(identity, _)| shared[other].contains_key(*identity));
            if let Some((_, what)) = tie.filter(|_| !found.contains_key(&other)) {
                found.insert(other, format!("{} shares {what} with {}", units[other].name, units[current].name));
                open.push(other);
            }
        }
    }
    found
}

/// Returns the name by which messages refer to a member that is no swarm service.
pub(crate) fn display_name(unit: &Unit<'_>, key: &str) -> String {
    if unit.kind == "container" { key.to_owned() } else { format!("{}-{key}", unit.name) }
}

/// Returns whether a unit has created a network or a volume with these labels.
pub(crate) fn owns(unit: &Unit<'_>, labels: &Value) -> bool {
    labels[if unit.kind == "stack" { STACK_LABEL } else { PROJECT_LABEL }] == unit.name
}
