//! Rows of `service history`.

use cluster_client::{ServiceView, rfc3339, scaling};
use cluster_types::{Revision, Scaling, Timestamp};
use serde_json::{Value, json};

use super::Row;
use crate::render::age;

/// A revision of a service.
#[derive(Debug, Clone)]
pub(crate) struct RevisionRow {
    revision: Revision,
    image: String,
    current: bool,
    now: Timestamp,
}

impl RevisionRow {
    /// Returns the rows of a service's history, newest first.
    pub(crate) fn rows(view: &ServiceView, now: Timestamp) -> Vec<Self> {
        let row = |revision: &Revision| Self {
            revision: revision.clone(),
            image: view.images.get(&revision.spec_version).cloned().unwrap_or_default(),
            current: revision.spec_version == view.service.spec_version,
            now,
        };
        view.service.history.iter().rev().map(row).collect()
    }
}

impl Row for RevisionRow {
    const HEADINGS: &'static [&'static str] = &["REVISION", "WHEN", "BY", "IMAGE", "RESTORES", "MESSAGE"];

    fn id(&self) -> String {
        self.revision.number.to_string()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let Revision { number, at, author, restores, scaled, .. } = &self.revision;
        let scaled = scaled.as_ref().map(|scaling| self::scaled(scaling, self.now));
        vec![
            format!("{number}{}", if self.current { " *" } else { "" }),
            age::ago(*at, self.now),
            author.by.clone(),
            short_pin(&self.image),
            restores.map(|number| number.to_string()).unwrap_or_default(),
            author.message.lines().map(str::to_owned).chain(scaled).collect::<Vec<_>>().join("; "),
        ]
    }

    fn json(&self) -> Value {
        let Revision { number, spec_version, at, author, restores, scaled } = &self.revision;
        json!({
            "Revision": number,
            "SpecVersion": spec_version.0,
            "CreatedAt": rfc3339(*at),
            "By": author.by,
            "Message": author.message,
            "Image": self.image,
            "Restores": restores,
            "Current": self.current,
            "Scaled": scaled.as_ref().map(scaling),
        })
    }
}

/// Shortens the digest of a pinned image. The digest is kept rather than dropped, because revisions
/// with the same tag differ only by digest.
pub(crate) fn short_pin(image: &str) -> String {
    match image.split_once("@sha256:") {
        Some((name, digest)) => format!("{name}@{}", digest.get(..12).unwrap_or(digest)),
        None => image.to_owned(),
    }
}

/// Formats a scaling change, such as `scaled to 5 by operator, 2 minutes ago: MESSAGE`.
pub(crate) fn scaled(scaling: &Scaling, now: Timestamp) -> String {
    let Scaling { tasks, at, author } = scaling;
    let why =
        if author.message.is_empty() { String::new() } else { format!(": {}", author.message.lines().collect::<Vec<_>>().join("; ")) };
    format!("scaled to {tasks} by {}, {}{why}", author.by, age::ago(*at, now).to_lowercase())
}
