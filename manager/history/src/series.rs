//! Stores usage at three resolutions, and answers queries from the one that suits their range.

use std::collections::BTreeMap;
use std::io;

use cluster_api::pb::{self, SeriesKind};
use cluster_types::Timestamp;

use crate::journal::Journal;
use crate::{Frame, HOUR_MS, History, MINUTE_MS};

/// The interval between two samples.
pub const SAMPLE_INTERVAL_MS: u64 = 10_000;
/// The length of a frame in each of the usage journals.
const STEPS_MS: [u64; 3] = [SAMPLE_INTERVAL_MS, MINUTE_MS, HOUR_MS];
const DEFAULT_POINTS: u32 = 240;
const MAX_POINTS: u32 = 1_000;
/// The limit on the points of all series in a response.
const MAX_TOTAL_POINTS: usize = 250_000;

impl History {
    /// Stores the sample for the interval that starts at `start`, and the coarser frames that it completes.
    ///
    /// # Errors
    /// The data cannot be written.
    pub fn record_usage(&self, start: Timestamp, frame: &Frame) -> io::Result<()> {
        self.append(&self.usage[0], &[frame.pack(start.0)?])?;
        (1..STEPS_MS.len()).try_for_each(|tier| self.roll_up(tier, start.0 + SAMPLE_INTERVAL_MS))
    }

    /// Adds the frames up to `end_ms` that a tier lacks, from the next finer tier.
    fn roll_up(&self, tier: usize, end_ms: u64) -> io::Result<()> {
        let (journal, step) = (&self.usage[tier], STEPS_MS[tier]);
        let range = end_of(journal, step)?..end_ms - end_ms % step;
        let mut frames: BTreeMap<u64, Frame> = BTreeMap::new();
        let store = |(at_ms, frame): (u64, Frame)| self.append(journal, &[frame.pack(at_ms)?]);
        if !range.is_empty() {
            self.usage[tier - 1].scan(range, |record| {
                let at_ms = record.at_ms - record.at_ms % step;
                frames.extract_if(..at_ms, |_, _| true).try_for_each(store)?;
                for (key, point) in Frame::unpack(record, |kind, _| kind != SeriesKind::Replica)?.0 {
                    frames.entry(at_ms).or_default().0.entry(key).or_default().extend(&point);
                }
                Ok(())
            })?;
        }
        frames.into_iter().try_for_each(store)
    }

    /// Returns the series that have data in a range. The range is widened to whole stored frames.
    ///
    /// # Errors
    /// The files cannot be read, or the result is too large.
    pub fn query(&self, request: &pb::HistoryRequest, now: Timestamp) -> io::Result<Vec<pb::Series>> {
        let until = request.until_ms.map_or(now.0, |until| until.min(now.0));
        let points = u64::from(if request.points == 0 { DEFAULT_POINTS } else { request.points.min(MAX_POINTS) });
        let wanted_step = until.saturating_sub(request.since_ms).div_ceil(points).max(1);
        let tier = if request.kind() == SeriesKind::Replica { 0 } else { self.choose_tier(request.since_ms, wanted_step)? };
        let (start_ms, step_ms) = (request.since_ms - request.since_ms % STEPS_MS[tier], wanted_step.next_multiple_of(STEPS_MS[tier]));
        let index = |intervals: u64| u32::try_from(intervals).unwrap_or(u32::MAX);
        let empty =
            pb::Series { start_ms, step_ms, intervals: index(until.saturating_sub(start_ms).div_ceil(step_ms)), ..pb::Series::default() };
        let is_wanted = |kind, name: &String| kind == request.kind() && (request.names.is_empty() || request.names.contains(name));
        let (mut all, mut from) = (BTreeMap::new(), start_ms);
        // The finer tiers provide the most recent data, which is not rolled up yet.
        for tier in (0..=tier).rev() {
            let end = end_of(&self.usage[tier], STEPS_MS[tier])?;
            self.usage[tier].scan(from..until.min(end), |record| {
                for ((_, name), point) in Frame::unpack(record, is_wanted)?.0 {
                    let series = all.entry(name).or_insert_with_key(|name| pb::Series { name: name.clone(), ..empty.clone() });
                    series.points.entry(index((record.at_ms - start_ms) / step_ms)).or_default().extend(&point);
                }
                check_size(all.len() * empty.intervals as usize)
            })?;
            from = from.max(end);
        }
        Ok(all.into_values().collect())
    }

    /// Returns the coarsest tier that is fine enough, or a coarser one if only that has the start.
    fn choose_tier(&self, since_ms: u64, wanted_step: u64) -> io::Result<usize> {
        let mut tier = STEPS_MS.iter().rposition(|step| *step <= wanted_step).unwrap_or(0);
        for (coarser, step) in STEPS_MS.into_iter().enumerate().skip(tier + 1) {
            let first = self.usage[tier].span()?.map_or(u64::MAX, |span| span.start);
            if since_ms < first {
                self.usage[coarser].scan(since_ms - since_ms % step..first - first % step, |_| {
                    tier = coarser;
                    Ok(())
                })?;
            }
        }
        Ok(tier)
    }
}

/// Returns the end of a journal's last frame.
fn end_of(journal: &Journal, step: u64) -> io::Result<u64> {
    Ok(journal.span()?.map_or(0, |span| span.end.next_multiple_of(step)))
}

fn check_size(points: usize) -> io::Result<()> {
    if points <= MAX_TOTAL_POINTS {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::InvalidInput,
        format!("the result has more than {MAX_TOTAL_POINTS} points; request fewer points or series"),
    ))
}
