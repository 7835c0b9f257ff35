//! Rows of `stack ls`.

use serde_json::{Value, json};

use super::Row;

/// A stack in a list.
pub(crate) struct StackRow {
    pub(crate) name: String,
    /// The number of services.
    pub(crate) services: usize,
}

impl Row for StackRow {
    const HEADINGS: &'static [&'static str] = &["NAME", "SERVICES"];

    fn id(&self) -> String {
        self.name.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        vec![self.name.clone(), self.services.to_string()]
    }

    fn json(&self) -> Value {
        json!({ "Name": self.name, "Services": self.services.to_string(), "Orchestrator": "Swarm" })
    }
}
