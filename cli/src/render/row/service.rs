//! Rows of `service ls`.

use cluster_client::ServiceView;
use cluster_client::diagnose::Health;
use cluster_types::image::without_pin;
use cluster_types::{ServiceMode, ServiceState};
use serde_json::{Value, json};

use super::{Row, ports, short_id};

/// A service in a list.
#[derive(Debug, Clone)]
pub(crate) struct ServiceRow(pub(crate) ServiceView);

/// Returns the word for people: the service's health, unless its update or its run says more.
pub(crate) fn state(view: &ServiceView) -> String {
    let is_steady = matches!(view.state(), ServiceState::Ok | ServiceState::Degraded | ServiceState::RolledBack | ServiceState::Running);
    match &view.health {
        Some(health) if is_steady && health.state != Health::Ok.as_str() => health.state.clone(),
        Some(health) if health.state == Health::Down.as_str() => format!("down, {}", stable_state(view)),
        _ => stable_state(view),
    }
}

/// Returns the state in JSON, whose values never change. It includes the progress of a running update.
fn stable_state(view: &ServiceView) -> String {
    let places = view.service.update.as_ref().map(|update| update.places).filter(|places| *places > 0);
    let all = places.unwrap_or_else(|| view.desired_tasks());
    let done = view.updated.min(all);
    match view.state() {
        state @ (ServiceState::Updating | ServiceState::RollingBack) => format!("{} {done}/{all}", state.as_str()),
        ServiceState::Ok if view.problem().is_some() => ServiceState::Degraded.as_str().to_owned(),
        state => state.as_str().to_owned(),
    }
}

impl ServiceRow {
    /// Formats the replica count as Docker does, including the completions of a job.
    fn replicas(&self) -> String {
        let running = self.0.running;
        let (completed, wanted) = self.0.completions;
        match self.0.spec().mode {
            ServiceMode::Replicated { .. } | ServiceMode::Global if completed > 0 => {
                format!("{running}/{0} ({completed}/{0} completed)", self.0.desired_tasks())
            }
            ServiceMode::Replicated { .. } | ServiceMode::Global => format!("{running}/{}", self.0.desired_tasks()),
            ServiceMode::ReplicatedJob { max_concurrent, .. } => format!("{running}/{max_concurrent} ({completed}/{wanted} completed)"),
            ServiceMode::GlobalJob => format!("{running}/{wanted} ({completed}/{wanted} completed)"),
        }
    }
}

impl Row for ServiceRow {
    const HEADINGS: &'static [&'static str] = &["ID", "NAME", "MODE", "REPLICAS", "STATE", "IMAGE", "PORTS"];

    fn id(&self) -> String {
        self.0.service.id.to_string()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let spec = self.0.spec();
        let most = spec.task.placement.max_per_node;
        let most = if most == 0 { String::new() } else { format!(" (max {most} per node)") };
        vec![
            short_id(&self.id(), no_trunc),
            spec.name.clone(),
            spec.mode.as_str().to_owned(),
            format!("{}{most}", self.replicas()),
            state(&self.0),
            without_pin(&spec.task.container.image).to_owned(),
            ports(&self.0.service.endpoint.ports),
        ]
    }

    fn json(&self) -> Value {
        let spec = self.0.spec();
        let mut object = json!({
            "ID": self.id(),
            "Name": spec.name,
            "Mode": spec.mode.as_str(),
            "Replicas": self.replicas(),
            "State": stable_state(&self.0),
            "Image": without_pin(&spec.task.container.image),
            "Ports": ports(&self.0.service.endpoint.ports),
        });
        if let Some(health) = &self.0.health {
            (object["Health"], object["Cause"], object["Problem"]) = (json!(health.state), json!(health.cause), json!(health.problem));
        }
        object
    }
}
