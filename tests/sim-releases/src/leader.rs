//! The leader: it runs the real passes, applies their plans, and carries their questions to the hosts.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use cluster_decide::base::evidence::{Evidence, Inquiry, Topic};
use cluster_decide::base::measurements::{DiskPressure, Measurements};
use cluster_decide::base::plan::WATCH_PERIOD;
use cluster_decide::nodes::liveness::Presence;
use cluster_decide::{Dirty, pass};
use cluster_seeds::Trace;
use cluster_state::{State, View};
use cluster_types::evidence::{Answer, PROBE_TIMEOUT, Question, Reply, TrafficQuery};
use cluster_types::verdict::COMPARISON_LABEL;
use cluster_types::*;

use crate::hosts::Hosts;
use crate::program::{Reaction, Request};
use crate::traffic::Router;

/// How long a silent node stays ready.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// The most passes in one step. A leader that needs more never comes to rest.
const MAX_PASSES: usize = 50;

/// What a leader keeps in its memory. Its successor starts without it.
struct Memory {
    since: Timestamp,
    dirty: Dirty,
    is_due: bool,
    wake_at: Option<Timestamp>,
    heard: BTreeMap<NodeId, Timestamp>,
    evidence: Arc<Evidence>,
    inquiries: BTreeMap<(ServiceId, Topic), (Inquiry, Timestamp)>,
    watched: BTreeMap<ServiceId, (TrafficQuery, Timestamp)>,
    disks: Arc<BTreeMap<NodeId, DiskPressure>>,
}

impl Memory {
    fn new(since: Timestamp) -> Self {
        let (heard, evidence, inquiries, watched, disks) = Default::default();
        Self { since, dirty: Dirty::all(), is_due: true, wake_at: None, heard, evidence, inquiries, watched, disks }
    }
}

pub(crate) struct Leader {
    state: State,
    memory: Memory,
    pub(crate) nodes: Vec<NodeId>,
}

impl Leader {
    /// Creates a cluster of ready nodes.
    pub(crate) fn new(count: u8, now: Timestamp) -> Self {
        let nodes = Vec::from_iter((1..=count).map(node));
        let mut leader = Self { state: State::new(), memory: Memory::new(now), nodes: nodes.iter().map(|node| node.id).collect() };
        let pool = NetworkPool::large();
        let network = pool.default_network().map(|subnet| Network {
            meta: Meta::default(),
            id: DEFAULT_NETWORK,
            spec: NetworkSpec { name: DEFAULT_NETWORK_NAME.to_owned(), ..NetworkSpec::default() },
            subnet,
            blocks: Default::default(),
            names: Default::default(),
        });
        let objects = [Object::Cluster(Arc::new(cluster(pool)))].into_iter().chain(network.map(|it| Object::Network(Arc::new(it))));
        leader.apply(
            EntryMode::Atomic,
            objects.chain(nodes.into_iter().map(|it| Object::Node(Arc::new(it)))).map(Change::Create).collect(),
            now,
        );
        leader
    }

    pub(crate) fn view(&self) -> View {
        self.state.view()
    }

    pub(crate) fn index(&self) -> Version {
        self.state.index()
    }

    /// Applies a log entry, and returns whether all of it was accepted.
    pub(crate) fn apply(&mut self, mode: EntryMode, changes: Vec<Change>, now: Timestamp) -> bool {
        if changes.is_empty() {
            return true;
        }
        let index = self.state.index().0 + 1;
        let applied = self.state.apply(index, &Entry { request: RequestId::from_bits(index.into()), at: now, mode, changes });
        applied.events.iter().for_each(|event| self.memory.dirty.note(event));
        self.memory.is_due = true;
        applied.outcomes.iter().all(Result::is_ok)
    }

    pub(crate) fn elect(&mut self, now: Timestamp) {
        self.memory = Memory::new(now);
    }

    /// Receives the heartbeats of the hosts that have power, and measures their disks from time to time.
    pub(crate) fn listen(&mut self, hosts: &Hosts, now: Timestamp) {
        let view = self.view();
        for node in view.nodes() {
            if hosts.off.contains(&node.id) {
                self.memory.is_due |= node.status.state != NodeState::Down;
                continue;
            }
            self.memory.heard.insert(node.id, now);
            if node.status.state != NodeState::Ready {
                let status = NodeStatus { state: NodeState::Ready, since: now, ..NodeStatus::default() };
                self.apply(EntryMode::Each, vec![Change::Node(node.id, NodeStep::Status(status))], now);
            }
        }
        if now.0.is_multiple_of(10_000) {
            self.memory.disks = Arc::new(hosts.full.iter().map(|node| (*node, DiskPressure::Exhausted)).collect());
        }
    }

    /// Runs passes until one changes nothing. Returns what is wrong with them.
    pub(crate) fn decide(&mut self, trace: &mut Trace, now: Timestamp) -> Result<(), String> {
        for _ in 0..MAX_PASSES {
            let memory = &mut self.memory;
            if !std::mem::take(&mut memory.is_due) && memory.wake_at.is_none_or(|at| at > now) {
                return self.check_diversions();
            }
            let (heard, evidence) = (Some(Arc::new(memory.heard.clone())), Some(Arc::clone(&memory.evidence)));
            let measurements = Measurements { since: memory.since, heard, memory: None, evidence, disks: Arc::clone(&memory.disks) };
            let presence = Presence { leader_since: memory.since, sessions: memory.heard.clone(), grace: NODE_TIMEOUT, measurements };
            let plan = pass(&self.state.view(), now, now.0, &memory.dirty, &presence);
            (memory.dirty, memory.wake_at) = (plan.carry, plan.wake_at.map(|at| at.max(Timestamp(now.0 + 1))));
            for inquiry in plan.inquiries {
                memory.inquiries.entry(inquiry.topic).or_insert((inquiry, now));
            }
            memory.watched.extend(plan.watched.into_iter().map(|query| (query.service, (query, now.plus(WATCH_PERIOD)))));
            plan.notes.iter().for_each(|note| trace.log(Duration::from_millis(now.0), &note.text));
            trace.mix(plan.changes.len() as u64);
            self.apply(EntryMode::Each, plan.changes, now);
            for changes in plan.transactions {
                if !self.apply(EntryMode::Atomic, changes, now) {
                    return Err("a transaction was rejected although nothing had changed".to_owned());
                }
            }
        }
        Err("the passes never come to rest".to_owned())
    }

    fn check_diversions(&self) -> Result<(), String> {
        let view = self.view();
        let has_copies = |id: &ServiceId| view.services().any(|it| it.spec.labels.get(COMPARISON_LABEL) == Some(&id.to_string()));
        match self.memory.watched.iter().any(|(id, (query, _))| query.diversion.is_some() && !has_copies(id)) {
            true => Err("requests are diverted to containers that have been removed".to_owned()),
            false => Ok(()),
        }
    }

    /// Delivers the replies of the hosts, and the reports of the router.
    pub(crate) fn collect(&mut self, hosts: &mut Hosts, router: &mut Router, now: Timestamp) {
        let (view, memory) = (self.state.view(), &mut self.memory);
        for (topic, (inquiry, asked)) in std::mem::take(&mut memory.inquiries) {
            match reply(&inquiry, hosts, asked, now) {
                Some(reply) => Arc::make_mut(&mut memory.evidence).record(topic, (asked, now), reply),
                None if now.since(asked) <= PROBE_TIMEOUT => {
                    memory.inquiries.insert(topic, (inquiry, asked));
                    continue;
                }
                None => {}
            }
            memory.dirty.note_reply(topic.0);
            memory.is_due = true;
        }
        if !now.0.is_multiple_of(1_000) {
            return;
        }
        Arc::make_mut(&mut memory.evidence).forget_settled(&view, now);
        memory.watched.retain(|_, (_, end)| *end > now);
        for (query, _) in memory.watched.values() {
            if Arc::make_mut(&mut memory.evidence).record_traffic(query, now, &[(self.nodes[0], &router.report(query, now))]) {
                memory.dirty.note_traffic(query.service);
                memory.is_due = true;
            }
        }
    }
}

/// Returns a host's reply, or `None` if it has none yet.
fn reply(inquiry: &Inquiry, hosts: &mut Hosts, asked: Timestamp, now: Timestamp) -> Option<Reply> {
    if hosts.off.contains(&inquiry.node) {
        return None;
    }
    let (task, path) = match &inquiry.question {
        Question::Probe { task, request, .. } => (*task, request.path()),
        Question::Changes { since, .. } => return Some(Reply::Changes(hosts.converted.is_some_and(|at| at >= *since))),
        Question::Output(_) | Question::Traffic(_) => return Some(Reply::Unavailable),
    };
    let answer = match hosts.request(task, Request { method: "GET", path, is_malformed: false }, now) {
        Reaction::Status(500..) if hosts.full.contains(&inquiry.node) => return Some(Reply::Excused),
        Reaction::Status(status) => Answer::Status(status),
        Reaction::Refuse => Answer::Refused,
        Reaction::Crash => Answer::Closed,
        Reaction::Hang if now.since(asked) >= PROBE_TIMEOUT => Answer::Silent,
        Reaction::Hang => return None,
    };
    Some(Reply::Answer { answer, output: String::new() })
}

fn node(number: u8) -> Node {
    let description = NodeDescription {
        hostname: format!("n{number}"),
        capacity: Reservation { nano_cpus: 4_000_000_000, memory: 8 << 30 },
        data_address: Some(Ipv4Addr::new(192, 168, 0, number)),
        ..NodeDescription::default()
    };
    Node {
        meta: Meta::default(),
        id: NodeId::from_bits(number.into()),
        spec: NodeSpec::default(),
        description,
        status: NodeStatus { state: NodeState::Ready, ..NodeStatus::default() },
        manager: None,
        number: None,
        network: NodeNetwork::default(),
        found_volumes: Default::default(),
    }
}

fn cluster(network: NetworkPool) -> Cluster {
    let secret = JoinSecret { words: [1, 2], expires: None };
    Cluster {
        meta: Meta::default(),
        id: ClusterId::from_bits(1),
        name: "simulated".to_owned(),
        incarnation: 0,
        ca: CaRoot { certificate: String::new(), key: String::new() },
        join: JoinSecrets { worker: secret.clone(), manager: secret, limited: Vec::new() },
        network,
        given_up: Vec::new(),
        encryption: None,
        node_timeout: None,
        docker_settings: None,
        overlay: None,
        ipv6: false,
        manager_policy: None,
        ca_rotation: None,
        ca_lineage: Vec::new(),
        kept_releases: None,
    }
}
