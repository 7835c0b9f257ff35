//! Rows of `image history`: one per build step.

use cluster_types::Timestamp;
use cluster_types::bytes::format_bytes;
use serde_json::{Value, json};

use super::Row;
use crate::render::age;

/// One step in an image's history.
#[derive(Debug, Clone)]
pub(crate) struct ImageHistoryRow {
    /// The ID of the resulting image, if known.
    pub(crate) image: String,
    created: String,
    what: String,
    size: u64,
    comment: String,
    now: Timestamp,
}

impl ImageHistoryRow {
    /// Creates a row from an entry of the `history` array in an image config.
    pub(crate) fn new(step: &Value, size: u64, now: Timestamp) -> Self {
        let text = |name: &str| step[name].as_str().unwrap_or_default().to_owned();
        let (created, what, comment) = (text("created"), text("created_by"), text("comment"));
        Self { image: "<missing>".to_owned(), created, what, size, comment, now }
    }

    fn since(&self) -> String {
        let time = self.created.parse::<jiff::Timestamp>().ok().and_then(|time| u64::try_from(time.as_millisecond()).ok());
        time.map_or_else(|| "N/A".to_owned(), |time| age::ago(Timestamp(time), self.now))
    }
}

impl Row for ImageHistoryRow {
    const HEADINGS: &'static [&'static str] = &["IMAGE", "CREATED", "CREATED BY", "SIZE", "COMMENT"];
    const ELASTIC: &'static str = "CREATED BY";

    fn id(&self) -> String {
        self.image.clone()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let image = if no_trunc { self.image.clone() } else { self.image.trim_start_matches("sha256:").chars().take(12).collect() };
        vec![image, self.since(), self.what.clone(), format_bytes(self.size), self.comment.clone()]
    }

    fn json(&self) -> Value {
        json!({
            "ID": self.image,
            "CreatedAt": self.created,
            "CreatedSince": self.since(),
            "CreatedBy": self.what,
            "Size": format_bytes(self.size),
            "Comment": self.comment,
        })
    }
}
