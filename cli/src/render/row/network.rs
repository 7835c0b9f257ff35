//! Rows of `network ls`.

use cluster_client::{NETWORK_DRIVER as DRIVER, NETWORK_SCOPE as SCOPE, NetworkView, rfc3339};
use serde_json::{Value, json};

use super::{Row, short_id};

impl Row for NetworkView {
    const HEADINGS: &'static [&'static str] = &["NETWORK ID", "NAME", "DRIVER", "SCOPE", "SUBNET"];

    fn id(&self) -> String {
        self.network.id.to_string()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        vec![short_id(&self.id(), no_trunc), self.name().to_owned(), DRIVER.to_owned(), SCOPE.to_owned(), self.network.subnet.to_string()]
    }

    /// Returns booleans and labels as strings, to match the Docker client's output.
    fn json(&self) -> Value {
        let spec = &self.network.spec;
        json!({
            "ID": self.id(),
            "Name": spec.name,
            "Driver": DRIVER,
            "Scope": SCOPE,
            "IPv4": "true",
            "IPv6": "false",
            "Internal": spec.internal.to_string(),
            "Labels": spec.labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(","),
            "CreatedAt": rfc3339(self.network.meta.created),
            "Subnet": self.network.subnet,
        })
    }
}
