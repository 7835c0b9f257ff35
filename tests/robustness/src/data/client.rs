//! The client that writes numbered records through each host's published port.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use crate::data::database::{PORT, decode, encode};
use crate::data::model::Response;
use crate::hosts::{Host, Hosts, enter_network, pause};

const TIMEOUT: Duration = Duration::from_millis(1500);
const WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// A host through which the client connects. It does so from the host's own network namespace, and
/// so also reaches a host that is cut off from the others.
#[derive(Clone)]
pub(crate) struct Entry {
    /// The file with the ID of the host's first process.
    pub(crate) pid_file: PathBuf,
    pub(crate) address: SocketAddr,
}

impl Hosts {
    pub(crate) fn entries(&self) -> Vec<Entry> {
        let entry = |host: &Host| Entry {
            pid_file: self.pid_file(host),
            address: format!("{}:{PORT}", self.lab.ip(host)).parse().expect("the host's address"),
        };
        self.members.iter().map(entry).collect()
    }
}

#[derive(Default)]
struct State {
    last_record: u64,
    /// The hosts that the background thread writes through.
    entries: Vec<Entry>,
    responses: Vec<Response>,
}

/// Sends one request at a time, so that the responses have a definite order.
pub(crate) struct Client {
    state: Arc<Mutex<State>>,
    began: Instant,
}

impl Client {
    pub(crate) fn start() -> Self {
        let (state, began) = (Arc::new(Mutex::new(State::default())), Instant::now());
        let shared = Arc::downgrade(&state);
        std::thread::spawn(move || {
            while let Some(state) = shared.upgrade() {
                let mut state = state.lock().expect("no writer has panicked");
                if let Some(entry) = state.entries.pop() {
                    state.write(&entry, began);
                    state.entries.insert(0, entry);
                }
                drop(state);
                pause(WRITE_INTERVAL);
            }
        });
        Self { state, began }
    }

    pub(crate) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Writes in the background through these hosts in turn. An empty list stops the writes.
    pub(crate) fn keep_writing(&self, entries: Vec<Entry>) {
        self.state().entries = entries;
    }

    /// Writes once through each host, and returns the hosts whose databases responded.
    pub(crate) fn write_through(&self, entries: &[Entry]) -> Vec<String> {
        let mut state = self.state();
        entries.iter().filter_map(|entry| state.write(entry, self.began)).collect()
    }

    /// Reserves a number for a record that is written in another way.
    pub(crate) fn next_record(&self) -> u64 {
        let mut state = self.state();
        state.last_record += 1;
        state.last_record
    }

    pub(crate) fn take_responses(&self) -> Vec<Response> {
        std::mem::take(&mut self.state().responses)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no writer has panicked")
    }
}

impl State {
    fn write(&mut self, entry: &Entry, began: Instant) -> Option<String> {
        self.last_record += 1;
        let record = self.last_record;
        // A thread of its own keeps the namespace from the commands that the caller starts later.
        let text = std::thread::scope(|scope| scope.spawn(|| request(entry, record)).join()).ok()??;
        let mut fields = text.trim_end().strip_suffix(" end")?.splitn(3, ' ');
        let (instance, host) = (fields.next()?.to_owned(), fields.next()?.to_owned());
        self.responses.push(Response { record, at: began.elapsed(), instance, host: host.clone(), records: decode(fields.next()?) });
        Some(host)
    }
}

fn request(entry: &Entry, record: u64) -> Option<String> {
    enter_network(&entry.pid_file)?;
    let mut stream = TcpStream::connect_timeout(&entry.address, TIMEOUT).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    stream.write_all(format!("{}\n", encode(record)).as_bytes()).ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok().map(|_| text)
}
