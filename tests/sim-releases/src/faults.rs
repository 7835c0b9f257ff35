//! The faults that are no version's doing.

use cluster_seeds::SeededRng;
use cluster_types::Timestamp;

use crate::program::{Request, Resilience};
use crate::scenario::{Scenario, Storage};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The host with this index loses its power, and boots again.
    Reboot(usize),
    FullDisk(usize),
    LeaderChange,
    DatabaseRestart,
    /// Something outside the cluster fails, which every version needs.
    ExternalOutage,
    /// Something outside the cluster accepts no new connections. Containers that have theirs keep working.
    NoNewConnections,
    /// A client keeps sending a request that fails in every version.
    Attack(Request<'static>),
}

/// The names of the kinds of faults, for the report.
pub(crate) const WORDS: [&str; 7] =
    ["reboots", "full disks", "leader changes", "database restarts", "external outages", "attacks", "connection limits"];

impl Fault {
    /// Returns the position of its kind in [`WORDS`].
    pub(crate) fn kind(self) -> usize {
        match self {
            Self::Reboot(_) => 0,
            Self::FullDisk(_) => 1,
            Self::LeaderChange => 2,
            Self::DatabaseRestart => 3,
            Self::ExternalOutage => 4,
            Self::Attack(_) => 5,
            Self::NoNewConnections => 6,
        }
    }
}

/// A fault with its time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Episode {
    pub(crate) fault: Fault,
    pub(crate) from: Timestamp,
    pub(crate) until: Timestamp,
}

/// Draws the faults of a release that begins at a time.
pub(crate) fn draw(chance: &mut SeededRng, scenario: &Scenario, hosts: usize, begin: Timestamp) -> Vec<Episode> {
    let count = if scenario.defect.is_some() { chance.below(2) } else { chance.within(1..=4) };
    let can_outlast =
        scenario.defect.is_none() && matches!(scenario.traffic, 0 | 100) && scenario.resilience != Resilience::StaysDisconnected;
    if scenario.stops_first() && can_outlast && chance.percent(30) {
        // A version that is judged alone outlasts one short outage, if all its paths have worked before.
        let from = begin.plus(scenario.loading + chance.millis(15_000..=60_000));
        return vec![Episode { fault: Fault::ExternalOutage, from, until: from.plus(chance.millis(1_000..=60_000)) }];
    }
    if scenario.storage == (Storage::Embedded { migrates: false })
        && scenario.resilience != Resilience::StaysDisconnected
        && chance.percent(40)
    {
        // A return meets this outage too, so the release gets a second try.
        let until = begin.plus(scenario.loading + chance.millis(60_000..=200_000));
        return vec![Episode { fault: Fault::ExternalOutage, from: begin, until }];
    }
    let mut episodes = Vec::new();
    for _ in 0..count {
        let fault = match chance.below(8) {
            0 => Fault::Reboot(chance.index(hosts)),
            1 => Fault::FullDisk(chance.index(hosts)),
            2 => Fault::LeaderChange,
            3 => Fault::DatabaseRestart,
            4 => Fault::ExternalOutage,
            5 => Fault::NoNewConnections,
            _ => Fault::Attack(attack(chance)),
        };
        let from = begin.plus(if chance.percent(50) { chance.millis(0..=8_000) } else { chance.millis(0..=60_000) });
        let length = match fault {
            Fault::Attack(_) => chance.millis(500..=60_000),
            Fault::NoNewConnections if chance.percent(30) => chance.millis(25_000..=300_000),
            _ => chance.millis(1_000..=25_000),
        };
        episodes.extend(can_be_told_apart(fault, scenario).then_some(Episode { fault, from, until: from.plus(length) }));
    }
    episodes
}

fn attack(chance: &mut SeededRng) -> Request<'static> {
    let requests =
        [("GET", "/boom", false), ("GET", "/cart", true), ("POST", "/pay", true), ("GET", "/kill", false), ("GET", "/slow", false)];
    let (method, path, is_malformed) = chance.pick(&requests).unwrap_or(requests[0]);
    Request { method, path, is_malformed }
}

/// An outage that the cluster cannot see looks like a defect if no comparison is possible, or if it breaks only the
/// containers that have lived through it.
fn can_be_told_apart(fault: Fault, scenario: &Scenario) -> bool {
    match fault {
        Fault::ExternalOutage => !scenario.stops_first() && scenario.resilience != Resilience::StaysDisconnected,
        Fault::NoNewConnections => !scenario.stops_first(),
        _ => true,
    }
}
