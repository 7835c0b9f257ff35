//! Rows of `token ls`.

use cluster_client::{TokenView, rfc3339};
use cluster_types::Timestamp;
use serde_json::{Value, json};

use super::{Row, short_id};
use crate::render::age;

impl Row for TokenView {
    const HEADINGS: &'static [&'static str] = &["ID", "NAME", "ROLE", "CREATED", "EXPIRES", "STACKS", "DOMAINS", "IMAGES"];
    const OPTIONAL: &'static [&'static str] = &["STACKS", "DOMAINS", "IMAGES"];

    fn id(&self) -> String {
        self.named.id.to_string()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let now = age::now();
        let ends = |end: Timestamp| if end <= now { "expired".to_owned() } else { format!("in {}", age::humanize(end.since(now))) };
        let ends = self.permit.expires.map_or_else(|| "when removed".to_owned(), ends);
        let created = age::ago(self.named.meta.created, now);
        let limits = self.permit.limits.clone().unwrap_or_default();
        let cells = [short_id(&self.id(), no_trunc), self.name().to_owned(), self.permit.access.to_string(), created, ends];
        let stacks = limits.stacks.join(", ") + if limits.previews_only { " (previews only)" } else { "" };
        cells.into_iter().chain([stacks, limits.domains.join(", "), limits.images.join(", ")]).collect()
    }

    fn json(&self) -> Value {
        json!({
            "ID": self.id(),
            "Name": self.named.name,
            "Role": self.permit.access,
            "CreatedAt": rfc3339(self.named.meta.created),
            "ExpiresAt": self.permit.expires.map(rfc3339),
            "Stacks": self.permit.limits.as_ref().map(|limits| &limits.stacks),
            "Domains": self.permit.limits.as_ref().map(|limits| &limits.domains),
            "Images": self.permit.limits.as_ref().map(|limits| &limits.images),
            "PreviewsOnly": self.permit.limits.as_ref().is_some_and(|limits| limits.previews_only),
        })
    }
}
