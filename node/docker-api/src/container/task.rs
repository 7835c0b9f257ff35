//! The settings of a task's container, for which no create request exists that inspection could return.

use cluster_standalone::Container;
use cluster_types::{HealthSpec, ServiceSpec};
use serde_json::{Map, Value, json};

use crate::swarm::docker_json;
use crate::wire::go;

/// Returns the container's spec in the format of a service.
fn container_spec(container: &Container) -> Value {
    docker_json(&ServiceSpec { task: container.desired.spec.clone(), ..ServiceSpec::default() })["TaskTemplate"]["ContainerSpec"].take()
}

/// Returns the fields of `Config` that only a task's spec has, or `null` for another container.
pub(super) fn config(container: &Container) -> Value {
    if !container.is_task {
        return Value::Null;
    }
    let (spec, of_image) = (&container.desired.spec.container, &container.desired.given["Config"]["Healthcheck"]);
    let health = (spec.health != HealthSpec::default()).then(|| go::overlaid(of_image.clone(), &container_spec(container)["Healthcheck"]));
    json!({ "Healthcheck": health, "StopSignal": spec.stop_signal, "Domainname": spec.domain })
}

/// Returns the fields of `HostConfig` that a task's spec sets, or `null` for another container.
pub(super) fn host_config(container: &Container) -> Value {
    if !container.is_task {
        return Value::Null;
    }
    let (task, spec, shown) = (&container.desired.spec, &container.desired.spec.container, container_spec(container));
    let capabilities = |names: &[String]| Vec::from_iter(names.iter().map(|it| if it == "ALL" { it.clone() } else { format!("CAP_{it}") }));
    let mut bindings = Map::new();
    for port in &container.desired.ports {
        let published = Some(port.published).filter(|number| *number != 0).map(|number| number.to_string());
        let binding =
            json!({ "HostIp": port.address.map(|it| it.to_string()).unwrap_or_default(), "HostPort": published.unwrap_or_default() });
        let list = bindings.entry(format!("{}/{}", port.target, port.protocol.as_str())).or_insert_with(|| json!([]));
        list.as_array_mut().into_iter().for_each(|list| list.push(binding.clone()));
    }
    let mut host = json!({
        "NanoCpus": task.limits.nano_cpus, "MemoryReservation": task.reservation.memory, "PidsLimit": task.limits.pids,
        "CapAdd": capabilities(&spec.cap_add), "CapDrop": capabilities(&spec.cap_drop), "GroupAdd": spec.groups, "ExtraHosts": spec.hosts,
        "Dns": spec.dns, "DnsSearch": spec.dns_search, "DnsOptions": spec.dns_options, "Sysctls": spec.sysctls, "Ulimits": shown["Ulimits"],
        "Mounts": shown["Mounts"], "PortBindings": bindings, "LogConfig": { "Config": spec.logging.options },
    });
    host.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| go::is_set(value)));
    host["Init"] = json!(spec.init);
    host
}
