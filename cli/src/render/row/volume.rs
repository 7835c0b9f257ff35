//! Rows of `volume ls`.

use cluster_api::pb;
use cluster_client::{VolumeView, rfc3339};
use cluster_types::bytes::format_bytes;
use serde_json::{Value, json};

use super::Row;
use crate::render::age;

impl Row for VolumeView {
    const HEADINGS: &'static [&'static str] = &["VOLUME NAME", "NODE", "SIZE", "STANDBY", "BACKUP", "VERIFIED", "USED BY"];
    const OPTIONAL: &'static [&'static str] = &["STANDBY", "BACKUP", "VERIFIED"];
    const ELASTIC: &'static str = "USED BY";

    /// Returns the name, because Docker identifies volumes by name only.
    fn id(&self) -> String {
        self.reference()
    }

    fn cells(&self, _no_trunc: bool) -> Vec<String> {
        let size = self.size.as_ref().map(|usage| format!("{}{}", if usage.is_partial { ">" } else { "" }, format_bytes(usage.size)));
        let place = match (&self.volume.node, self.volume.options.get("device")) {
            (Some(_), _) if !self.moves_to.is_empty() => format!("{} -> {}", self.node_hostname, self.moves_to),
            (Some(_), _) if !self.node_hostname.is_empty() => self.node_hostname.clone(),
            (Some(_), _) => "(removed)".to_owned(),
            (None, device) => device.cloned().unwrap_or_default(),
        };
        let users = if self.users.is_empty() { self.services.iter().map(|name| format!("({name})")).collect() } else { self.users.clone() };
        let users = match (self.is_standalone, self.is_found) {
            (true, _) => "(standalone containers)".to_owned(),
            (_, true) => "(found; see `cluster status`)".to_owned(),
            _ => users.join(", "),
        };
        let size = if self.volume.is_missing { Some("missing".to_owned()) } else { size };
        let [backup, verified] = [self.last_backup, self.last_verified].map(|at| at.map(|at| age::ago(at, age::now())).unwrap_or_default());
        vec![
            self.named.name.clone(),
            place,
            size.unwrap_or_default(),
            self.standby.as_ref().map(standby).unwrap_or_default(),
            backup,
            verified,
            users,
        ]
    }

    /// Returns the labels as one string, to match the Docker client's output.
    fn json(&self) -> Value {
        json!({
            "ID": if self.is_recorded() { self.named.id.to_string() } else { String::new() },
            "Name": self.named.name,
            "Driver": self.driver(),
            "Scope": if self.volume.each_node || !self.is_recorded() { "local" } else { "global" },
            "Labels": self.named.labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(","),
            "CreatedAt": if self.is_recorded() { rfc3339(self.named.meta.created) } else { String::new() },
            "Node": self.node_hostname,
            "Size": self.size.as_ref().map(|usage| usage.size),
            "Tasks": self.users,
            "Services": self.services,
            "Standalone": self.is_standalone,
            "Found": self.is_found,
            "Missing": self.volume.is_missing,
            "LastBackup": self.last_backup.map(rfc3339),
            "LastVerifiedBackup": self.last_verified.map(rfc3339),
            "Standby": self.standby_json(),
        })
    }
}

/// Returns a text such as `worker2 (current, lag 3s)`.
fn standby(standby: &pb::Standby) -> String {
    let lag = standby.lag_ms.map(|ms| format!(", lag {}s", ms.div_ceil(1_000))).unwrap_or_default();
    format!("{} ({}{lag})", standby.node_hostname, standby.state).trim_start().to_owned()
}
