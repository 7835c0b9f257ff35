//! Converts the containers of a Compose service, or a container on its own.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use cluster_docker_api::translate;
use cluster_standalone::{RestartPolicy, StandaloneSpec};
use cluster_types::{
    ContainerSpec, HealthSpec, Mount, MountKind, MountSharing, Protocol, PublishMode, PublishedPort, ServiceMode, VolumeMount,
};
use serde_json::{Value, json};

use super::draft::{Planner, Subject, user_labels};
use super::{Container, Goal, render};
use crate::json::{container_name, entries, is_up, items, push, take, text, texts};
use crate::survey::Host;
use crate::units::{Member, Unit, find_container};

/// The settings with which a container joins a namespace of another, each with its key in a Compose file.
const SHARED_NAMESPACES: [(&str, &str); 3] = [("NetworkMode", "network_mode"), ("PidMode", "pid"), ("IpcMode", "ipc")];
const DEPENDENCIES_LABEL: &str = "com.docker.compose.depends_on";

impl<'s> Planner<'s> {
    pub(super) fn convert_containers(&mut self, subject: &mut Subject<'s>) {
        let Some((host, container)) = subject.member.newest() else { return };
        let translated = translate::container(&portable_request(host, container));
        translated.errors.iter().for_each(|error| self.refuse(subject, error));
        translated.warnings.iter().for_each(|warning| self.note(subject, warning));
        let StandaloneSpec { spec: mut task, standalone, restart, .. } = translated.spec;
        remove_defaults(&mut task.container, container, host.images.get(text(&container["Image"])).unwrap_or(&Value::Null));
        task.container.mounts.extend(items(&container["Mounts"]).iter().filter_map(|mount| convert_mount(container, mount)));
        // Traefik names a service, and joins its replicas, by these labels.
        let own = ["project", "service"].map(|key| format!("com.docker.compose.{key}")).into_iter().filter(|_| self.has_observer);
        task.container.labels.extend(own.filter_map(|key| Some((key.clone(), container["Config"]["Labels"][&key].as_str()?.to_owned()))));
        task.reservation.memory = standalone.memory_reservation;
        let running = subject.member.running().count();
        // A return would wait for it in vain.
        if subject.steady < running {
            self.refuse(subject, "it keeps failing; repair it, stop it with `docker stop`, or wait until it has run for 10 seconds");
        }
        (subject.is_stopped, subject.spec.mode) = (running == 0, ServiceMode::Replicated { replicas: running.max(1) as u64 });
        subject.keys = render::standalone_keys(&standalone, &mut task);
        subject.keys["restart"] = restart_key(restart).into();
        subject.spec.task = task;
        self.name_containers(subject, container);
        self.publish(subject);
        if restart == RestartPolicy::No {
            self.note_one_off(subject);
        }
        self.link(subject, host, container);
        self.attach_container(subject, host, container);
        self.record_containers(subject);
    }

    fn name_containers(&mut self, subject: &mut Subject<'_>, container: &Value) {
        let (name, is_single) = (container_name(container), subject.spec.mode.tasks() == Some(1));
        if is_single && name != format!("{}-{}-1", subject.unit.stack(), subject.key) {
            subject.keys["container_name"] = name.into();
        }
        let mode = text(&container["HostConfig"]["NetworkMode"]);
        let has_own = mode != "host" && !mode.starts_with("container:") && container["HostConfig"]["UTSMode"] != "host";
        let is_chosen = !text(&container["Id"]).starts_with(text(&container["Config"]["Hostname"]));
        // Some servers, such as RabbitMQ, find their data by the host name.
        let has_data = is_single && items(&container["Mounts"]).iter().any(|mount| mount["RW"] == true);
        subject.spec.task.container.hostname.take_if(|_| !has_own || !is_chosen && !has_data);
        let mut subpaths = items(&container["HostConfig"]["Mounts"]).iter().map(|mount| text(&mount["VolumeOptions"]["Subpath"]));
        if let Some(path) = subpaths.find(|path| !path.is_empty()) {
            self.refuse(subject, format!("it mounts only the directory {path} of a volume; mount the whole volume"));
        }
    }

    /// Publishes the ports that the containers have now. Other nodes open them only if several replicas need that.
    fn publish(&mut self, subject: &mut Subject<'_>) {
        let is_single = subject.spec.mode.tasks() == Some(1);
        let mode = if is_single && self.survey.hosts.len() > 1 { PublishMode::Host } else { PublishMode::Ingress };
        let actual = subject.member.running().map(|(_, container)| &container["NetworkSettings"]["Ports"]);
        let requested =
            subject.member.newest().filter(|_| subject.is_stopped).map(|(_, container)| &container["HostConfig"]["PortBindings"]);
        for (port, bindings) in actual.chain(requested).flat_map(entries) {
            for binding in items(bindings) {
                match convert_port(port, binding, mode) {
                    Ok(port) if port.address.is_some() && !is_single => {
                        self.refuse(subject, format!("several replicas publish port {} on one address; use a single replica", port.target));
                    }
                    // Docker may choose another port for IPv6.
                    Ok(_) if binding["HostIp"] == "::" && items(bindings).len() > 1 => {}
                    Ok(port) => subject.spec.ports.push(port),
                    Err(why) => self.refuse(subject, why),
                }
            }
        }
    }

    /// Converts the references to other containers.
    fn link(&mut self, subject: &mut Subject<'_>, host: &Host, container: &Value) {
        for (setting, key) in SHARED_NAMESPACES {
            let Some(reference) = text(&container["HostConfig"][setting]).strip_prefix("container:") else { continue };
            match key_of(subject.unit, host, reference) {
                Some(other) => subject.keys[key] = format!("service:{other}").into(),
                None => {
                    self.refuse(subject, format!("it shares a namespace with the container {reference:.12}, which is not in its project"))
                }
            }
        }
        for link in texts(&container["HostConfig"]["Links"]) {
            let (target, alias) = link.split_once(':').unwrap_or((&link, &link));
            let owner = self.group.iter().find_map(|unit| Some((unit.stack(), key_of(unit, host, target)?)));
            let service = owner.map(|(stack, key)| cluster_compose::stack::service_name(&stack, key));
            let alias = alias.rsplit('/').next().unwrap_or_default();
            service.into_iter().for_each(|service| push(&mut subject.keys["external_links"], format!("{service}:{alias}").into()));
        }
        for (key, condition) in dependencies(container) {
            let Some(other) = subject.unit.members.get(key) else { continue };
            match other.running().next() {
                // It would become a job, and its containers would be started again.
                Some(_) if condition == "service_completed_successfully" => {}
                Some(_) if super::traefik::is_traefik(other) => {}
                Some(_) => subject.keys["depends_on"][key] = json!({ "condition": condition }),
                None => subject.keys["depends_on"][key] = json!({ "condition": condition, "required": false }),
            }
        }
    }

    fn record_containers(&mut self, subject: &Subject<'_>) {
        let mut dependencies = subject.unit.containers().filter(|(_, other)| is_up(other)).flat_map(|(_, other)| dependencies(other));
        let is_awaited = dependencies.any(|dependency| dependency == (subject.key, "service_healthy"));
        let (wave, listening) = (self.wave(subject.unit, subject.member, 0), subject.goal().listening);
        for (host, container) in &subject.member.containers {
            let endpoint = |settings: &Value| json!({ "Aliases": settings["Aliases"], "Links": settings["Links"], "IPAMConfig": settings["IPAMConfig"], "DriverOpts": settings["DriverOpts"] });
            self.draft.plan.containers.push(Container {
                node: host.node,
                id: text(&container["Id"]).to_owned(),
                name: container_name(container).to_owned(),
                image_id: text(&container["Image"]).to_owned(),
                creation: creation(host, container),
                endpoints: entries(&container["NetworkSettings"]["Networks"]).map(|(name, it)| (name.clone(), endpoint(it))).collect(),
                wave,
                is_awaited,
                is_healthy: container["State"]["Health"]["Status"] == "healthy",
                secrets: BTreeMap::new(),
                has_files: false,
                goal: Goal { running: usize::from(is_up(container)), listening: listening.clone() },
            });
        }
    }

    /// Returns the length of the longest chain of members that must run before this one.
    fn wave(&self, unit: &Unit<'_>, member: &Member<'_>, depth: usize) -> usize {
        let Some((host, container)) = member.newest().filter(|_| depth < 8) else { return 0 };
        let config = &container["HostConfig"];
        let parents = SHARED_NAMESPACES.iter().filter_map(|(setting, _)| text(&config[*setting]).strip_prefix("container:"));
        let references = parents.chain(items(&config["Links"]).iter().filter_map(|link| text(link).split(':').next()));
        let others = references.filter_map(|reference| self.group.iter().find_map(|unit| Some((*unit, key_of(unit, host, reference)?))));
        let mut waves = Vec::from_iter(others.filter_map(|(unit, key)| Some(self.wave(unit, unit.members.get(key)?, depth + 1))));
        waves.extend(dependencies(container).filter_map(|(key, _)| Some(self.wave(unit, unit.members.get(key)?, depth + 1))));
        waves.into_iter().max().map_or(0, |wave| wave + 1)
    }
}

/// Returns the keys of the services that a Compose container depends on, each with its condition.
fn dependencies(container: &Value) -> impl Iterator<Item = (&str, &str)> {
    let all = text(&container["Config"]["Labels"][DEPENDENCIES_LABEL]).split(',').map(|dependency| dependency.split(':'));
    all.filter_map(|mut parts| Some((parts.next().filter(|key| !key.is_empty())?, parts.next().unwrap_or("service_started"))))
}

/// Returns the key of the member of a unit that has a container.
fn key_of<'u>(unit: &'u Unit<'_>, host: &Host, reference: &str) -> Option<&'u str> {
    let id = &find_container(host, reference)?["Id"];
    unit.members.iter().find(|(_, member)| member.containers.iter().any(|(_, own)| own["Id"] == *id)).map(|(key, _)| key.as_str())
}

/// Returns the request that creates a container again with the same volumes. It refers to other containers by name.
fn creation(host: &Host, container: &Value) -> Value {
    let (mut body, mut config) = (container["Config"].clone(), container["HostConfig"].clone());
    let bind = |mount: &Value| {
        let source = if mount["Type"] == "volume" { &mount["Name"] } else { &mount["Source"] };
        let modes = text(&mount["Mode"]).split(',').filter(|mode| ["z", "Z", "nocopy"].contains(mode));
        let modes = [if mount["RW"] == true { "rw" } else { "ro" }, text(&mount["Propagation"])].into_iter().chain(modes);
        format!("{}:{}:{}", text(source), text(&mount["Destination"]), Vec::from_iter(modes.filter(|mode| !mode.is_empty())).join(","))
    };
    config["Binds"] = items(&container["Mounts"]).iter().filter(|mount| mount["Type"] != "tmpfs").map(bind).collect();
    config["Mounts"] = items(&config["Mounts"]).iter().filter(|mount| mount["Type"] == "tmpfs").cloned().collect();
    take(&mut config, "VolumesFrom");
    for (setting, _) in SHARED_NAMESPACES {
        if let Some(other) = text(&config[setting]).strip_prefix("container:").and_then(|reference| find_container(host, reference)) {
            config[setting] = format!("container:{}", container_name(other)).into();
        }
    }
    if text(&config["NetworkMode"]).starts_with("container:") {
        ["Hostname", "ExposedPorts"].iter().for_each(|key| drop(take(&mut body, key)));
    }
    body["HostConfig"] = config;
    body
}

/// Returns that request without what is converted separately, and without what Docker has filled in.
fn portable_request(host: &Host, container: &Value) -> Value {
    let mut body = creation(host, container);
    body["Labels"] = json!(user_labels(&body["Labels"]));
    ["Volumes", "ExposedPorts"].iter().for_each(|key| drop(take(&mut body, key)));
    let config = &mut body["HostConfig"];
    for key in ["Binds", "Links", "NetworkMode", "PortBindings", "PublishAllPorts", "AutoRemove", "MaskedPaths", "CgroupnsMode"] {
        take(config, key);
    }
    for key in ["PidMode", "IpcMode", "ReadonlyPaths"] {
        if text(&config[key]).starts_with("container:") || !items(&config[key]).is_empty() {
            take(config, key);
        }
    }
    body
}

/// Removes what a container has only inherited from its image, so that a later image can change it.
fn remove_defaults(spec: &mut ContainerSpec, container: &Value, image: &Value) {
    let (own, usual) = (&container["Config"], &image["Config"]);
    let (entrypoint, args) = (texts(&own["Entrypoint"]), texts(&own["Cmd"]));
    let is_usual = entrypoint == texts(&usual["Entrypoint"]) && (!args.is_empty() || items(&usual["Cmd"]).is_empty());
    spec.args = if is_usual && args == texts(&usual["Cmd"]) { Vec::new() } else { args };
    spec.command = (!is_usual).then_some(entrypoint);
    spec.image = text(&own["Image"]).to_owned();
    spec.env.retain(|variable| items(&usual["Env"]).iter().all(|inherited| inherited != variable));
    spec.labels.retain(|key, value| usual["Labels"][key] != *value);
    for (field, key) in [(&mut spec.dir, "WorkingDir"), (&mut spec.user, "User"), (&mut spec.stop_signal, "StopSignal")] {
        field.take_if(|_| text(&own[key]) == text(&usual[key]));
    }
    if own["Healthcheck"] == usual["Healthcheck"] {
        spec.health = HealthSpec::default();
    }
}

/// Converts a bind mount or a volume from a container's inspection. An anonymous volume gets no name.
fn convert_mount(container: &Value, mount: &Value) -> Option<Mount> {
    let (mut sharing, target) = (MountSharing::default(), text(&mount["Destination"]).to_owned());
    let modes = Vec::from_iter(text(&mount["Mode"]).split(','));
    let kind = match text(&mount["Type"]) {
        "bind" => {
            modes.iter().chain([&text(&mount["Propagation"])]).for_each(|mode| _ = sharing.set(mode));
            MountKind::Bind { source: text(&mount["Source"]).to_owned() }
        }
        "volume" => {
            let requested = items(&container["HostConfig"]["Mounts"]).iter().find(|requested| requested["Target"] == target);
            let no_copy = modes.contains(&"nocopy") || requested.is_some_and(|requested| requested["VolumeOptions"]["NoCopy"] == true);
            let name = Some(text(&mount["Name"])).filter(|name| name.len() != 64 || !name.bytes().all(|byte| byte.is_ascii_hexdigit()));
            MountKind::Volume(VolumeMount {
                name: name.unwrap_or_default().to_owned(),
                no_copy,
                options: BTreeMap::new(),
                labels: BTreeMap::new(),
            })
        }
        _ => return None,
    };
    Some(Mount { kind, target, read_only: mount["RW"] != true, sharing })
}

fn convert_port(port: &str, binding: &Value, mode: PublishMode) -> Result<PublishedPort, String> {
    let (target, protocol) = match port.split_once('/') {
        Some((number, "tcp")) => (number, Protocol::Tcp),
        Some((number, "udp")) => (number, Protocol::Udp),
        _ => return Err(format!("it publishes {port}, but only TCP and UDP are supported")),
    };
    let address = match text(&binding["HostIp"]) {
        "" | "0.0.0.0" | "::" => None,
        other => Some(other.parse::<Ipv4Addr>().map_err(|_| format!("it publishes {port} on {other}; use an IPv4 address, or none"))?),
    };
    let (target, published) = (target.parse().unwrap_or_default(), text(&binding["HostPort"]).parse().unwrap_or_default());
    Ok(PublishedPort { target, published, protocol, mode: if address.is_some() { PublishMode::Host } else { mode }, address })
}

/// Returns the value of `restart`. With `no`, the service would become a job.
fn restart_key(policy: RestartPolicy) -> String {
    match policy {
        RestartPolicy::No => String::new(),
        RestartPolicy::OnFailure(0) => "on-failure".to_owned(),
        RestartPolicy::OnFailure(attempts) => format!("on-failure:{attempts}"),
        RestartPolicy::UnlessStopped => "unless-stopped".to_owned(),
        RestartPolicy::Always => "always".to_owned(),
    }
}
