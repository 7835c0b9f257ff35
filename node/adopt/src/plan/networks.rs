//! Converts network attachments, so that every name that resolved in Docker resolves in the cluster.

use std::collections::BTreeSet;

use cluster_types::{NetworkMode, NetworkSpec, NodeId};
use serde_json::{Value, json};

use super::draft::{Planner, Subject, declare, user_labels};
use super::render::compact;
use crate::json::{container_name, entries, items, text, texts};
use crate::survey::Host;
use crate::units::{Unit, attachments, owns};

impl<'s> Planner<'s> {
    pub(super) fn attach_service(&mut self, subject: &mut Subject<'_>, service: &Value) {
        let survey = self.survey;
        for attachment in attachments(&service["Spec"]) {
            // The swarm has IDs of its own for the networks that are local to each host, such as `host`.
            let joined = subject.member.newest().and_then(|(host, container)| {
                let mut names = entries(&container["NetworkSettings"]["Networks"]).map(|(name, _)| name);
                names.find_map(|name| host.networks.iter().find(|network| network["Name"] == *name && network["Scope"] == "local"))
            });
            let (Some(network), Some(node)) = (survey.swarm_network(text(&attachment["Target"])).or(joined), survey.swarm.managers.first())
            else {
                self.refuse(subject, "one of its networks cannot be identified while it has no container; scale it to 1");
                continue;
            };
            let aliases = texts(&attachment["Aliases"]).into_iter().chain([subject.name.clone()]).collect();
            self.attach(subject, (*node, network), aliases);
        }
        use_default_network(subject);
    }

    pub(super) fn attach_container(&mut self, subject: &mut Subject<'_>, host: &Host, container: &Value) {
        for (name, endpoint) in entries(&container["NetworkSettings"]["Networks"]) {
            if let Some(address) = endpoint["IPAMConfig"]["IPv4Address"].as_str().filter(|address| !address.is_empty()) {
                self.refuse(subject, format!("it has the static address {address}, whose subnet Docker still needs; use its name instead"));
            }
            let names = subject.member.containers.iter().map(|(_, container)| container_name(container).to_owned());
            let aliases =
                texts(&endpoint["Aliases"]).into_iter().filter(|alias| !text(&container["Id"]).starts_with(alias) || alias.len() < 12);
            if let Some(network) = host.networks.iter().find(|network| network["Name"] == *name) {
                self.attach(subject, (host.node, network), aliases.chain(names).collect());
            }
            for (target, alias) in items(&endpoint["Links"]).iter().filter_map(|link| text(link).split_once(':')) {
                let link = Value::from(format!("{target}:{alias}"));
                if target != alias && !items(&subject.keys["external_links"]).contains(&link) {
                    crate::json::push(&mut subject.keys["external_links"], link);
                }
            }
        }
        use_default_network(subject);
    }

    fn attach(&mut self, subject: &mut Subject<'_>, (node, network): (NodeId, &Value), mut aliases: BTreeSet<String>) {
        let name = text(&network["Name"]);
        match (name, text(&network["Driver"])) {
            ("bridge", _) => return,
            ("host" | "none", _) => {
                subject.spec.task.network = if name == "host" { NetworkMode::Host } else { NetworkMode::None };
                subject.keys["network_mode"] = name.into();
                return;
            }
            (_, "bridge" | "overlay") => {}
            (_, driver) => self.refuse(subject, format!("its network {name} has the driver {driver}, which the cluster does not have")),
        }
        if self.draft.plan.docker_networks.iter().all(|(_, known)| known["Id"] != network["Id"]) {
            self.draft.plan.docker_networks.push((node, network.clone()));
        }
        if subject.is_replaced {
            return;
        }
        if network["EnableIPv6"] == true {
            self.draft.notes.push(format!("the network {name} has only IPv4 addresses in the cluster"));
        }
        let (stack, own) = (subject.unit.stack(), subject.key);
        let implied = [own.to_owned(), format!("{stack}_{own}"), text(&subject.keys["container_name"]).to_owned()];
        let slot = |alias: &str| alias.strip_prefix(&format!("{stack}-{own}-"))?.parse::<u64>().ok();
        aliases.retain(|alias| !implied.contains(alias) && slot(alias).is_none_or(|slot| Some(slot) > subject.spec.mode.tasks()));
        let key = self.declare_network(subject.unit, network);
        subject.keys["networks"][key] = compact(json!({ "aliases": aliases }));
    }

    /// The stack owns a network unless others need it, or a container may look for its exact name through the socket.
    fn declare_network(&mut self, unit: &Unit<'_>, network: &Value) -> String {
        let (name, labels) = (text(&network["Name"]).to_owned(), user_labels(&network["Labels"]));
        let (attachable, internal) = (network["Attachable"] == true, network["Internal"] == true);
        let is_shared = self.group.iter().any(|other| other.name != unit.name && other.has_network(self.survey, &name));
        if owns(unit, &network["Labels"]) && !is_shared && !self.has_observer {
            let entry = json!({ "name": name, "labels": labels, "attachable": attachable, "internal": internal });
            return declare(&mut self.file["networks"], unit, compact(entry));
        }
        if self.draft.plan.networks.iter().all(|known| known.name != name) {
            self.draft.plan.networks.push(NetworkSpec { name: name.clone(), labels, subnet: None, attachable: true, internal });
        }
        declare(&mut self.file["networks"], unit, json!({ "name": name, "external": true }))
    }
}

/// Without this, a service that has no network would join the stack's default network.
fn use_default_network(subject: &mut Subject<'_>) {
    if subject.keys.get("networks").is_none() && subject.keys.get("network_mode").is_none() {
        subject.keys["network_mode"] = "bridge".into();
    }
}
