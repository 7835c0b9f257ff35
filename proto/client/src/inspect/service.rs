//! Renders a service like `docker service inspect`.

use std::net::Ipv4Addr;

use cluster_types::{JobRun, JobStatus, NetworkId, PublishMode, Revision, Scaling, UpdateStatus};
use serde_json::{Map, Value, json};

use super::{base_object, insert_nonempty, rfc3339, spec};
use crate::model::ServiceView;

impl ServiceView {
    /// Renders the service as JSON.
    pub fn inspect(&self) -> Value {
        let service = &self.service;
        let mut object = base_object(&service.id.to_string(), &service.meta);
        object.insert("Spec".to_owned(), spec::service(&service.spec));
        object.insert("Endpoint".to_owned(), self.endpoint());
        object.insert("ServiceStatus".to_owned(), json!({ "RunningTasks": self.running, "DesiredTasks": self.desired_tasks() }));
        if let Some(update) = &service.update {
            object.insert("UpdateStatus".to_owned(), status(update));
        }
        if let Some(of) = &service.job {
            object.insert("JobStatus".to_owned(), job(of));
        }
        object.insert("SpecVersion".to_owned(), json!({ "Index": service.spec_version.0 }));
        insert_nonempty(&mut object, "History", service.history.iter().map(|of| revision(of, self.images.get(&of.spec_version))).collect());
        Value::Object(object)
    }

    /// Renders the allocated VIPs and ports. Host-mode ports are taken from the spec, because their
    /// actual number can differ between hosts.
    fn endpoint(&self) -> Value {
        let (spec, has) = (&self.service.spec, &self.service.endpoint);
        let hosts = spec.ports.iter().filter(|port| port.mode == PublishMode::Host);
        let ports: Vec<_> = has.ports.iter().chain(hosts).copied().collect();
        let mut object = Map::new();
        object.insert("Spec".to_owned(), spec::endpoint(spec));
        insert_nonempty(&mut object, "Ports", spec::ports(&ports));
        insert_nonempty(&mut object, "VirtualIPs", has.vips.iter().map(address).collect());
        insert_nonempty(&mut object, "Error", json!(has.error));
        insert_nonempty(&mut object, "Conflicts", json!(self.conflicts));
        Value::Object(object)
    }
}

/// Renders a VIP. Docker includes a prefix length; it is /32 here because each address is routed
/// individually.
fn address((network, address): (&NetworkId, &Ipv4Addr)) -> Value {
    json!({ "NetworkID": network.to_string(), "Addr": format!("{address}/32") })
}

fn status(update: &UpdateStatus) -> Value {
    let mut object = Map::new();
    insert_nonempty(&mut object, "State", json!(update.state.as_str()));
    insert_nonempty(&mut object, "StartedAt", json!(rfc3339(update.started)));
    insert_nonempty(&mut object, "CompletedAt", json!(update.completed.map(rfc3339)));
    insert_nonempty(&mut object, "Message", json!(update.message));
    insert_nonempty(&mut object, "Places", json!(update.places));
    insert_nonempty(&mut object, "Failed", json!(update.failed));
    Value::Object(object)
}

fn job(job: &JobStatus) -> Value {
    let mut object = Map::new();
    object.insert("JobIteration".to_owned(), json!({ "Index": job.iteration }));
    insert_nonempty(&mut object, "LastExecution", json!((job.iteration > 0).then(|| rfc3339(job.started))));
    insert_nonempty(&mut object, "EndedAt", json!(job.ended.map(rfc3339)));
    insert_nonempty(&mut object, "NextExecution", json!(job.next.map(rfc3339)));
    insert_nonempty(&mut object, "Runs", job.runs.iter().map(run).collect());
    Value::Object(object)
}

fn run(run: &JobRun) -> Value {
    json!({
        "JobIteration": run.iteration,
        "StartedAt": rfc3339(run.started),
        "EndedAt": rfc3339(run.ended),
        "Completed": run.completed,
        "Desired": run.wanted,
        "Wanted": run.wanted,
        "Outcome": run.outcome,
    })
}

fn revision(revision: &Revision, image: Option<&String>) -> Value {
    let mut object = Map::new();
    insert_nonempty(&mut object, "Revision", json!(revision.number));
    insert_nonempty(&mut object, "SpecVersion", json!(revision.spec_version.0));
    insert_nonempty(&mut object, "CreatedAt", json!(rfc3339(revision.at)));
    insert_nonempty(&mut object, "By", json!(revision.author.by));
    insert_nonempty(&mut object, "Image", json!(image));
    insert_nonempty(&mut object, "Message", json!(revision.author.message));
    insert_nonempty(&mut object, "Restores", json!(revision.restores));
    insert_nonempty(&mut object, "Scaled", json!(revision.scaled.as_ref().map(scaling)));
    Value::Object(object)
}

/// Renders the last change to a service's replica count.
pub fn scaling(scaling: &Scaling) -> Value {
    let Scaling { tasks, at, author } = scaling;
    json!({ "Tasks": tasks, "At": rfc3339(*at), "By": author.by, "Message": author.message })
}
