//! Rows of `context docker ls`.

use cluster_client::rfc3339;
use cluster_docker_api::listeners::Client;
use cluster_types::Timestamp;
use serde_json::{Value, json};

use super::Row;
use crate::render::age;

impl Row for Client {
    const HEADINGS: &'static [&'static str] = &["NAME", "HOST", "ACCESS", "CREATED", "EXPIRES"];

    fn id(&self) -> String {
        self.name.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let now = age::now();
        let ends = |end: Timestamp| if end <= now { "expired".to_owned() } else { format!("in {}", age::humanize(end.since(now))) };
        let ends = self.expires.map_or_else(|| "when revoked".to_owned(), ends);
        vec![self.name.clone(), self.host.clone(), access(self).to_owned(), age::ago(self.created, now), ends]
    }

    fn json(&self) -> Value {
        let (created, expires) = (rfc3339(self.created), self.expires.map(rfc3339));
        json!({ "Name": self.name, "Host": self.host, "Access": access(self), "CreatedAt": created, "ExpiresAt": expires })
    }
}

fn access(client: &Client) -> &'static str {
    if client.read_only { "read" } else { "full" }
}
