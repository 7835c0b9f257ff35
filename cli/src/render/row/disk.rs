//! Rows of `system df`: one per category, or one per item.

use cluster_api::pb;
use cluster_types::ImageRef;
use cluster_types::bytes::format_bytes;
use serde_json::{Value, json};

use super::{Row, short_id};

/// The disk usage of one category on a host.
#[derive(Debug, Clone)]
pub(crate) struct DiskSummaryRow {
    host: String,
    name: String,
    total: usize,
    active: usize,
    size: u64,
    reclaimable: u64,
}

impl DiskSummaryRow {
    pub(crate) fn new(host: &str, part: &pb::DiskPart) -> Self {
        let active = part.things.iter().filter(|thing| thing.active).count();
        let (name, total, size) = (part.name.clone(), part.things.len(), part.size);
        Self { host: host.to_owned(), name, total, active, size, reclaimable: part.reclaimable }
    }

    /// Formats the reclaimable size, with its percentage unless the total is zero.
    fn reclaimable(&self) -> String {
        let bytes = format_bytes(self.reclaimable);
        match self.reclaimable.saturating_mul(100).checked_div(self.size) {
            Some(share) => format!("{bytes} ({share}%)"),
            None => bytes,
        }
    }
}

impl Row for DiskSummaryRow {
    const HEADINGS: &'static [&'static str] = &["NODE", "TYPE", "TOTAL", "ACTIVE", "SIZE", "RECLAIMABLE"];
    const OPTIONAL: &'static [&'static str] = &["NODE"];

    fn id(&self) -> String {
        self.name.clone()
    }

    fn cells(&self, _no_trunc: bool) -> Vec<String> {
        let (total, active) = (self.total.to_string(), self.active.to_string());
        vec![self.host.clone(), self.name.clone(), total, active, format_bytes(self.size), self.reclaimable()]
    }

    /// Returns the numbers as strings, to match the Docker client's output.
    fn json(&self) -> Value {
        json!({
            "Node": self.host,
            "Type": self.name,
            "TotalCount": self.total.to_string(),
            "Active": self.active.to_string(),
            "Size": format_bytes(self.size),
            "Reclaimable": self.reclaimable(),
        })
    }
}

/// The disk usage of one item on a host.
#[derive(Debug, Clone)]
pub(crate) struct DiskItemRow {
    host: String,
    kind: String,
    thing: pb::DiskThing,
}

impl DiskItemRow {
    pub(crate) fn new(host: &str, part: &pb::DiskPart, thing: &pb::DiskThing) -> Self {
        Self { host: host.to_owned(), kind: part.name.clone(), thing: thing.clone() }
    }

    /// Returns the name, with image references in their short form.
    fn name(&self) -> String {
        let familiar = |name: &str| name.parse::<ImageRef>().map_or_else(|_| name.to_owned(), |name| name.familiar());
        match self.kind.as_str() {
            "Images" if !self.thing.name.is_empty() => self.thing.name.split(',').map(familiar).collect::<Vec<_>>().join(","),
            _ => self.thing.name.clone(),
        }
    }
}

impl Row for DiskItemRow {
    const HEADINGS: &'static [&'static str] = &["NODE", "TYPE", "ID", "NAME", "SIZE", "ACTIVE"];
    const OPTIONAL: &'static [&'static str] = &["NODE"];
    const ELASTIC: &'static str = "NAME";

    fn id(&self) -> String {
        self.thing.id.clone()
    }

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        let id = if no_trunc { &self.thing.id } else { self.thing.id.trim_start_matches("sha256:") };
        let active = if self.thing.active { "yes" } else { "" }.to_owned();
        vec![self.host.clone(), self.kind.clone(), short_id(id, no_trunc), self.name(), format_bytes(self.thing.size), active]
    }

    fn json(&self) -> Value {
        json!({
            "Node": self.host,
            "Type": self.kind,
            "ID": self.thing.id,
            "Name": self.name(),
            "Size": format_bytes(self.thing.size),
            "Active": self.thing.active,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::output::ListFlags;

    #[test]
    fn disk_usage_has_a_node_column_only_when_rows_name_a_node() {
        let thing =
            |name: &str, active| pb::DiskThing { id: format!("sha256:{}", "a".repeat(64)), name: name.to_owned(), size: 2048, active };
        let things = vec![thing("docker.io/library/web:1,docker.io/shop/web:2", true), thing("", false)];
        let part = pb::DiskPart { name: "Images".to_owned(), size: 3072, reclaimable: 1024, things };
        let list = ListFlags::default();
        assert_eq!(
            list.text(&[DiskSummaryRow::new("", &part)], None),
            "TYPE     TOTAL   ACTIVE   SIZE    RECLAIMABLE\nImages   2       1        3 KiB   1 KiB (33%)\n"
        );
        assert!(list.text(&[DiskSummaryRow::new("w1", &part)], None).starts_with("NODE   TYPE"));
        let rows: Vec<DiskItemRow> = part.things.iter().map(|thing| DiskItemRow::new("", &part, thing)).collect();
        assert!(list.text(&rows, None).contains("Images   aaaaaaaaaaaa   web:1,shop/web:2   2 KiB   yes\n"));
        let empty = pb::DiskPart { name: "Containers".to_owned(), ..pb::DiskPart::default() };
        assert_eq!(DiskSummaryRow::new("", &empty).json()["Reclaimable"], "0 B");
    }
}
