//! Rows of `image ls`: one per image name.

use cluster_api::pb;
use cluster_client::rfc3339;
use cluster_types::bytes::format_bytes;
use cluster_types::{ImageRef, REGISTRY_PORT, Timestamp};
use serde_json::{Value, json};

use super::Row;
use crate::render::age;

/// Docker's placeholder for a missing repository or tag.
const UNNAMED: &str = "<none>";

/// An image under one of its names.
#[derive(Debug, Clone)]
pub(crate) struct ImageRow {
    repository: String,
    tag: String,
    digest: String,
    id: String,
    created: Timestamp,
    size: u64,
    /// The hosts that store the image for the cluster.
    hosts: Vec<String>,
    services: Vec<String>,
    now: Timestamp,
}

impl ImageRow {
    /// Returns the rows for `images`, sorted by name.
    pub(crate) fn rows(images: Vec<pb::Image>, now: Timestamp) -> Vec<Self> {
        let mut rows: Vec<Self> = images.iter().flat_map(|image| Self::of(image, now)).collect();
        rows.sort_by(|a, b| (&a.repository, &a.tag, &a.id).cmp(&(&b.repository, &b.tag, &b.id)));
        rows
    }

    /// Returns the rows for local and cluster images, sorted by name. An image that exists both
    /// locally and in the cluster gets a single row.
    pub(crate) fn merged(images: Vec<pb::Image>, kept: Vec<pb::KeptImage>, now: Timestamp) -> Vec<Self> {
        let mut rows = Self::rows(images, now);
        for kept in kept {
            let name = if kept.loose { format!("localhost:{REGISTRY_PORT}/{}", kept.name) } else { kept.name.clone() };
            let (repository, tag) = split_reference(&name);
            let (hosts, services) = (kept.nodes, kept.services);
            // An image pulled for a service has no local tag, so it is identified by its digest.
            let is_it = |row: &mut Self| {
                row.digest == kept.digest
                    && (row.name() == name || row.name() == kept.name || (row.tag == UNNAMED && row.repository == repository))
            };
            let here = rows.extract_if(.., is_it).next();
            let (created, size) = here.map_or((Timestamp(kept.pushed_ms), kept.size), |row| (row.created, row.size));
            rows.push(Self { repository, tag, digest: kept.digest, id: kept.id, created, size, hosts, services, now });
        }
        rows.sort_by(|a, b| (&a.repository, &a.tag, &a.id).cmp(&(&b.repository, &b.tag, &b.id)));
        rows
    }

    fn of(image: &pb::Image, now: Timestamp) -> Vec<Self> {
        let row = |(repository, tag)| Self {
            repository,
            tag,
            digest: image.digest.clone(),
            id: image.id.clone(),
            created: Timestamp(image.created_ms),
            size: image.size,
            hosts: Vec::new(),
            services: Vec::new(),
            now,
        };
        let none = || UNNAMED.to_owned();
        if image.names.is_empty() {
            return vec![row((none(), none()))];
        }
        image.names.iter().map(|name| row(split_reference(name))).collect()
    }

    /// Returns the name used in messages, such as `web:1.9`.
    pub(crate) fn name(&self) -> String {
        format!("{}:{}", self.repository, self.tag)
    }
}

/// Splits an image name into its short repository name and its tag.
fn split_reference(name: &str) -> (String, String) {
    let familiar = name.parse::<ImageRef>().map_or_else(|_| name.to_owned(), |name| name.familiar());
    let named = familiar.split('@').next().unwrap_or(&familiar);
    match named.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')) {
        Some((repository, tag)) => (repository.to_owned(), tag.to_owned()),
        None => (named.to_owned(), UNNAMED.to_owned()),
    }
}

impl Row for ImageRow {
    const HEADINGS: &'static [&'static str] = &["REPOSITORY", "TAG", "IMAGE ID", "CREATED", "SIZE", "HOSTS", "SERVICES"];
    const OPTIONAL: &'static [&'static str] = &["HOSTS", "SERVICES"];

    fn id(&self) -> String {
        self.id.clone()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let id = if no_trunc { self.id.clone() } else { self.id.trim_start_matches("sha256:").chars().take(12).collect() };
        let (created, size) = (age::ago(self.created, self.now), format_bytes(self.size));
        vec![self.repository.clone(), self.tag.clone(), id, created, size, self.hosts.join(","), self.services.join(",")]
    }

    fn json(&self) -> Value {
        json!({
            "ID": self.id,
            "Repository": self.repository,
            "Tag": self.tag,
            "Digest": self.digest,
            "CreatedAt": rfc3339(self.created),
            "CreatedSince": age::ago(self.created, self.now),
            "Size": format_bytes(self.size),
            "Hosts": self.hosts,
            "Services": self.services,
        })
    }
}
