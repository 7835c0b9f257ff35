//! Searches the archive of one service, in bounded memory.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

use cluster_api::pb;
use cluster_types::limits::MAX_LISTED_REQUESTS;
use cluster_types::route::archive::{Field, LineHead, parse_line};

use crate::archive::{files, millis, service_directory};

/// The number of groups that are counted at once, and the number that certainly fit in a response.
const MAX_COUNTED_GROUPS: usize = 100_000;
const MAX_REPORTED_GROUPS: usize = 2_000;
/// By how much the time of a file's last write may precede the time of its last request.
const CLOCK_MARGIN_MS: u64 = 60_000;

/// What the requests are grouped by.
#[derive(Clone, Copy)]
enum Grouping {
    None,
    Status,
    Field(Field),
}

struct Search<'q> {
    query: &'q pb::RequestSearch,
    grouping: Grouping,
    report: pb::RequestReport,
    last_lines: VecDeque<String>,
    groups: HashMap<String, pb::RequestGroup>,
}

/// Searches the archive in a directory. This blocks until all files in the range of times have been read.
#[must_use]
pub fn search(archive: &Path, query: &pb::RequestSearch) -> pb::RequestReport {
    let failed = |error| pb::RequestReport { error, ..Default::default() };
    let Some(grouping) = grouping(&query.group_by) else { return failed(format!("requests cannot be grouped by {}", query.group_by)) };
    let stored = match service_directory(archive, &query.service).and_then(|directory| files(&directory)) {
        Ok(stored) => stored,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return failed(format!("cannot read the archive: {error}")),
    };
    let report = pb::RequestReport { has_archive: !stored.is_empty(), ..Default::default() };
    let mut search = Search { query, grouping, report, last_lines: VecDeque::new(), groups: HashMap::new() };
    for file in stored.iter().filter(|file| millis(file.modified).saturating_add(CLOCK_MARGIN_MS) >= query.since_ms) {
        // A file may have just expired, and its last frame may be in progress or cut off by a power failure.
        if let Err(error) = search.read(&file.path)
            && !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
        {
            search.report.error = format!("cannot read all of {}: {error}", file.path.display());
        }
    }
    search.finish()
}

fn grouping(name: &str) -> Option<Grouping> {
    Some(match name {
        "" => Grouping::None,
        "status" => Grouping::Status,
        "path" => Grouping::Field(Field::Path),
        "method" => Grouping::Field(Field::Method),
        "host" => Grouping::Field(Field::Host),
        "client" => Grouping::Field(Field::Client),
        "replica" => Grouping::Field(Field::Replica),
        "revision" => Grouping::Field(Field::Revision),
        _ => return None,
    })
}

impl Search<'_> {
    fn read(&mut self, path: &Path) -> io::Result<()> {
        let (mut lines, mut line) = (BufReader::with_capacity(128 << 10, zstd::Decoder::new(File::open(path)?)?), String::new());
        while lines.read_line(&mut line)? > 0 {
            self.add(&line);
            line.clear();
        }
        Ok(())
    }

    fn add(&mut self, line: &str) {
        let times = self.query.since_ms..=self.query.until_ms.unwrap_or(u64::MAX);
        match parse_line(line).filter(|(at_ms, ..)| times.contains(at_ms)) {
            Some((_, LineHead::Missed(count), _)) => self.report.missed = self.report.missed.saturating_add(count),
            Some((_, LineHead::Request { status, duration_us }, fields)) if self.matches(status.into(), duration_us, fields) => {
                self.report.matched += 1;
                match self.grouping {
                    Grouping::None => self.keep(line),
                    Grouping::Status => self.count(&status.to_string(), status, duration_us),
                    Grouping::Field(field) => self.count(field.of(fields), status, duration_us),
                }
            }
            Some(_) | None => {}
        }
    }

    fn matches(&self, status: u32, duration_us: u64, fields: &str) -> bool {
        let pb::RequestSearch { statuses, slower_than_us, path_prefix, .. } = self.query;
        duration_us >= *slower_than_us
            && (statuses.is_empty() || statuses.iter().any(|wanted| *wanted == status || *wanted == status / 100))
            && (path_prefix.is_empty() || Field::Path.of(fields).starts_with(path_prefix))
    }

    fn keep(&mut self, line: &str) {
        let is_full = self.last_lines.len() >= self.query.limit.min(MAX_LISTED_REQUESTS) as usize;
        if let Some(mut buffer) = if is_full { self.last_lines.pop_front() } else { Some(String::new()) } {
            line.clone_into(&mut buffer);
            self.last_lines.push_back(buffer);
        }
    }

    fn count(&mut self, key: &str, status: u16, duration_us: u64) {
        let group = match self.groups.get_mut(key) {
            Some(group) => group,
            None => {
                self.make_room();
                self.groups.entry(key.to_owned()).or_default()
            }
        };
        (group.requests, group.errors) = (group.requests + 1, group.errors + u64::from(status >= 500));
        (group.total_us, group.max_us) = (group.total_us.saturating_add(duration_us), group.max_us.max(duration_us));
    }

    /// Forgets the smaller half of the groups if there are too many, so that a scanner's paths cannot keep out a later one.
    fn make_room(&mut self) {
        if self.groups.len() >= MAX_COUNTED_GROUPS {
            let mut sizes = Vec::from_iter(self.groups.values().map(|group| group.requests));
            let median = *sizes.select_nth_unstable(MAX_COUNTED_GROUPS / 2).1;
            self.groups.retain(|_, group| group.requests > median);
        }
    }

    fn finish(self) -> pb::RequestReport {
        let mut groups = Vec::from_iter(self.groups.into_iter().map(|(key, group)| pb::RequestGroup { key, ..group }));
        groups.sort_unstable_by(|one, other| other.requests.cmp(&one.requests).then_with(|| one.key.cmp(&other.key)));
        groups.truncate(MAX_REPORTED_GROUPS);
        pb::RequestReport { groups, requests: self.last_lines.iter().filter_map(|line| message(line)).collect(), ..self.report }
    }
}

fn message(line: &str) -> Option<pb::ArchivedRequest> {
    let (at_ms, LineHead::Request { status, duration_us }, fields) = parse_line(line)? else { return None };
    let [method, host, path, id, client, replica] =
        [Field::Method, Field::Host, Field::Path, Field::Id, Field::Client, Field::Replica].map(|field| field.of(fields).to_owned());
    let [revision, first_byte_us, bytes, tries] =
        [Field::Revision, Field::FirstByteUs, Field::Bytes, Field::Tries].map(|field| field.of(fields).parse().unwrap_or_default());
    let status = status.into();
    Some(pb::ArchivedRequest { at_ms, status, duration_us, first_byte_us, method, host, path, id, client, replica, revision, bytes, tries })
}
