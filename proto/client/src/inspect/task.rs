//! Renders a task like `docker inspect`.

use cluster_types::TaskAddress;
use serde_json::{Map, Value, json};

use super::{base_object, generic, insert_nonempty, rfc3339, spec};
use crate::model::TaskView;

impl TaskView {
    /// Renders the task as JSON.
    pub fn inspect(&self) -> Value {
        let task = &self.task;
        let mut object = base_object(&task.id.to_string(), &task.meta);
        insert_nonempty(&mut object, "Name", json!(self.name()));
        insert_nonempty(&mut object, "ServiceID", json!(task.service.to_string()));
        insert_nonempty(&mut object, "Slot", json!(task.slot));
        insert_nonempty(&mut object, "NodeID", json!(task.node.map(|node| node.to_string())));
        insert_nonempty(&mut object, "NodeHostname", json!(self.node_hostname));
        insert_nonempty(&mut object, "Image", json!(self.image));
        let attachment =
            |has: &TaskAddress| json!({ "Network": { "ID": has.network.to_string() }, "Addresses": [format!("{}/32", has.address)] });
        insert_nonempty(&mut object, "NetworksAttachments", task.addresses.iter().map(attachment).collect());
        insert_nonempty(&mut object, "AssignedGenericResources", generic::grant(&task.generic));
        insert_nonempty(&mut object, "SpecVersion", json!({ "Index": task.spec_version.0 }));
        if task.iteration > 0 {
            insert_nonempty(&mut object, "JobIteration", json!({ "Index": task.iteration }));
        }
        if task.relocate {
            insert_nonempty(&mut object, "Relocate", json!(true));
        }
        insert_nonempty(&mut object, "Failures", json!(task.failures));
        let mut status = Map::new();
        insert_nonempty(&mut status, "Timestamp", json!(rfc3339(task.status.at)));
        insert_nonempty(&mut status, "State", json!(task.status.state));
        insert_nonempty(&mut status, "Message", json!(task.status.message));
        insert_nonempty(&mut status, "Err", json!(task.status.error));
        insert_nonempty(&mut status, "Output", json!(task.status.output));
        if let Some(health) = &task.status.health {
            let seen = json!({ "Status": health.state, "Ready": health.ready, "Output": health.output });
            insert_nonempty(&mut status, "Health", seen);
        }
        if let Some(container) = &task.status.container {
            let mut seen = Map::new();
            insert_nonempty(&mut seen, "ContainerID", json!(task.id.to_string()));
            insert_nonempty(&mut seen, "PID", json!(container.pid));
            seen.insert("ExitCode".to_owned(), json!(container.exit_code));
            insert_nonempty(&mut seen, "Address", json!(container.address));
            seen.insert("OOMKilled".to_owned(), json!(container.oom_killed));
            status.insert("ContainerStatus".to_owned(), Value::Object(seen));
        }
        insert_nonempty(&mut status, "PortStatus", json!({ "Ports": spec::ports(&self.open_ports()) }));
        object.insert("Status".to_owned(), Value::Object(status));
        insert_nonempty(&mut object, "DesiredState", json!(task.desired));
        insert_nonempty(&mut object, "NotBefore", json!(task.not_before.map(rfc3339)));
        Value::Object(object)
    }
}
