//! Describes what a plan does, in the order in which it happens.

use super::Plan;
use crate::json::text;

pub(super) fn steps(plan: &Plan) -> Vec<String> {
    let host = |node| plan.hosts.get(node).map_or("", String::as_str);
    let list = |items: Vec<String>| items.join(", ");
    let mut steps = Vec::new();
    for (node, labels) in &plan.labels {
        steps.push(format!(
            "label node {} with {}",
            host(node),
            list(labels.iter().map(|(key, value)| format!("{key}={value}")).collect())
        ));
    }
    steps.extend(plan.networks.iter().map(|network| format!("create network {}", network.name)));
    steps.extend(plan.values.iter().map(|value| format!("copy {} {}", value.kind.noun(), value.name)));
    steps.extend(plan.images.iter().map(|image| format!("copy image {} from {}", image.name, host(&image.source))));
    for (_, paths) in plan.certificates.iter().filter(|(_, paths)| !paths.is_empty()) {
        steps.push(format!("import Traefik's certificates, if it has any in {}", paths.join(" or ")));
    }
    for (node, ports) in &plan.ports {
        let ports = list(ports.iter().map(|(port, protocol)| format!("{port}/{}", protocol.as_str())).collect());
        steps.push(format!("hold new connections to {ports} on {}", host(node)));
    }
    let containers = plan.containers.iter().filter(|container| container.goal.running > 0).map(|container| container.name.clone());
    let stopped = list(plan.services.iter().map(|service| text(&service.spec["Name"]).to_owned()).chain(containers).collect());
    steps.extend((!stopped.is_empty()).then(|| format!("stop {stopped} in Docker")));
    for volume in &plan.volumes {
        let origin = if volume.paths.docker.ends_with(&volume.paths.name) { "volume" } else { "an anonymous volume as" };
        steps.push(format!("take over {origin} {} on {}, without copying it", volume.paths.name, host(&volume.node)));
    }
    steps.extend((!plan.goals.is_empty()).then(|| format!("start {} in the cluster", list(plan.goals.keys().cloned().collect()))));
    steps
}
