//! Reads the history of usage and requests, and renders it as JSON.

use cluster_api::pb::{self, HistoryPoint};
use cluster_types::Timestamp;
use futures::TryStreamExt as _;
use serde_json::{Value, json};

use crate::{Client, Failure, rfc3339};

/// The history of a node, service, replica or route.
#[derive(Debug, Clone, PartialEq)]
pub struct SeriesView {
    /// The name of what was measured.
    pub name: String,
    /// The start of the first interval.
    pub start: Timestamp,
    /// The length of each interval.
    pub step_ms: u64,
    /// The point of each interval, or `None` for a gap.
    pub points: Vec<Option<HistoryPoint>>,
    /// The whole range as one point.
    pub total: HistoryPoint,
}

/// Returns the series that have data in the requested range, ordered by name.
pub async fn query(client: &Client, request: pb::HistoryRequest) -> Result<Vec<SeriesView>, Failure> {
    Ok(client.read(client.history().query(request)).await?.map_ok(SeriesView::from).try_collect().await?)
}

impl From<pb::Series> for SeriesView {
    fn from(mut series: pb::Series) -> Self {
        let points: Vec<_> = (0..series.intervals).map(|index| series.points.remove(&index)).collect();
        let mut total = HistoryPoint::default();
        points.iter().flatten().for_each(|point| total.extend(point));
        Self { name: series.name, start: Timestamp(series.start_ms), step_ms: series.step_ms, points, total }
    }
}

impl SeriesView {
    /// Renders the series as JSON. A gap is `null`.
    #[must_use]
    pub fn json(&self) -> Value {
        json!({
            "Name": self.name,
            "Start": rfc3339(self.start),
            "StepSeconds": self.step_ms / 1_000,
            "Total": point_json(&self.total),
            "Points": self.points.iter().map(|point| point.as_ref().map(point_json)).collect::<Vec<_>>(),
        })
    }
}

fn point_json(point: &HistoryPoint) -> Value {
    let responses = point.responses();
    let percentile = |percent| responses.estimate_percentile(percent).map(|latency| latency.as_secs_f64());
    json!({
        "Seconds": point.covered_ms as f64 / 1e3,
        "CPUs": point.cpus(),
        "PeakCPUs": point.peak_millicpus as f64 / 1e3,
        "MemoryBytes": point.memory,
        "PeakMemoryBytes": point.peak_memory,
        "ReceivedBytes": point.received,
        "SentBytes": point.sent,
        "ReadBytes": point.read,
        "WrittenBytes": point.written,
        "DiskUsedBytes": point.disk_used,
        "DiskSizeBytes": point.disk_size,
        "Requests": responses.count(),
        "Errors": responses.errors(),
        "P50Seconds": percentile(50),
        "P95Seconds": percentile(95),
        "P99Seconds": percentile(99),
    })
}
