//! Rows of `top --since`, with sparklines.

use cluster_api::pb::HistoryPoint;
use cluster_client::history::SeriesView;
use cluster_types::bytes::format_bytes;
use serde_json::Value;

use super::Row;

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The mark of an interval without data.
const GAP: char = '·';

/// The history of a node, service or replica.
pub(crate) struct UsageHistoryRow(pub(crate) SeriesView);

/// The history of a route.
pub(crate) struct RouteHistoryRow(pub(crate) SeriesView);

impl Row for UsageHistoryRow {
    const HEADINGS: &'static [&'static str] =
        &["NAME", "CPU", "AVG", "PEAK", "MEMORY", "PEAK", "NET IN / OUT", "DISK READ / WRITE", "STORAGE"];
    const OPTIONAL: &'static [&'static str] = &["STORAGE"];

    fn id(&self) -> String {
        self.0.name.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let SeriesView { points, total, .. } = &self.0;
        let pair = |one, other| format!("{} / {}", format_bytes(one), format_bytes(other));
        vec![
            self.id(),
            sparkline(points, HistoryPoint::cpus),
            format!("{:.1}%", total.cpus() * 100.0),
            format!("{:.1}%", total.peak_millicpus as f64 / 10.0),
            sparkline(points, |point| point.peak_memory as f64),
            format_bytes(total.peak_memory),
            pair(total.received, total.sent),
            pair(total.read, total.written),
            if total.disk_size == 0 { String::new() } else { pair(total.disk_used, total.disk_size) },
        ]
    }

    fn json(&self) -> Value {
        self.0.json()
    }
}

impl Row for RouteHistoryRow {
    const HEADINGS: &'static [&'static str] = &["ROUTE", "REQUESTS", "TOTAL", "ERRORS", "TOTAL", "LATENCY", "P95"];

    fn id(&self) -> String {
        self.0.name.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let SeriesView { points, total, .. } = &self.0;
        let latency_ms = |point: &HistoryPoint| point.responses().estimate_percentile(95).map(|latency| latency.as_secs_f64() * 1e3);
        vec![
            self.id(),
            sparkline(points, |point| point.rate(point.responses().count())),
            total.responses().count().to_string(),
            sparkline(points, |point| point.rate(point.responses().errors())),
            total.responses().errors().to_string(),
            sparkline(points, |point| latency_ms(point).unwrap_or_default()),
            latency_ms(total).map(|latency| format!("{latency:.0}ms")).unwrap_or_default(),
        ]
    }

    fn json(&self) -> Value {
        self.0.json()
    }
}

/// Draws one bar for each point, on a scale from zero to the highest value. Only zero gets the lowest bar.
fn sparkline(points: &[Option<HistoryPoint>], value: impl Fn(&HistoryPoint) -> f64) -> String {
    let highest = points.iter().flatten().map(&value).fold(0.0, f64::max);
    let bar = |point| BARS[(0..7).filter(|level| value(point) * 7.0 > highest * f64::from(*level)).count()];
    points.iter().map(|point| point.as_ref().map_or(GAP, bar)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sparkline_distinguishes_gaps_zeros_and_small_values() {
        let points =
            [Some(0), Some(1), None, Some(50), Some(100)].map(|memory| memory.map(|memory| HistoryPoint { memory, ..Default::default() }));
        assert_eq!(sparkline(&points, |point| point.memory as f64), "▁▂·▅█");
        assert_eq!(sparkline(&points, |_| 0.0), "▁▁·▁▁");
    }
}
