//! Converts the services of a swarm, and derives the specs with which they are stopped and started again.

use cluster_docker_api::translate;
use cluster_types::constraint::ConstraintKey;
use cluster_types::{FileKind, PublishMode, STACK_LABEL};
use serde_json::{Value, json};

use super::draft::{Planner, Subject, declare, user_labels};
use super::{ADOPTION_LABEL, SwarmService, ValueCopy, history, render};
use crate::json::{entries, items, push, take, text};

/// No node satisfies this constraint, so a service that has it starts no task, whatever its mode and scale.
pub(crate) const NOWHERE: &str = "node.id==adopted";

/// Returns the spec in which a service has no tasks and no ports. Without the label of its stack, `docker stack deploy`
/// fails because the name is taken, and `docker stack rm` leaves it alone.
pub(crate) fn stopped_spec(spec: &Value, adoption: &str) -> Value {
    let mut spec = spec.clone();
    spec["Labels"][ADOPTION_LABEL] = adoption.into();
    take(&mut spec["Labels"], STACK_LABEL);
    take(&mut spec["EndpointSpec"], "Ports");
    push(&mut spec["TaskTemplate"]["Placement"]["Constraints"], NOWHERE.into());
    if spec["Mode"].get("Replicated").is_some() {
        spec["Mode"]["Replicated"]["Replicas"] = 0.into();
    }
    spec
}

impl<'s> Planner<'s> {
    pub(super) fn convert_service(&mut self, subject: &mut Subject<'s>, service: &'s Value) {
        let translated = translate::service(&self.portable_spec(subject, service));
        translated.errors.iter().for_each(|error| self.refuse(subject, error));
        translated.warnings.iter().for_each(|warning| self.note(subject, warning));
        subject.spec = translated.spec;
        subject.is_stopped = subject.spec.mode.is_job() || history::has_completed(self.survey, subject.member);
        subject.keys["deploy"]["mode"] = subject.spec.mode.as_str().into();
        subject.keys["deploy"]["restart_policy"] = render::restart_policy(&subject.spec.task.restart);
        self.check_state(subject, service);
        if service["Spec"]["TaskTemplate"]["RestartPolicy"]["Condition"] == "none" {
            self.note_one_off(subject);
        }
        self.name_nodes(subject);
        self.attach_service(subject, service);
        if !subject.is_replaced {
            self.add_values(subject, &service["Spec"]["TaskTemplate"]["ContainerSpec"]);
        }
    }

    /// Returns the spec without what refers to objects of the swarm, and with what Docker has filled in.
    fn portable_spec(&self, subject: &Subject<'_>, service: &Value) -> Value {
        let mut spec = with_actual_ports(service);
        spec["Labels"] = json!(user_labels(&spec["Labels"]));
        take(&mut spec, "Networks");
        let template = &mut spec["TaskTemplate"];
        take(template, "Networks");
        take(&mut template["Placement"], "Platforms");
        let container = subject.member.newest().map_or(&Value::Null, |(_, container)| container);
        let log = &container["HostConfig"]["LogConfig"];
        if text(&template["LogDriver"]["Name"]).is_empty() && !log.is_null() {
            template["LogDriver"] = json!({ "Name": log["Type"], "Options": log["Config"] });
        }
        let own = &mut template["ContainerSpec"];
        (own["Labels"], own["Init"]) = (json!(user_labels(&own["Labels"])), json!(own["Init"] == true));
        for (list, id) in [("Secrets", "SecretID"), ("Configs", "ConfigID")] {
            own.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten().for_each(|reference| drop(take(reference, id)));
        }
        // The service gets another name, which must not change its environment or the names of its volumes.
        for key in ["Env", "Hostname", "Mounts"] {
            own[key] = with_name(&own[key], &subject.name);
        }
        spec
    }

    fn check_state(&mut self, subject: &Subject<'_>, service: &Value) {
        if ["updating", "rollback_started"].contains(&text(&service["UpdateStatus"]["State"])) {
            self.refuse(subject, "Swarm is updating it; wait until that has ended");
        }
        let (running, wanted) = (subject.steady as u64, subject.spec.mode.tasks().unwrap_or_default());
        if subject.is_stopped && subject.member.running().next().is_some() {
            self.refuse(subject, "the job is running; wait until it has completed");
        } else if subject.spec.mode.tasks().is_some() && subject.member.running().count() as u64 > wanted {
            // A return would wait for them too.
            self.refuse(subject, "Swarm is still stopping some of its tasks; wait until they have ended");
        } else if !subject.is_stopped && running < wanted {
            self.note(subject, format!("only {running} of its {wanted} replicas run, so the switch waits for no more than that"));
        }
        let has_ingress = subject.spec.ports.iter().any(|port| port.mode == PublishMode::Ingress);
        let survey = self.survey;
        for node in survey.swarm.nodes.iter().filter(|node| survey.host_in_swarm(text(&node["ID"])).is_none()) {
            let is_here =
                |task: &Value| task["ServiceID"] == service["ID"] && task["NodeID"] == node["ID"] && task["DesiredState"] == "running";
            if survey.gaps.is_empty() && (survey.swarm.tasks.iter().any(is_here) || has_ingress && node["Status"]["State"] == "ready") {
                let name = text(&node["Description"]["Hostname"]);
                self.draft
                    .refusals
                    .push(format!("the swarm's node {name} serves {} but is not in the cluster; join it first", subject.unit.name));
            }
        }
    }

    /// Replaces the IDs of the swarm's nodes in constraints with their names.
    fn name_nodes(&self, subject: &mut Subject<'_>) {
        for constraint in &mut subject.spec.task.placement.constraints {
            let is_named = |host: &&crate::survey::Host| match constraint.key {
                ConstraintKey::Id => host.swarm_id() == constraint.value,
                ConstraintKey::Hostname => host.info["Name"] == constraint.value,
                _ => false,
            };
            if let Some(host) = self.survey.hosts.iter().find(is_named) {
                (constraint.key, constraint.value) = (ConstraintKey::Hostname, host.name.clone());
            }
        }
    }

    fn add_values(&mut self, subject: &mut Subject<'_>, container: &Value) {
        for mount in std::mem::take(&mut subject.spec.task.container.values) {
            let (list, noun) = if mount.kind == FileKind::Secret { ("Secrets", "Secret") } else { ("Configs", "Config") };
            let reference = items(&container[list]).iter().find(|reference| reference[format!("{noun}Name")] == mount.name);
            let id = reference.map(|reference| text(&reference[format!("{noun}ID")])).unwrap_or_default().to_owned();
            let mounted = subject.source().map(|source| (source, mount.target.clone()));
            self.add_value(
                subject,
                &mount,
                ValueCopy { kind: mount.kind, name: mount.name.clone(), id, mounted, image: text(&container["Image"]).to_owned() },
            );
        }
    }

    /// Mounts a secret or a config, and plans its copy.
    pub(super) fn add_value(&mut self, subject: &mut Subject<'_>, mount: &cluster_types::FileMount, copy: ValueCopy) {
        let section = format!("{}s", mount.kind.noun());
        let key = declare(&mut self.file[&section], subject.unit, json!({ "name": mount.name, "external": true }));
        push(&mut subject.keys[&section], render::file_mount(&key, mount));
        match self.draft.plan.values.iter_mut().find(|known| (known.kind, &known.name) == (copy.kind, &copy.name)) {
            Some(known) => known.mounted = known.mounted.take().or(copy.mounted),
            None => self.draft.plan.values.push(copy),
        }
    }

    /// Records how to stop a service and to start it again. `anonymous` has the mounts for its anonymous volumes.
    pub(super) fn record_service(&mut self, subject: &Subject<'_>, service: &Value, anonymous: &[Value]) {
        let mut restored = with_actual_ports(service);
        let template = &mut restored["TaskTemplate"];
        if !anonymous.is_empty() {
            let others =
                items(&template["ContainerSpec"]["Mounts"]).iter().filter(|old| anonymous.iter().all(|new| new["Target"] != old["Target"]));
            template["ContainerSpec"]["Mounts"] = others.chain(anonymous).cloned().collect();
        }
        for constraint in self.return_constraints(subject) {
            push(&mut template["Placement"]["Constraints"], constraint.into());
        }
        let (id, spec) = (text(&service["ID"]).to_owned(), service["Spec"].clone());
        let has_data = !subject.spec.mode.is_global() && subject.spec.task.container.volumes().any(|volume| volume.options.is_empty());
        let slots = subject.member.running().filter(|_| has_data && subject.hosts().len() > 1).map(|(host, _)| host.swarm_id().to_owned());
        let has_completed = subject.is_stopped && !subject.spec.mode.is_job();
        self.draft.plan.services.push(SwarmService { id, spec, restored, slots: slots.collect(), goal: subject.goal(), has_completed });
    }

    /// Gives the nodes the labels that they and their engines have in the swarm.
    pub(super) fn copy_labels(&mut self) {
        let is_needed = !self.draft.plan.services.is_empty();
        for host in self.survey.hosts.iter().filter(|_| is_needed) {
            for (key, value) in self.survey.swarm_labels(host).into_iter().filter(|(key, _)| !host.labels.contains_key(key)) {
                self.draft.plan.labels.entry(host.node).or_default().insert(key, value);
            }
        }
    }
}

/// Returns the spec of a service with the ingress ports that Swarm has chosen.
fn with_actual_ports(service: &Value) -> Value {
    let mut spec = service["Spec"].clone();
    if !items(&service["Endpoint"]["Ports"]).is_empty() {
        spec["EndpointSpec"]["Ports"] = service["Endpoint"]["Ports"].clone();
    }
    spec
}

fn with_name(value: &Value, name: &str) -> Value {
    match value {
        Value::String(template) => template.replace("{{.Service.Name}}", name).replace("{{ .Service.Name }}", name).into(),
        Value::Array(list) => list.iter().map(|item| with_name(item, name)).collect(),
        Value::Object(_) => entries(value).map(|(key, item)| (key.clone(), with_name(item, name))).collect(),
        other => other.clone(),
    }
}
