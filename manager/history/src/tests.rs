//! Tests of the stored history: resolutions, limits, damage and copying between managers.

use std::ops::Range;

use cluster_api::pb::{HistoryPoint, SeriesKind};

use super::*;

const START_MS: u64 = 20_000 * DAY_MS;

fn at(sample: u64) -> Timestamp {
    Timestamp(START_MS + sample * SAMPLE_INTERVAL_MS)
}

/// Records samples that each have one microsecond of CPU time, and their number as the memory.
fn record(history: &History, samples: Range<u64>) {
    for sample in samples {
        let point = HistoryPoint { covered_ms: 10_000, cpu_us: 1, memory: sample, peak_memory: sample, ..HistoryPoint::default() };
        history.record_usage(at(sample), &Frame([((SeriesKind::Node, "m1".to_owned()), point)].into())).unwrap();
    }
}

fn query(history: &History, samples: Range<u64>, points: u32) -> pb::Series {
    let request = pb::HistoryRequest { since_ms: at(samples.start).0, points, ..Default::default() };
    history.query(&request, at(samples.end)).unwrap().pop().unwrap_or_default()
}

fn samples_in(series: &pb::Series) -> u64 {
    series.points.values().map(|point| point.cpu_us).sum()
}

/// Copies what `to` lacks, and returns the number of records that were sent.
fn copy(from: &History, to: &History) -> usize {
    let mut sent = 0;
    let receive = |batch: pb::HistoryRecords| {
        sent += batch.records.len();
        to.merge(&batch)
    };
    from.missing(&to.inventory().unwrap(), receive).unwrap();
    sent
}

fn event(index: u64, author: Option<&str>) -> pb::Event {
    let facts = author.map(|author| (AUTHOR_ATTRIBUTE.to_owned(), author.to_owned())).into_iter().collect();
    pb::Event { place: Some(pb::EventPlace { index, event: 0 }), at_ms: START_MS, facts, ..Default::default() }
}

fn events(history: &History) -> Vec<pb::Event> {
    let mut all = Vec::new();
    let collect = |events| {
        all.extend(events);
        Ok(())
    };
    history.scan_events(Timestamp(0), collect).unwrap();
    all
}

#[test]
fn every_resolution_has_the_same_totals_and_peaks() {
    let directory = tempfile::tempdir().unwrap();
    let history = History::new(directory.path());
    record(&history, 0..300);
    record(&history, 420..800);
    for (points, step_ms, filled) in [(800, 10_000, 680), (133, 120_000, 57), (2, 2 * HOUR_MS, 2)] {
        let series = query(&history, 0..800, points);
        assert_eq!((series.step_ms, series.points.len(), samples_in(&series)), (step_ms, filled, 680));
        assert_eq!(series.points.values().map(|point| point.peak_memory).max(), Some(799));
    }
    for (days, step_ms, samples) in [(6, MINUTE_MS, 600), (399, HOUR_MS, 600), (408, 0, 0)] {
        history.expire(Timestamp(START_MS + days * DAY_MS)).unwrap();
        let series = query(&history, 0..720, 720);
        assert_eq!((series.step_ms, samples_in(&series)), (step_ms, samples), "after {days} days");
    }
}

#[test]
fn managers_fill_their_gaps_and_damage_from_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let open = |name| History::new(&directory.path().join(name));
    let (one, other) = (open("one"), open("other"));
    record(&one, 0..12);
    record(&other, 12..24);
    copy(&other, &one);
    copy(&one, &other);
    assert_eq!([&one, &other].map(|history| samples_in(&query(history, 0..30, 30))), [24, 24]);
    record(&one, 24..25);
    assert_eq!([copy(&other, &one), copy(&one, &other), copy(&one, &other)], [0, 1, 0]);

    let path = directory.path().join(format!("one/usage-10s/{START_MS}"));
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[200] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let one = open("one");
    assert!(samples_in(&query(&one, 0..30, 30)) < 10);
    copy(&other, &one);
    assert_eq!(query(&open("one"), 0..30, 30), query(&other, 0..30, 30));
}

#[test]
fn a_difference_at_the_end_of_a_long_segment_does_not_copy_all_of_it() {
    let directory = tempfile::tempdir().unwrap();
    let [leader, follower] = ["leader", "follower"].map(|name| History::new(&directory.path().join(name)));
    let apply = |entries: Range<u64>| {
        leader.record_events(entries.clone().map(|index| event(index, Some("root")))).unwrap();
        follower.record_events(entries.map(|index| event(index, None))).unwrap();
        copy(&follower, &leader) + copy(&leader, &follower)
    };
    let sent: Vec<usize> = (0..30).map(|round| apply(500 * round..500 * (round + 1))).collect();
    // In the end, each manager has 30,000 records.
    assert!(sent.iter().all(|count| *count < 12_000), "{sent:?}");
    assert_eq!(apply(0..15_000), 0);
    let expected: Vec<_> = (0..15_000).map(|index| event(index, Some("root"))).collect();
    assert!(events(&leader) == expected && events(&follower) == expected);
}

#[test]
fn a_full_journal_drops_its_oldest_segments_for_good() {
    let directory = tempfile::tempdir().unwrap();
    let journal = Journal::new(directory.path(), Layout { name: "test", segment_ms: 10, retention_ms: DAY_MS });
    let append = |at_ms| journal.append(&[segment::Record { at_ms, sequence: 0, data: vec![0; 76] }], 1_000);
    (0..300).step_by(10).chain([0]).try_for_each(append).unwrap();
    assert_eq!((journal.span().unwrap(), std::fs::read_dir(directory.path().join("test")).unwrap().count()), (Some(200..291), 10));
    assert!((291..300).try_for_each(append).is_err());
    assert_eq!(journal.span().unwrap(), Some(220..293));
}

#[test]
fn an_event_is_read_once_with_the_author_that_the_leader_knew() {
    let directory = tempfile::tempdir().unwrap();
    let [leader, follower] = ["leader", "follower"].map(|name| History::new(&directory.path().join(name)));
    let expected = [event(1, None), event(2, Some("token ci")), event(3, None)];
    leader.record_events(expected[..2].to_vec()).unwrap();
    for _ in 0..2 {
        follower.record_events([event(2, None), event(3, None)]).unwrap();
    }
    copy(&follower, &leader);
    copy(&leader, &follower);
    assert_eq!([events(&leader), events(&follower)], [expected.clone(), expected]);
}

#[test]
fn the_history_of_each_earlier_version_is_read() {
    for path in cluster_golden::golden_paths("history") {
        let history = History::new(&path);
        assert_eq!([12, 2].map(|points| samples_in(&query(&history, 354..366, points))), [12, 12]);
        assert_eq!((samples_in(&query(&history, 0..360, 1)), events(&history)), (6, vec![event(2, Some("token ci"))]));
    }
}
