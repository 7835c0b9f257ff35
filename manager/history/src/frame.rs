//! The points of all series in one interval.

use std::collections::BTreeMap;
use std::io;

use cluster_api::pb::history_frame::Row;
use cluster_api::pb::{self, HistoryPoint, SeriesKind};
use prost::Message as _;

use crate::segment::{self, Record};

/// The most series of one kind that are stored. The first names in alphabetical order are kept.
const MAX_SERIES_PER_KIND: usize = 5_000;

/// The points of one interval, by the kind and name of their series.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Frame(pub BTreeMap<(SeriesKind, String), HistoryPoint>);

impl Frame {
    /// Returns the names and points of the series of one kind.
    pub fn of_kind(&self, kind: SeriesKind) -> impl Iterator<Item = (&String, &HistoryPoint)> {
        self.0.iter().filter(move |(key, _)| key.0 == kind).map(|(key, point)| (&key.1, point))
    }

    pub(crate) fn pack(&self, at_ms: u64) -> io::Result<Record> {
        let rows = [SeriesKind::Node, SeriesKind::Service, SeriesKind::Route, SeriesKind::Replica].into_iter().flat_map(|kind| {
            let series = self.of_kind(kind).take(MAX_SERIES_PER_KIND);
            series.map(move |(name, point)| Row { kind: kind.into(), name: name.clone(), point: point.encode_to_vec() })
        });
        segment::Packer::new()?.pack((at_ms, 0), &pb::HistoryFrame { rows: rows.collect() })
    }

    /// Reads the wanted series from a record. Kinds that a later version added are skipped.
    pub(crate) fn unpack(record: &Record, is_wanted: impl Fn(SeriesKind, &String) -> bool) -> io::Result<Self> {
        let mut frame = Self::default();
        for row in segment::unpack::<pb::HistoryFrame>(record)?.rows {
            if let Some(kind) = SeriesKind::try_from(row.kind).ok().filter(|kind| is_wanted(*kind, &row.name)) {
                frame.0.insert((kind, row.name), HistoryPoint::decode(row.point.as_slice())?);
            }
        }
        Ok(frame)
    }
}
