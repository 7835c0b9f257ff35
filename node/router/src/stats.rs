//! The request statistics of one service: counters by route and revision, the access log of recent
//! requests, and the retry budget. Everything is kept in memory, and a log line is formatted only
//! when it is read. The daemon collects the lines for its archive.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, SystemTime};

use cluster_types::evidence::{PathBook, PathKey, ProbeRequest, Response, Side, TrafficQuery, TrafficReport};
use cluster_types::limits::REVISION_HISTORY;
use cluster_types::route::archive::{LineHead, write_line};
use cluster_types::route::{ResponseStats, RouteTraffic};
use cluster_types::scaling::RouterLoad;
use http::header::{AUTHORIZATION, COOKIE};
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::Notify;

use crate::control_socket::{AccessLogLine, AccessLogPage, AccessLogQuery};
use crate::diversion::ActiveDiversion;
use crate::head::{REQUEST_ID, RequestHead};
use crate::load::LoadCounter;
use crate::replica::Replica;
use crate::table::{CompiledRoute, RouteEntry};

/// The capacity of the access log: the total for all services, and the minimum and maximum per
/// service.
const ACCESS_LOG_CAPACITY: [usize; 3] = [100_000, 20, 5_000];
/// The maximum logged length of each field that the client controls.
const MAX_LOGGED_FIELD_BYTES: usize = 256;
/// The maximum length of a failed request that the leader may repeat.
const MAX_EXAMPLE_BYTES: usize = 1_024;
/// The retry budget allows one retry per five requests, in bursts of up to `MAX_RETRY_BURST`. More
/// retries would overload the replicas that still work.
const RETRY_COST: u32 = 5;
const MAX_RETRY_BURST: u32 = 1_000;
/// nginx's status code for a client that disconnected before the response.
const CLIENT_CLOSED_REQUEST: u16 = 499;
/// How long a replica must have been silent for a client's disconnection to count as its timeout.
const HANG_TIME: Duration = Duration::from_secs(10);
/// How long a client must have waited for its disconnection to count against the path of its request.
const IMPATIENCE: Duration = Duration::from_millis(1_500);
/// For how long one slow response shows that such a silence is normal for a service, as with long polling.
const SLOW_RESPONSE_MEMORY: Duration = Duration::from_secs(300);

/// Signals that the access log of some service has new entries.
pub(crate) static UNCOLLECTED: Notify = Notify::const_new();

/// The origin of the times in a [`PathBook`].
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The counters, access log and retry budget of one service.
#[derive(Default)]
pub(crate) struct ServiceStats(Mutex<StatsState>);

#[derive(Default)]
struct StatsState {
    counts: BTreeMap<(u64, Arc<str>), RouteTraffic>,
    last: VecDeque<AccessLogEntry>,
    room: usize,
    /// The total number of entries ever written.
    written: u64,
    /// The number of those that the daemon has collected or missed.
    collected: u64,
    held: usize,
    load: LoadCounter,
    /// When a response last began after [`HANG_TIME`], and was no error.
    slow_response: Option<Instant>,
    /// The used part of the retry budget. Each request repays one unit.
    debt: u32,
    paths: PathBook,
    /// The newest revision that the service has had. It is blamed for the requests that find no replica.
    newest: u64,
    diversion: Option<ActiveDiversion>,
}

#[derive(Clone)]
struct AccessLogEntry {
    route: Arc<str>,
    client: IpAddr,
    /// The method, host, path and request ID, separated by spaces. The query is omitted because it
    /// often contains secrets.
    words: String,
    tries: Attempts,
    status: u16,
    bytes: usize,
    began_after: Duration,
    took: Duration,
    ended: SystemTime,
}

/// The upstream attempts of one request.
#[derive(Clone, Default)]
pub(crate) struct Attempts {
    count: u32,
    pub(crate) last: Option<Arc<Replica>>,
    pub(crate) was_held: bool,
    /// Whether the request has passed the middleware. One that has not is no load, and wakes nothing.
    is_forwarded: bool,
    /// Whether the response is in the counters of its route.
    is_counted: bool,
    /// Since when the rest of the body has been awaited.
    silent_since: Option<Instant>,
    /// The container of a comparison that the request goes to first, until the attempt begins.
    pub(crate) diverted: Option<Arc<Replica>>,
    /// Which container that is, unless it could not be reached.
    pub(crate) side: Option<Side>,
    /// Whether a replica has ended the connection before its response was complete.
    pub(crate) is_broken: bool,
}

/// A request as its route's middleware has left it.
struct Forwarded {
    method: http::Method,
    uri: http::Uri,
    is_anonymous: bool,
    way: Arc<CompiledRoute>,
}

/// Records a request in progress. It writes the access log entry when dropped.
pub(crate) struct RequestRecorder(Box<(Arc<ServiceStats>, Instant, AccessLogEntry, Option<Forwarded>)>);

/// A guard for a request that is waiting for a replica.
pub(crate) struct QueuedRequest(Arc<ServiceStats>);

impl ServiceStats {
    /// Sets the log's capacity to this service's share, given the number of services.
    pub(crate) fn resize_log(&self, services: usize) {
        let [all, least, most] = ACCESS_LOG_CAPACITY;
        self.0.lock().room = (all / services).clamp(least, most);
    }

    /// Drops the counters of removed routes and old revisions.
    pub(crate) fn keep_only(&self, ways: &[Arc<CompiledRoute>], newest: u64) {
        let names: BTreeSet<&str> = ways.iter().map(|way| &*way.name).collect();
        let mut pages = self.0.lock();
        let oldest = (newest + 1).saturating_sub(REVISION_HISTORY as u64);
        pages.counts.retain(|(revision, route), _| names.contains(&**route) && (*revision == 0 || *revision >= oldest));
        pages.paths.forget_revisions_below(oldest);
        if newest > 0 {
            pages.newest = newest;
        }
    }

    /// Answers a query of the leader, and starts, renews or ends its diversion.
    pub(crate) fn report(&self, query: &TrafficQuery) -> TrafficReport {
        let (mut pages, now) = (self.0.lock(), START.elapsed());
        let is_renewed = pages.diversion.as_mut().zip(query.diversion.as_ref()).is_some_and(|(active, wanted)| active.renew(wanted));
        if !is_renewed {
            pages.diversion = query.diversion.as_ref().map(|wanted| ActiveDiversion::new(query.service, wanted));
            pages.paths.forget_comparison();
        }
        let (mut new, mut old) = (ResponseStats::default(), ResponseStats::default());
        for ((revision, _), counted) in pages.counts.iter().filter(|((revision, _), _)| *revision > 0) {
            let sum = if *revision >= query.first_new { &mut new } else { &mut old };
            *sum =
                sum.merged(&counted.answers).merged(&ResponseStats { statuses: [0, 0, 0, 0, counted.retries], ..ResponseStats::default() });
        }
        let (paths, last_success) = (pages.paths.report(query, now), pages.paths.last_success(query, now));
        TrafficReport { service: query.service, paths, last_success, new, old }
    }

    pub(crate) fn counts(&self) -> Vec<RouteTraffic> {
        let pages = self.0.lock();
        pages
            .counts
            .iter()
            .map(|((revision, route), it)| RouteTraffic { route: route.to_string(), revision: *revision, ..it.clone() })
            .collect()
    }

    pub(crate) fn load(&self) -> RouterLoad {
        self.0.lock().load.read(Instant::now())
    }

    /// Returns the number of requests that are waiting for a replica.
    pub(crate) fn queued(&self) -> u32 {
        self.0.lock().held.try_into().unwrap_or(u32::MAX)
    }

    pub(crate) fn try_queue(self: &Arc<Self>, most: usize) -> Option<QueuedRequest> {
        let mut pages = self.0.lock();
        (pages.held < most).then(|| pages.held += 1).map(|()| QueuedRequest(Arc::clone(self)))
    }

    pub(crate) fn try_spend_retry(&self) -> bool {
        let mut pages = self.0.lock();
        (pages.debt < MAX_RETRY_BURST * RETRY_COST).then(|| pages.debt += RETRY_COST).is_some()
    }

    /// Records that a replica failed a request that is then retried. The client sees no error, so
    /// this counter is the only signal for canary analysis.
    pub(crate) fn record_retry(&self, way: &CompiledRoute, replica: &Replica) {
        self.0.lock().counts.entry((replica.revision(), Arc::clone(&way.name))).or_default().retries += 1;
    }

    /// Counts an attempt that a container has broken off, and that is repeated. The judge must know at once that this
    /// request may have crashed the container, whatever becomes of the next attempt.
    pub(crate) fn record_break(&self, entry: &RouteEntry, head: &RequestHead, tries: &Attempts) {
        let mut pages = self.0.lock();
        let side = tries.last_side(pages.newest);
        pages.record_path(&Forwarded::of(entry, head), || Some(&head.host), side, 502, true);
    }

    /// Returns the number of entries that the daemon has not collected.
    pub(crate) fn uncollected(&self) -> u64 {
        let pages = self.0.lock();
        pages.written - pages.collected
    }

    /// Returns those entries in the format of the archive. Only the last `most` are listed, and the others are counted.
    pub(crate) fn collect(&self, most: u64) -> String {
        let (mut pages, mut text) = (self.0.lock(), String::new());
        let due = pages.written - pages.collected;
        let count = usize::try_from(due.min(most)).unwrap_or(usize::MAX).min(pages.last.len());
        let records = Vec::from_iter(pages.last.range(pages.last.len() - count..).cloned());
        pages.collected = pages.written;
        drop(pages);
        if let Some(first) = records.first().filter(|_| due > count as u64) {
            write_line(&mut text, first.ended_ns() / 1_000_000, LineHead::Missed(due - count as u64), std::iter::empty(), &[]);
        }
        records.iter().for_each(|record| record.write(&mut text));
        text
    }

    /// Returns a page of the access log. A reader that has fallen behind gets a line with the
    /// number of missed entries.
    pub(crate) fn page(&self, wanted: &AccessLogQuery, from: Option<u64>) -> AccessLogPage {
        let pages = self.0.lock();
        let (next, due) = (pages.written, from.map(|from| pages.written.saturating_sub(from)));
        let count = due.or(wanted.tail).and_then(|count| count.try_into().ok()).unwrap_or(usize::MAX).min(pages.last.len());
        let records: Vec<AccessLogEntry> = pages.last.range(pages.last.len() - count..).cloned().collect();
        drop(pages);
        let mut lines: Vec<AccessLogLine> =
            records.iter().map(AccessLogEntry::line).filter(|line| Some(line.at_ns) >= wanted.since_ns).collect();
        if let Some((due, first)) = due.filter(|due| *due > count as u64).zip(lines.first()) {
            lines.insert(0, AccessLogLine { at_ns: first.at_ns, text: json!({ "missed": due - count as u64 }).to_string() });
        }
        AccessLogPage { lines, next }
    }
}

impl Attempts {
    pub(crate) fn record(&mut self, replica: &Arc<Replica>) {
        (self.count, self.last) = (self.count + 1, Some(Arc::clone(replica)));
    }

    fn revision(&self) -> u64 {
        self.last.as_ref().map_or(0, |replica| replica.revision())
    }

    /// Returns what has got the last attempt. A request without one counts for the `newest` revision.
    fn last_side(&self, newest: u64) -> Side {
        self.side.unwrap_or(Side::Revision(self.last.as_ref().map_or(newest, |replica| replica.revision())))
    }
}

impl Forwarded {
    fn of(entry: &RouteEntry, head: &RequestHead) -> Self {
        let is_anonymous = ![COOKIE, AUTHORIZATION].iter().any(|name| head.parts.headers.contains_key(name));
        Self { method: head.parts.method.clone(), uri: head.parts.uri.clone(), is_anonymous, way: Arc::clone(&entry.way) }
    }
}

impl RequestRecorder {
    pub(crate) fn begin(entry: &RouteEntry, head: &RequestHead) -> Self {
        let id = head.parts.headers.get(&REQUEST_ID).and_then(|id| id.to_str().ok()).unwrap_or_default();
        let words = [head.parts.method.as_str(), &head.host, head.parts.uri.path(), id]
            .map(|it| &it[..it.floor_char_boundary(MAX_LOGGED_FIELD_BYTES)])
            .join(" ");
        let (route, (tries, bytes, began_after, took)) = (Arc::clone(&entry.way.name), Default::default());
        let record =
            AccessLogEntry { route, client: head.client, words, tries, status: 0, bytes, began_after, took, ended: SystemTime::UNIX_EPOCH };
        Self(Box::new((Arc::clone(&entry.service.book), Instant::now(), record, None)))
    }

    /// Counts the request as load of its service. It must be called at most once.
    pub(crate) fn forward(&mut self, entry: &RouteEntry, head: &RequestHead) -> &mut Attempts {
        let (book, _, record, forwarded) = &mut *self.0;
        let request = Forwarded::of(entry, head);
        let mut pages = book.0.lock();
        pages.load.begin(Instant::now());
        // A WebSocket would outlast the comparison.
        let diversion = pages.diversion.as_ref().filter(|_| !head.upgrades());
        if let Some((side, container)) = diversion.and_then(|it| it.choose(PathKey::of(request.method.as_str(), request.uri.path()))) {
            (record.tries.side, record.tries.diverted) = (Some(side), Some(Arc::clone(container)));
        }
        *forwarded = Some(request);
        record.tries.is_forwarded = true;
        &mut record.tries
    }

    /// Counts the request when its response starts, because a stream may last for days.
    pub(crate) fn record_response(&mut self, status: u16) {
        self.record_head(status);
        self.0.0.0.lock().count(&mut self.0.2);
    }

    /// Notes the start of a response of known length. It is counted at its end, because it may yet break off.
    pub(crate) fn record_head(&mut self, status: u16) {
        let (book, begun, record, _) = &mut *self.0;
        (record.status, record.began_after) = (status, begun.elapsed());
        let mut pages = book.0.lock();
        if record.tries.is_forwarded {
            pages.load.respond(status < CLIENT_CLOSED_REQUEST, *begun + record.began_after);
        }
        if status < CLIENT_CLOSED_REQUEST && record.began_after >= HANG_TIME {
            pages.slow_response = Some(*begun + record.began_after);
        }
        pages.debt = pages.debt.saturating_sub(1);
    }

    /// Makes a server error of a response that has broken off, unless it is a stream.
    pub(crate) fn record_truncation(&mut self) {
        if !self.0.2.tries.is_counted {
            (self.0.2.status, self.0.2.tries.is_broken) = (502, true);
        }
    }

    pub(crate) fn add_sent_bytes(&mut self, bytes: usize) {
        self.0.2.bytes += bytes;
        self.0.2.tries.silent_since = None;
    }

    /// Notes that the replica has yet to send the next part of the body.
    pub(crate) fn record_silence(&mut self) {
        self.0.2.tries.silent_since.get_or_insert_with(Instant::now);
    }

    /// Returns whether the client has left because the replica hangs. A request with a body may have been slow itself.
    fn has_hung(&self) -> bool {
        let (book, begun, record, _) = &*self.0;
        if record.status != 0 {
            return !record.tries.is_counted && record.tries.silent_since.is_some_and(|since| since.elapsed() >= HANG_TIME);
        }
        let is_normal = book.0.lock().slow_response.is_some_and(|at| at.elapsed() < SLOW_RESPONSE_MEMORY);
        record.words.starts_with("GET ") && begun.elapsed() >= HANG_TIME && !is_normal
    }
}

impl StatsState {
    /// `words` are those of the access log, of which the second is the host.
    fn count_path(&mut self, request: &Forwarded, words: &str, record: &AccessLogEntry) {
        // Few clients wait as long as `HANG_TIME`. A comparison shows whether such a wait is normal.
        let status = match record.status {
            CLIENT_CLOSED_REQUEST if record.began_after >= IMPATIENCE => 504,
            CLIENT_CLOSED_REQUEST => return,
            status => status,
        };
        let side = record.tries.last_side(self.newest);
        self.record_path(request, || words.split(' ').nth(1), side, status, record.tries.is_broken);
    }

    fn record_path<'h>(&mut self, request: &Forwarded, host: impl FnOnce() -> Option<&'h str>, side: Side, status: u16, is_broken: bool) {
        let (method, path, is_anonymous) = (request.method.as_str(), request.uri.path(), request.is_anonymous);
        self.paths.record(Response { method, path, side, status, is_broken, is_anonymous, at: START.elapsed() }, || {
            let route = &request.way.route;
            let target = request.uri.path_and_query().map(|it| it.as_str()).filter(|it| it.len() <= MAX_EXAMPLE_BYTES)?.to_owned();
            Some(ProbeRequest { port: route.port, protocol: route.protocol, scheme: route.scheme, host: host()?.to_owned(), target })
        });
    }

    fn count(&mut self, record: &mut AccessLogEntry) {
        if !std::mem::replace(&mut record.tries.is_counted, true) {
            let counts = self.counts.entry((record.tries.revision(), Arc::clone(&record.route))).or_default();
            counts.answers.record(record.status, record.began_after.as_micros().try_into().unwrap_or(u64::MAX));
            counts.held += u64::from(record.tries.was_held);
        }
    }
}

impl Drop for RequestRecorder {
    fn drop(&mut self) {
        match (self.0.2.status, self.has_hung()) {
            (0, has_hung) => self.record_response(if has_hung { 504 } else { CLIENT_CLOSED_REQUEST }),
            (_, true) => self.0.2.status = 504,
            (_, false) => {}
        }
        let (book, begun, record, forwarded) = &mut *self.0;
        if let Some(replica) = record.tries.last.as_ref().filter(|_| record.status != CLIENT_CLOSED_REQUEST) {
            replica.record_end(record.status == 504);
        }
        let (words, mut pages) = (std::mem::take(&mut record.words), book.0.lock());
        pages.count(record);
        forwarded.iter().for_each(|request| pages.count_path(request, &words, record));
        let over = (pages.last.len() + 1).saturating_sub(pages.room.max(1));
        pages.last.drain(..over);
        pages.last.push_back(AccessLogEntry { words, took: begun.elapsed(), ended: SystemTime::now(), ..record.clone() });
        if pages.written == pages.collected {
            UNCOLLECTED.notify_one();
        }
        pages.written += 1;
        if record.tries.is_forwarded {
            pages.load.end();
        }
    }
}

impl Drop for QueuedRequest {
    fn drop(&mut self) {
        self.0.0.lock().held -= 1;
    }
}

impl AccessLogEntry {
    fn ended_ns(&self) -> u64 {
        self.ended.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos().try_into().unwrap_or(u64::MAX)
    }

    fn write(&self, out: &mut String) {
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        // A WebSocket that stays open is not a slow request.
        let duration_us = micros(if self.status == 101 { self.began_after } else { self.took });
        let replica = self.tries.last.as_ref().map(|replica| replica.view.hostname.to_string()).unwrap_or_default();
        write_line(
            out,
            self.ended_ns() / 1_000_000,
            LineHead::Request { status: self.status, duration_us },
            self.words.splitn(4, ' '),
            &[&self.client, &replica, &self.tries.revision(), &micros(self.began_after), &self.bytes, &self.tries.count],
        );
    }

    fn line(&self) -> AccessLogLine {
        let (mut words, ms) = (self.words.splitn(4, ' '), |time: Duration| time.as_micros() as f64 / 1e3);
        let text = json!({
            "time": humantime::format_rfc3339_millis(self.ended.max(SystemTime::UNIX_EPOCH)).to_string(),
            "client": self.client, "method": words.next(), "host": words.next(), "path": words.next(), "id": words.next(), "route": self.route,
            "status": self.status, "bytes": self.bytes, "first_byte_ms": ms(self.began_after), "ms": ms(self.took), "tries": self.tries.count,
            "replica": self.tries.last.as_ref().map(|replica| &replica.view.hostname), "revision": self.tries.revision(),
        });
        AccessLogLine { at_ns: self.ended_ns(), text: text.to_string() }
    }
}
