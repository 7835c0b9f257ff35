//! Models the clients of each routed or published service. Whether a request succeeds depends only on a host's
//! network view and on the containers that really run, and never on the managers' state.

use std::collections::{BTreeMap, BTreeSet};

use cluster_decide::diagnosis::FindingKind;
use cluster_decide::reports::alerts::Readings;
use cluster_types::route::ResponseStats;
use cluster_types::{ServiceSpec, ViewItem};

use super::Verdict;
use super::views::{Views, describe};
use crate::world::World;

const MINUTE_MS: u64 = 60_000;
const READING_INTERVAL_MS: u64 = 10_000;
const CHECK_INTERVAL_MS: u64 = 3_000;
/// For how long a problem may be absent, as when its cause has just gone or its leader has just changed.
const MAX_GAP_MS: u64 = 25_000;
/// How long a router holds a request for a service that is being woken.
const HOLD_MS: u64 = 20_000;

/// What the clients of one service have experienced.
#[derive(Default)]
struct Experience {
    /// The last second in which no request failed, and the last in which one did.
    last_success: u64,
    last_failure: u64,
    /// The last time at which a problem named the service.
    last_reported: u64,
    /// The responses since the last reading, by route.
    responses: BTreeMap<String, ResponseStats>,
}

/// The clients, and what the leader has measured of them.
#[derive(Default)]
pub(super) struct Clients {
    /// The causes of all problems so far.
    pub(super) causes: BTreeSet<&'static str>,
    services: BTreeMap<String, Experience>,
    readings: Readings,
    /// The manager and the process that has the readings.
    leader: (usize, u64),
    next_reading: u64,
    next_check: u64,
}

impl Clients {
    /// Sends one second's requests.
    pub(super) fn send_requests(&mut self, world: &mut World, lost_host: Option<usize>) {
        let (view, now) = (world.newest().state.view(), world.context.now);
        let entrance = usize::from(lost_host == Some(0));
        for spec in view.services().map(|service| &service.spec).filter(|spec| !spec.routes.is_empty() || !spec.ports.is_empty()) {
            let experience = self.services.entry(spec.name.clone()).or_insert(Experience { last_success: now, ..Default::default() });
            // The services that sleep have visitors in one of three periods, and a stopped service has none.
            let is_visited =
                if spec.starts_on_request() { now / 80_000 % 3 == spec.name.len() as u64 % 3 } else { spec.mode.tasks() != Some(0) };
            if is_visited && shows_page(world, entrance, spec) {
                // The router neither counts these requests nor wakes the service for them.
                experience.last_failure = now;
                continue;
            }
            *world.context.requests.entry(spec.name.clone()).or_default() += u64::from(is_visited);
            let results = if is_visited { results(world, entrance, spec) } else { Vec::new() };
            *(if results.contains(&false) { &mut experience.last_failure } else { &mut experience.last_success }) = now;
            let is_held = spec.starts_on_request() && now - experience.last_success < HOLD_MS;
            for (route, is_served) in spec.routes.iter().flat_map(|route| results.iter().map(move |is_served| (route, *is_served))) {
                experience.responses.entry(route.name()).or_default().record(if is_served || is_held { 200 } else { 503 }, 1_000);
            }
        }
        self.take_readings(world);
    }

    fn take_readings(&mut self, world: &World) {
        let Some(leader) = world.managers.iter().find(|manager| manager.leader.is_some()) else { return };
        if std::mem::replace(&mut self.leader, (leader.id, leader.life)) != self.leader {
            self.readings = Readings::default();
        }
        if world.context.now >= self.next_reading {
            let now = leader.clock_reading(world.context.now);
            self.next_reading = world.context.now + READING_INTERVAL_MS;
            self.readings.expire(now);
            let all = self.services.values_mut().flat_map(|experience| std::mem::take(&mut experience.responses));
            all.for_each(|(route, responses)| self.readings.add_responses(now, &route, responses));
        }
    }

    /// Returns what the leader would tell a user now.
    pub(super) fn views(&self, world: &World) -> Option<Views<'_>> {
        let leader = world.managers.iter().find(|manager| manager.leader.is_some())?;
        let failing = self.services.iter().filter(|(_, it)| world.context.now - it.last_success >= HOLD_MS).map(|(name, _)| name.as_str());
        Some(Views::new(leader.state.view(), &self.readings, leader.clock_reading(world.context.now), failing.collect()))
    }

    /// Compares the problems with the experience of the clients, and the views with each other.
    pub(super) fn check(&mut self, world: &World) -> Verdict {
        let now = world.context.now;
        let Some(views) = (now >= self.next_check).then(|| self.views(world)).flatten() else { return Ok(()) };
        views.check_agreement().map_err(|text| ("agreement", text))?;
        let (named, snapshot) = (views.named(), views.all);
        self.next_check = now + CHECK_INTERVAL_MS;
        self.causes.extend(named.iter().map(|(_, cause)| cause.as_str()));
        for (name, experience) in &mut self.services {
            if named.iter().any(|(service, _)| service == name) {
                experience.last_reported = now;
            }
            if now - experience.last_success >= MINUTE_MS && now - experience.last_reported >= MAX_GAP_MS {
                let (since, why) = (experience.last_success, describe(&snapshot, name));
                return Err(("reporting", format!("the clients of {name} have failed since {since} ms, and no problem names it: {why}")));
            }
            if now - experience.last_failure >= MINUTE_MS + MAX_GAP_MS && named.contains(&(name.clone(), FindingKind::RequestsFailing)) {
                let since = experience.last_failure;
                return Err(("reporting", format!("no client of {name} has failed since {since} ms, and a problem says that they do")));
            }
        }
        Ok(())
    }
}

fn shows_page(world: &World, entrance: usize, spec: &ServiceSpec) -> bool {
    let settings = world.hosts[entrance].view.values().find_map(|item| if let ViewItem::Routing(it) = &**item { Some(it) } else { None });
    spec.routes.iter().filter_map(|route| settings?.routing.maintenance_of(route)).any(|page| page.is_on)
}

/// Returns whether a request to each endpoint of a service succeeds. The image `errors` fails every HTTP request.
fn results(world: &World, entrance: usize, spec: &ServiceSpec) -> Vec<bool> {
    let mut services =
        world.hosts[entrance].view.values().filter_map(|item| if let ViewItem::Service(it) = &**item { Some(it) } else { None });
    let network = services.find(|service| service.name == spec.name).and_then(|service| service.networks.first());
    let serves = |address| {
        let mut running = world.hosts.iter().flat_map(|host| host.runtime.running()).map(|(_, container)| &container.assignment);
        let container = running.find(|assignment| assignment.addresses.iter().any(|has| has.address == address));
        container.is_some_and(|assignment| spec.routes.is_empty() || !assignment.spec.container.image.starts_with("errors"))
    };
    let results = Vec::from_iter(network.into_iter().flat_map(|network| network.endpoints.addresses()).map(serves));
    if results.is_empty() { vec![false] } else { results }
}
