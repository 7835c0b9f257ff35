//! Counts a service's responses by method and path, so that one failing path is noticed among many
//! that work. A router keeps one book for each service.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ProbeRequest, TrafficQuery};

/// The most paths of one revision that have never failed, and the most that have.
const MAX_WORKING_PATHS: usize = 256;
const MAX_FAILING_PATHS: usize = 64;

/// The most paths in a report.
const MAX_REPORTED_PATHS: usize = 8;

/// How long a failure is reported.
const FAILURE_MEMORY: Duration = Duration::from_secs(30);

/// The longest description of a request.
const MAX_LABEL_BYTES: usize = 100;

/// Identifies requests with the same method and path. Segments with a digit are taken for
/// identifiers, so `/orders/7` and `/orders/8` are the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PathKey(u64);

impl PathKey {
    /// Returns the key of a request. It is the same on every node.
    #[must_use]
    pub fn of(method: &str, path: &str) -> Self {
        // This is the FNV-1a hash.
        let add = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let parts = std::iter::once(method).chain(segments(path));
        Self(parts.fold(0xcbf2_9ce4_8422_2325, |hash, part| add(part.bytes().fold(hash, add), b'/')))
    }
}

fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').map(|segment| if segment.bytes().any(|byte| byte.is_ascii_digit()) { "*" } else { segment })
}

/// The numbers of responses to the requests for one path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Counts {
    /// Those with a status below 400.
    pub succeeded: u64,
    /// Those with a status from 400 to 499.
    pub rejected: u64,
    /// The server errors, and the requests that got no response.
    pub failed: u64,
}

impl Counts {
    /// Counts a response.
    pub fn record(&mut self, status: u16) {
        match status {
            ..400 => self.succeeded += 1,
            400..500 => self.rejected += 1,
            500.. => self.failed += 1,
        }
    }

    /// Returns the number of all responses.
    #[must_use]
    pub fn total(self) -> u64 {
        self.succeeded.saturating_add(self.rejected).saturating_add(self.failed)
    }

    /// Returns the share of the failures, which is 0 without responses.
    #[must_use]
    pub fn failure_share(self) -> f64 {
        self.failed as f64 / self.total().max(1) as f64
    }

    /// Returns the sum of two sets of counts.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            succeeded: self.succeeded.saturating_add(other.succeeded),
            rejected: self.rejected.saturating_add(other.rejected),
            failed: self.failed.saturating_add(other.failed),
        }
    }
}

/// What has handled a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The fresh container of the earlier version in a comparison.
    Earlier,
    /// The fresh container of the new version in a comparison.
    Current,
    /// A replica of this revision.
    Revision(u64),
}

/// The end of one request.
#[derive(Debug, Clone, Copy)]
pub struct Response<'r> {
    /// The request's method.
    pub method: &'r str,
    /// The path that was forwarded.
    pub path: &'r str,
    /// What has handled it.
    pub side: Side,
    /// The status that the client got.
    pub status: u16,
    /// Whether a container ended the connection before its response was complete, as in a crash.
    pub is_broken: bool,
    /// Whether the request had neither cookies nor credentials, so that a probe can repeat it.
    pub is_anonymous: bool,
    /// The time, on any clock that the book's user keeps to.
    pub at: Duration,
}

/// What a router knows about the requests for one path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathReport {
    /// The key.
    pub key: PathKey,
    /// The method and the path, such as `GET /orders/*`.
    pub label: String,
    /// The last failed request, if its method was `GET`.
    pub example: Option<ProbeRequest>,
    /// An anonymous `GET` request that the earlier version has answered with a success.
    pub proven: Option<ProbeRequest>,
    /// The status of the last failed request.
    pub status: u16,
    /// The responses of the new version's replicas.
    pub now: Counts,
    /// How many of the latest of those have all failed.
    pub streak: u64,
    /// How long ago the last of them failed.
    pub failed_ago: Duration,
    /// How long ago one of those replicas last broke a connection off.
    pub broken_ago: Option<Duration>,
    /// The responses of the earlier version's replicas.
    pub before: Counts,
    /// The responses of the two containers of the comparison.
    pub current: Counts,
    /// See `current`.
    pub earlier: Counts,
}

/// The responses of one service.
#[derive(Debug, Default)]
pub struct PathBook {
    sides: BTreeMap<Side, Page>,
}

#[derive(Debug, Default)]
struct Page {
    paths: BTreeMap<PathKey, Entry>,
    /// The number of the entries that have a failure.
    failing: usize,
    last_success: Option<Duration>,
}

#[derive(Debug, Default)]
struct Entry {
    counts: Counts,
    streak: u64,
    failure: Option<Box<Failure>>,
    proven: Option<Box<ProbeRequest>>,
}

#[derive(Debug)]
struct Failure {
    label: String,
    example: Option<ProbeRequest>,
    status: u16,
    at: Duration,
    broken_at: Option<Duration>,
}

impl PathBook {
    /// Counts a response. `request` is called only for a `GET` request that has failed, or is the first to succeed.
    pub fn record(&mut self, response: Response<'_>, request: impl FnOnce() -> Option<ProbeRequest>) {
        let (page, key) = (self.sides.entry(response.side).or_default(), PathKey::of(response.method, response.path));
        if response.status < 500 {
            return page.record_answer(key, response, request);
        }
        if page.paths.get(&key).is_none_or(|entry| entry.failure.is_none()) {
            page.make_room_for_failure();
        }
        let entry = page.paths.entry(key).or_default();
        entry.counts.record(response.status);
        entry.streak += 1;
        let broken_before = entry.failure.as_ref().and_then(|failure| failure.broken_at);
        let mut label = format!("{} {}", response.method, Vec::from_iter(segments(response.path)).join("/"));
        label.truncate(label.floor_char_boundary(MAX_LABEL_BYTES));
        entry.failure = Some(Box::new(Failure {
            label,
            example: if response.method == "GET" { request() } else { None },
            status: response.status,
            at: response.at,
            broken_at: if response.is_broken { Some(response.at) } else { broken_before },
        }));
    }

    /// Forgets the revisions below `oldest`.
    pub fn forget_revisions_below(&mut self, oldest: u64) {
        self.sides.retain(|side, _| !matches!(side, Side::Revision(revision) if *revision < oldest));
    }

    /// Forgets the responses of a comparison.
    pub fn forget_comparison(&mut self) {
        self.sides.retain(|side, _| matches!(side, Side::Revision(_)));
    }

    /// Returns how long before `now` the new version last answered without a server error.
    #[must_use]
    pub fn last_success(&self, query: &TrafficQuery, now: Duration) -> Option<Duration> {
        self.new_pages(query).filter_map(|page| page.last_success).max().map(|at| now.saturating_sub(at))
    }

    /// Reports the diverted paths, and those that have lately failed most often with the new version.
    #[must_use]
    pub fn report(&self, query: &TrafficQuery, now: Duration) -> Vec<PathReport> {
        let is_diverted = |key: &PathKey| query.diversion.as_ref().is_some_and(|diversion| diversion.paths.contains(key));
        // The failure of a later revision replaces that of an earlier one.
        let mut failures = BTreeMap::new();
        for (key, entry) in self.new_pages(query).flat_map(|page| &page.paths) {
            let is_wanted = |failure: &&Failure| is_diverted(key) || now.saturating_sub(failure.at) <= FAILURE_MEMORY;
            failures.extend(entry.failure.as_deref().filter(is_wanted).map(|failure| (*key, (entry.streak, failure))));
        }
        let describe = |(key, (streak, failure)): (PathKey, (u64, &Failure))| PathReport {
            key,
            label: failure.label.clone(),
            example: failure.example.clone(),
            proven: self.earlier_pages(query).rev().find_map(|page| page.paths.get(&key)?.proven.as_deref().cloned()),
            status: failure.status,
            now: sum(self.new_pages(query), key),
            streak,
            failed_ago: now.saturating_sub(failure.at),
            broken_ago: failure.broken_at.map(|at| now.saturating_sub(at)),
            before: sum(self.earlier_pages(query), key),
            current: sum(self.sides.get(&Side::Current).into_iter(), key),
            earlier: sum(self.sides.get(&Side::Earlier).into_iter(), key),
        };
        let mut reports = Vec::from_iter(failures.into_iter().map(describe));
        // A path that has worked before comes first, so that a flood of junk does not hide it.
        reports.sort_by_key(|report| std::cmp::Reverse((report.before.succeeded > 0, is_diverted(&report.key), report.now.failed)));
        reports.truncate(MAX_REPORTED_PATHS);
        reports
    }

    fn earlier_pages(&self, query: &TrafficQuery) -> impl DoubleEndedIterator<Item = &Page> {
        self.sides.range(Side::Revision(0)..=Side::Revision(query.last_earlier)).map(|(_, page)| page)
    }

    fn new_pages(&self, query: &TrafficQuery) -> impl Iterator<Item = &Page> {
        self.sides.range(Side::Revision(query.first_new)..).map(|(_, page)| page)
    }
}

fn sum<'p>(pages: impl Iterator<Item = &'p Page>, key: PathKey) -> Counts {
    pages.filter_map(|page| page.paths.get(&key)).fold(Counts::default(), |sum, entry| sum.plus(entry.counts))
}

impl Page {
    fn record_answer(&mut self, key: PathKey, response: Response<'_>, request: impl FnOnce() -> Option<ProbeRequest>) {
        self.last_success = Some(response.at);
        // Scanners request many paths that do not exist, which must not fill the page.
        let may_add = response.status != 404 || response.side == Side::Earlier;
        let has_room = self.paths.len() - self.failing < MAX_WORKING_PATHS;
        let entry = if may_add && has_room { Some(self.paths.entry(key).or_default()) } else { self.paths.get_mut(&key) };
        if let Some(entry) = entry {
            entry.counts.record(response.status);
            entry.streak = 0;
            if entry.proven.is_none() && response.is_anonymous && response.method == "GET" && response.status == 200 {
                entry.proven = request().map(Box::new);
            }
        }
    }

    /// Removes the path whose last failure is the oldest, if the page has no room for another one.
    fn make_room_for_failure(&mut self) {
        if self.failing < MAX_FAILING_PATHS {
            self.failing += 1;
            return;
        }
        let failures = self.paths.iter().filter_map(|(key, entry)| Some((entry.failure.as_ref()?.at, *key)));
        if let Some((_, oldest)) = failures.min() {
            self.paths.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServiceId;

    fn record(book: &mut PathBook, revision: u64, path: &str, status: u16, second: u64) {
        let (side, at) = (Side::Revision(revision), Duration::from_secs(second));
        book.record(Response { method: "POST", path, side, status, is_broken: false, is_anonymous: true, at }, || {
            panic!("a POST is never repeated")
        });
    }

    fn report(book: &PathBook, second: u64) -> Vec<PathReport> {
        let query = TrafficQuery { service: ServiceId::from_bits(1), first_new: 3, last_earlier: 1, diversion: None };
        book.report(&query, Duration::from_secs(second))
    }

    #[test]
    fn a_failing_path_is_compared_with_the_earlier_version_and_not_with_one_that_was_undone() {
        let mut book = PathBook::default();
        record(&mut book, 1, "/orders/1", 200, 0);
        record(&mut book, 2, "/orders/2", 500, 1);
        record(&mut book, 3, "/", 200, 2);
        record(&mut book, 3, "/orders/3", 500, 2);
        record(&mut book, 4, "/orders/4", 500, 3);
        let [only] = &report(&book, 5)[..] else { panic!("one path fails") };
        assert_eq!((only.label.as_str(), only.now.failed, only.before.succeeded, only.before.failed), ("POST /orders/*", 2, 1, 0));
        assert_eq!(report(&book, 60), []);
    }

    #[test]
    fn a_flood_of_paths_is_bounded_and_hides_no_path_that_has_worked() {
        let (mut book, letters) = (PathBook::default(), |number: u32| number.to_string().bytes().map(|it| char::from(it + 49)).collect());
        record(&mut book, 1, "/pay", 200, 0);
        for junk in (0..5_000).map::<String, _>(letters) {
            record(&mut book, 3, &junk, 200, 1);
            record(&mut book, 3, &format!("/{junk}"), 500, 1);
            record(&mut book, 3, &format!("/{junk}"), 500, 1);
        }
        record(&mut book, 3, "/pay", 500, 2);
        assert_eq!(book.sides[&Side::Revision(3)].paths.len(), MAX_WORKING_PATHS + MAX_FAILING_PATHS);
        assert_eq!(report(&book, 2)[0].label, "POST /pay");
    }
}
