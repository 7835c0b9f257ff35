//! The clients and the router. Requests go to the endpoints of the real network view, and are counted in the real book.

use std::net::Ipv4Addr;
use std::time::Duration;

use cluster_decide::networking::network_view;
use cluster_seeds::SeededRng;
use cluster_state::View;
use cluster_types::evidence::{Diversion, PathBook, PathKey, ProbeRequest, Response, Side, TrafficQuery, TrafficReport};
use cluster_types::route::AppProtocol;
use cluster_types::{NodeId, Scheme, TaskId, Timestamp, ViewItem};

use crate::hosts::Hosts;
use crate::program::{Reaction, Request};
use crate::scenario::WEB;

/// How long a client waits for a response, and the router for a replica.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
const HOLD_TIME: Duration = Duration::from_secs(30);

/// How long a diversion lasts, and how often an idempotent request is sent.
const DIVERSION_LEASE: Duration = Duration::from_secs(3);
const MAX_ATTEMPTS: usize = 3;

/// The requests of ordinary clients.
pub(crate) const ORDINARY: [Request<'static>; 3] = [
    Request { method: "GET", path: "/", is_malformed: false },
    Request { method: "GET", path: "/cart", is_malformed: false },
    Request { method: "POST", path: "/pay", is_malformed: false },
];

/// A request without a response yet.
#[derive(Debug, Clone, Copy)]
struct Open {
    request: Request<'static>,
    since: Timestamp,
    /// The container that has it, or `None` while it waits for one.
    at: Option<(TaskId, Side)>,
    /// How many containers have broken it off.
    breaks: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Router {
    book: PathBook,
    endpoints: Vec<(Ipv4Addr, u64)>,
    newest: u64,
    diversion: Option<(Diversion, Timestamp)>,
    open: Vec<Open>,
    /// When ordinary requests have failed.
    pub(crate) failures: Vec<Timestamp>,
}

/// Returns the running task that has an address.
fn task_at(view: &View, address: Ipv4Addr) -> Option<TaskId> {
    view.tasks().find(|task| task.holds_resources() && task.addresses.iter().any(|it| it.address == address)).map(|task| task.id)
}

impl Router {
    /// Takes the site's endpoints from the view of a node.
    pub(crate) fn follow(&mut self, view: &View, node: NodeId) {
        let items = network_view::build(view, node);
        let services = items.values().filter_map(|item| if let ViewItem::Service(service) = &**item { Some(service) } else { None });
        let endpoints =
            services.filter(|service| service.name == WEB).flat_map(|web| web.networks.iter().take(1)).flat_map(|it| it.endpoints.iter());
        self.endpoints = endpoints.map(|endpoint| (endpoint.address, endpoint.replica.as_ref().map_or(0, |it| it.revision))).collect();
        self.newest = self.endpoints.iter().map(|(_, revision)| *revision).max().unwrap_or(self.newest);
    }

    pub(crate) fn accept(&mut self, request: Request<'static>, now: Timestamp) {
        self.open.push(Open { request, since: now, at: None, breaks: 0 });
    }

    /// Lets each open request make progress.
    pub(crate) fn run(&mut self, view: &View, hosts: &mut Hosts, chance: &mut SeededRng, now: Timestamp) {
        for mut open in std::mem::take(&mut self.open) {
            match self.forward(&mut open, view, hosts, chance, now) {
                Some((status, is_broken)) => self.count(open, status, is_broken, now),
                None if open.at.is_some() && now.since(open.since) >= CLIENT_TIMEOUT => self.count(open, 504, false, now),
                None if now.since(open.since) >= HOLD_TIME => self.count(open, 503, false, now),
                None => self.open.push(open),
            }
        }
    }

    /// Returns the status of a request and whether its connection broke, or `None` if it must wait.
    fn forward(&mut self, open: &mut Open, view: &View, hosts: &mut Hosts, chance: &mut SeededRng, now: Timestamp) -> Option<(u16, bool)> {
        let mut diverted = open.at.or_else(|| self.divert(open.request, view, chance, now));
        let mut replicas = self.endpoints.clone();
        loop {
            let replica = || {
                let (address, revision) = (!replicas.is_empty()).then(|| replicas.swap_remove(chance.index(replicas.len())))?;
                Some((task_at(view, address).unwrap_or(TaskId::from_bits(0)), Side::Revision(revision)))
            };
            let Some((task, side)) = diverted.take().or_else(replica) else {
                open.at = None;
                return None;
            };
            open.at = Some((task, side));
            match hosts.request(task, open.request, now) {
                Reaction::Status(status) => return Some((status, false)),
                Reaction::Hang => return None,
                Reaction::Refuse => {}
                Reaction::Crash if open.request.method == "GET" && open.breaks + 1 < MAX_ATTEMPTS => {
                    open.breaks += 1;
                    self.record(*open, 502, true, now);
                }
                Reaction::Crash => return Some((502, true)),
            }
        }
    }

    fn divert(&self, request: Request<'_>, view: &View, chance: &mut SeededRng, now: Timestamp) -> Option<(TaskId, Side)> {
        let (diversion, _) =
            self.diversion.as_ref().filter(|(it, until)| *until > now && it.paths.contains(&PathKey::of(request.method, request.path)))?;
        let (address, side) = if chance.percent(50) { (diversion.current, Side::Current) } else { (diversion.earlier, Side::Earlier) };
        Some((task_at(view, address)?, side))
    }

    fn count(&mut self, open: Open, status: u16, is_broken: bool, now: Timestamp) {
        self.record(open, status, is_broken, now);
        self.failures.extend((status != 200 && ORDINARY.contains(&open.request)).then_some(now));
    }

    fn record(&mut self, Open { request, at, .. }: Open, status: u16, is_broken: bool, now: Timestamp) {
        let (Request { method, path, .. }, side) = (request, at.map_or(Side::Revision(self.newest), |(_, side)| side));
        let example = || {
            Some(ProbeRequest {
                port: 80,
                protocol: AppProtocol::Http,
                scheme: Scheme::Http,
                host: "shop.test".to_owned(),
                target: path.to_owned(),
            })
        };
        self.book.record(Response { method, path, side, status, is_broken, is_anonymous: true, at: Duration::from_millis(now.0) }, example);
    }

    /// Answers a query of the leader.
    pub(crate) fn report(&mut self, query: &TrafficQuery, now: Timestamp) -> TrafficReport {
        let containers = |diversion: &Diversion| (diversion.current, diversion.earlier);
        if self.diversion.as_ref().map(|(it, _)| containers(it)) != query.diversion.as_ref().map(containers) {
            self.book.forget_comparison();
        }
        self.diversion = query.diversion.clone().map(|diversion| (diversion, now.plus(DIVERSION_LEASE)));
        let at = Duration::from_millis(now.0);
        let (paths, last_success) = (self.book.report(query, at), self.book.last_success(query, at));
        TrafficReport { service: query.service, paths, last_success, new: Default::default(), old: Default::default() }
    }
}
