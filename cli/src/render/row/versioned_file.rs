//! Rows of `secret ls` and `config ls`.

use cluster_client::{Resource as _, VersionedFileResource, VersionedFileView, rfc3339};
use cluster_types::bytes::format_bytes;
use serde_json::{Value, json};

use super::{Row, short_id};
use crate::render::age;

impl<K: VersionedFileResource> Row for VersionedFileView<K> {
    const HEADINGS: &'static [&'static str] = &["ID", "NAME", "VERSION", "SIZE", "CREATED", "UPDATED", "USED BY"];
    const ELASTIC: &'static str = "USED BY";

    fn id(&self) -> String {
        self.named.id.to_string()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let now = age::now();
        let (created, updated) = (age::ago(self.named.meta.created, now), age::ago(self.named.meta.updated, now));
        let user =
            |(name, has): &(String, u64)| if *has == self.latest_version() { name.clone() } else { format!("{name} (version {has})") };
        let users: Vec<String> = self.users.iter().map(user).collect();
        let (version, size) = (self.latest_version().to_string(), format_bytes(self.size()));
        vec![short_id(&self.id(), no_trunc), self.name().to_owned(), version, size, created, updated, users.join(", ")]
    }

    fn json(&self) -> Value {
        json!({
            "ID": self.id(),
            "Name": self.named.name,
            "Labels": self.named.labels,
            "CurrentVersion": self.latest_version(),
            "Size": self.size(),
            "CreatedAt": rfc3339(self.named.meta.created),
            "UpdatedAt": rfc3339(self.named.meta.updated),
            "Services": self.users.iter().map(|(name, _)| name).collect::<Vec<_>>(),
        })
    }
}
