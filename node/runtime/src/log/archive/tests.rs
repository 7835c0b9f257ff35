//! Tests of the archive with the real log writer.

use cluster_types::LogFilter;

use super::*;
use crate::LogLimits;
use crate::log::writer::LogWriter;

/// Writes the lines `line N` at N milliseconds to a new log with two files.
fn write_log(archive: &LogArchive, slot: u128, file_bytes: u64, numbers: impl Iterator<Item = u64>) -> LiveLog {
    let origin = LogOrigin::of(&format!("web.{slot}"), TaskId::from_bits(slot)).unwrap();
    let log = LiveLog { origin, directory: archive.0.with_file_name(slot.to_string()) };
    fs::create_dir(&log.directory).unwrap();
    let mut writer = LogWriter::open(&log.directory, LogLimits { file_bytes, files: 2 })
        .unwrap()
        .with_archive(Some(Handover::new(archive.clone(), log.clone())));
    for number in numbers {
        writer.push(false, format!("line {number}\n").as_bytes(), number * 1_000_000);
    }
    archive.link(&log).unwrap();
    log
}

fn query(since_ms: Option<u64>, until_ms: Option<u64>, pattern: &str) -> LogSearch {
    LogSearch { services: vec!["web".to_owned()], filter: LogFilter::new(since_ms, until_ms, pattern).unwrap(), tail: None }
}

fn numbers(search: &LogSearch, files: &[search::LogFile]) -> Vec<u64> {
    search.run(files, &|| true).map(|found| found.line.unwrap().at_ns / 1_000_000).collect()
}

#[test]
fn each_line_is_found_once_and_in_order_wherever_its_file_is() {
    let directory = tempfile::tempdir().unwrap();
    let (archive, all) = (LogArchive(directory.path().join("archive")), query(None, None, ""));
    let live = [write_log(&archive, 1, 200, (0..100).step_by(2)), write_log(&archive, 2, 300, (1..100).step_by(2))];
    let listed_early = archive.files_of(&all.services, &live);
    for log in &live {
        assert_eq!(numbers(&all, &archive.files_of(&all.services, &live)), Vec::from_iter(0..100));
        fs::remove_dir_all(&log.directory).unwrap();
        archive.compact(SystemTime::now()).unwrap();
    }
    assert!(entries(&archive.0.join("web")).all(|path| path.extension().unwrap() == COMPRESSED));
    assert_eq!(numbers(&all, &listed_early), Vec::from_iter(0..100));
    assert_eq!(numbers(&query(Some(20), Some(45), "[05]$"), &listed_early), [20, 25, 30, 35, 40, 45]);
    assert_eq!(numbers(&LogSearch { tail: Some(2), ..query(None, None, "[05]$") }, &listed_early), [80, 85, 90, 95]);
    assert!(archive.files_of(&["../archive/web".to_owned()], &[]).is_empty());

    archive.compact(SystemTime::now() + std::time::Duration::from_secs(15 * 86_400)).unwrap();
    assert_eq!(entries(&archive.0).count(), 0);
}

#[test]
fn a_search_in_a_large_file_starts_at_the_right_line() {
    let directory = tempfile::tempdir().unwrap();
    let archive = LogArchive(directory.path().join("archive"));
    let files = archive.files_of(&["web".to_owned()], &[write_log(&archive, 1, 1 << 30, 0..12_000)]);
    for since in [1, 2_999, 6_000, 6_080, 11_999, 12_000] {
        assert_eq!(numbers(&query(Some(since), None, ""), &files), Vec::from_iter(since..12_000));
    }
}

#[test]
fn without_a_daemon_only_a_limited_number_of_files_wait() {
    let directory = tempfile::tempdir().unwrap();
    let archive = LogArchive::new(directory.path());
    write_log(&archive, 1, 1, 0..1_100);
    assert_eq!(archive.complete_files().len(), 1_024);
}

#[test]
fn a_damaged_file_is_reported_and_the_others_are_read() {
    let directory = tempfile::tempdir().unwrap();
    let (archive, all) = (LogArchive(directory.path().join("archive")), query(None, None, ""));
    let log = write_log(&archive, 1, 1, 0..5);
    archive.compact(SystemTime::now()).unwrap();
    fs::write(archive.path(&log.origin, 2, COMPRESSED), "damaged").unwrap();
    let results: Vec<bool> = all.run(&archive.files_of(&all.services, &[log]), &|| true).map(|found| found.line.is_ok()).collect();
    assert_eq!((results.len(), results.iter().filter(|is_ok| **is_ok).count()), (5, 4));
}

#[test]
fn the_archive_of_each_earlier_version_is_read() {
    for path in cluster_golden::golden_paths("log-archive") {
        let all = query(None, None, "");
        assert_eq!(numbers(&all, &LogArchive(path).files_of(&all.services, &[])), [1, 2, 3]);
    }
}
