//! Tests of writing and searching together.

use std::fs;

use cluster_types::route::archive::{LineHead, write_line};

use super::*;

fn line(at_ms: u64, status: u16, duration_us: u64, path: &str) -> String {
    let mut text = String::new();
    write_line(&mut text, at_ms, LineHead::Request { status, duration_us }, ["GET", "shop.test", path, "id"].into_iter(), &[&"192.0.2.1"]);
    text
}

/// Stores lines as a daemon does that starts after `seconds`.
fn store(directory: &std::path::Path, seconds: u64, lines: String) {
    Archive::new(directory.to_owned()).store(&[("web".to_owned(), lines)], SystemTime::now() + Duration::from_secs(seconds));
}

fn all() -> pb::RequestSearch {
    pb::RequestSearch { service: "web".to_owned(), limit: 10, ..Default::default() }
}

fn times(report: &pb::RequestReport) -> Vec<u64> {
    report.requests.iter().map(|request| request.at_ms).collect()
}

#[test]
fn each_filter_selects_its_requests() {
    let directory = tempfile::tempdir().unwrap();
    store(directory.path(), 0, [line(1, 200, 5, "/"), line(2, 404, 5, "/a")].concat());
    store(directory.path(), 1, [line(3, 500, 900, "/a/b"), line(4, 503, 5, "/\t\n5\t500\t9\n")].concat());
    for (query, expected) in [
        (all(), vec![1, 2, 3, 4]),
        (pb::RequestSearch { limit: 1, ..all() }, vec![4]),
        (pb::RequestSearch { since_ms: 2, until_ms: Some(3), ..all() }, vec![2, 3]),
        (pb::RequestSearch { statuses: vec![200, 5], ..all() }, vec![1, 3, 4]),
        (pb::RequestSearch { slower_than_us: 100, ..all() }, vec![3]),
        (pb::RequestSearch { path_prefix: "/a".to_owned(), ..all() }, vec![2, 3]),
        (pb::RequestSearch { service: "web/../web".to_owned(), ..all() }, vec![]),
    ] {
        assert_eq!(times(&search(directory.path(), &query)), expected, "{query:?}");
    }
}

#[test]
fn a_busy_path_is_found_behind_a_flood_of_unique_ones() {
    let directory = tempfile::tempdir().unwrap();
    let flood = (0..150_000).map(|number| line(1, 404, 1, &format!("/{number}")));
    store(directory.path(), 0, flood.chain([line(2, 200, 10, "/pay"), line(2, 500, 30, "/pay")]).collect());
    let report = search(directory.path(), &pb::RequestSearch { group_by: "path".to_owned(), ..all() });
    assert_eq!(report.groups[0], pb::RequestGroup { key: "/pay".to_owned(), requests: 2, errors: 1, total_us: 40, max_us: 30 });
    assert_eq!((report.matched, report.groups.len()), (150_002, 2_000));
}

#[test]
fn a_torn_write_loses_only_itself_and_old_files_expire() {
    let directory = tempfile::tempdir().unwrap();
    let mut archive = Archive::new(directory.path().to_owned());
    (1..=2).for_each(|at| archive.store(&[("web".to_owned(), line(at, 200, 1, "/"))], SystemTime::now()));
    let file = archive::files(&directory.path().join("web")).unwrap().remove(0);
    fs::File::options().write(true).open(file.path).unwrap().set_len(file.bytes - 5).unwrap();
    store(directory.path(), 1, line(3, 200, 1, "/"));
    let report = search(directory.path(), &all());
    assert_eq!((times(&report), report.error.as_str()), (vec![1, 3], ""));
    archive.store(&[], SystemTime::now() + Duration::from_secs(15 * 86_400));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn requests_that_cannot_be_written_are_reported_and_counted() {
    let directory = tempfile::tempdir().unwrap();
    let (mut archive, batch) = (Archive::new(directory.path().to_owned()), [("web".to_owned(), line(1, 200, 1, "/"))]);
    fs::write(directory.path().join("web"), "").unwrap();
    (0..2).for_each(|_| archive.store(&batch, SystemTime::now()));
    assert!(archive.failure("web").unwrap().contains("the last 2 requests"));
    fs::remove_file(directory.path().join("web")).unwrap();
    archive.store(&batch, SystemTime::now());
    let report = search(directory.path(), &all());
    assert_eq!((report.matched, report.missed, archive.failure("web")), (1, 2, None));
}

#[test]
fn the_archives_of_earlier_versions_are_read() {
    for directory in cluster_golden::golden_paths("requests") {
        let report = search(&directory, &all());
        let pb::ArchivedRequest { status, duration_us, path, replica, revision, bytes, .. } = &report.requests[0];
        assert_eq!((report.missed, *status, *duration_us, &**path, &**replica, *revision, *bytes), (7, 502, 1_500, "/pay", "web-1", 3, 42));
    }
}

#[test]
fn the_clocks_of_earlier_versions_are_continued() {
    use cluster_age_clock::AgeClock;
    use cluster_types::Timestamp;
    for stored in cluster_golden::golden_paths("archive.clock") {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("archive.clock");
        std::fs::copy(stored, &path).unwrap();
        let given = AgeClock::last_given(&path).unwrap();
        let reading = AgeClock::open(path, given).read(given);
        assert_eq!((given, reading.0 / 3_600_000), (Timestamp(1_734_560_000_000), 1_700_000_000_000 / 3_600_000));
    }
}
