//! Which names of routes need a certificate, when one is ordered, from whom, and how long a failure is waited out. The leader carries it out.
//!
//! Each name has a certificate of its own, so one that is mistyped holds up no other and a change of routes orders nothing twice. All times here are
//! those of the wall, as certificates have them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::certificate::{Issued, Proof, Setback};
use cluster_types::route::wildcard_of;
use cluster_types::{Certificate, Issuer, Items, Named, NamedKind, NodeValue, Timestamp, ValueKey, limits};

use crate::routes;

const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);
/// Seconds after an authority's first, second … no. Let's Encrypt bears five an hour; the second try has the other proof.
const AFTER_REFUSAL: [u64; 5] = [5, 60, 600, 6_000, 86_400];
/// The pauses after what costs nothing at an authority.
const SHORTEST_PAUSE: Duration = Duration::from_secs(3);
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// What is to be done for a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chore {
    /// Order a certificate, or go on with the order that there is.
    Order,
    /// Ask its authority when to renew it.
    Ask,
    /// Nothing needs what is kept for it.
    Forget,
}

/// How a try came to nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Nothing was used up: the name leads elsewhere, or somebody did not answer. An order stays.
    Passing,
    /// The authority was asked too often, perhaps for other names. That says nothing of this one, or of its proof.
    Limited,
    /// The authority said no.
    Refused,
}

/// All certificates by name.
pub fn all(view: &View) -> impl Iterator<Item = (&Named, &Certificate)> {
    view.named_of(NamedKind::Certificate, "").filter_map(|named| Some((&**named, named.content.certificate()?)))
}

/// The first authority, which is the usual one unless another is set, and the fallback if there is one.
#[must_use]
pub fn issuers(view: &View) -> Vec<Issuer> {
    let set = |is_fallback| {
        view.named_of(NamedKind::Issuer, "").filter_map(|named| named.content.issuer()).find(|it| it.is_fallback == is_fallback)
    };
    let usual = Issuer { directory: Issuer::USUAL.to_owned(), ..Issuer::default() };
    [set(false).unwrap_or(&usual)].into_iter().chain(set(true)).cloned().collect()
}

/// The next chore of each name with its time, the earliest first.
#[must_use]
pub fn agenda(view: &View, now: Timestamp) -> Vec<(Timestamp, String, Chore)> {
    let issuers = issuers(view);
    let mut wanted = wanted(view, issuers.iter().any(|issuer| issuer.dns_program.is_some()));
    let set_at = view.named_of(NamedKind::Issuer, "").map(|named| named.meta.version).max().unwrap_or_default();
    let mut agenda = Vec::new();
    for (named, certificate) in all(view) {
        // Who sets an authority does not wait out what the one before said.
        let pause = certificate.setback.as_ref().filter(|_| named.meta.version > set_at).map(|setback| setback.retry_at);
        let chore = match wanted.remove(named.name.as_str()) {
            Some(from) if from <= now || certificate.issued.is_some() => {
                Some(next(certificate, &issuers, from.max(pause.unwrap_or_default())))
            }
            _ => end(certificate).map(|at| (at, Chore::Forget)),
        };
        agenda.extend(chore.map(|(at, chore)| (at, named.name.clone(), chore)));
    }
    agenda.extend(wanted.into_iter().map(|(name, from)| (from, name.to_owned(), Chore::Order)));
    agenda.sort_by_key(|(at, ..)| *at);
    agenda
}

/// The names that need one of their own, and from when: an imported one serves until its last day.
fn wanted(view: &View, can_have_wildcards: bool) -> BTreeMap<&str, Timestamp> {
    let mut imported: BTreeMap<&str, Timestamp> = BTreeMap::new();
    for issued in all(view).filter_map(|(_, it)| it.issued.as_ref()).filter(|issued| issued.renewal.is_none()) {
        let life = issued.until.since(issued.since);
        for name in &issued.names {
            let until = imported.entry(name).or_default();
            *until = (*until).max(issued.since.plus(life - DAY.min(life / 10)));
        }
    }
    let names = names(view);
    let own = names.iter().filter_map(|name| {
        let wildcard = wildcard_of(name).filter(|wildcard| wildcard != name).unwrap_or_default();
        let from = imported.get(name).max(imported.get(wildcard.as_str())).copied().unwrap_or_default();
        let is_covered = can_have_wildcards && names.contains(wildcard.as_str()) && leans_on(view, name, &wildcard);
        (!is_covered).then(|| (*name, from.max(shared_until(view, name, &names).unwrap_or_default())))
    });
    own.collect()
}

fn of<'v>(view: &'v View, name: &str) -> Option<&'v Certificate> {
    view.named_by_name(NamedKind::Certificate, name)?.content.certificate()
}

fn good_until(view: &View, name: &str) -> Option<Timestamp> {
    Some(of(view, name)?.issued.as_ref()?.until)
}

/// One that is served is renewed until the wildcard is really there. None waits for a wildcard that fails for an hour and is about to end.
fn leans_on(view: &View, name: &str, wildcard: &str) -> bool {
    let (until, setback) = (good_until(view, wildcard), of(view, wildcard).and_then(|it| it.setback.as_ref()));
    let is_lost = setback.is_some_and(|it| it.retry_at.since(it.since) > HOUR && until < Some(it.retry_at.plus(DAY)));
    !is_lost && (until.is_some() || good_until(view, name).is_none())
}

/// A name's own takes the place of an imported one of that name. So it comes last of all names that this serves, but an hour before its end.
fn shared_until(view: &View, name: &str, names: &BTreeSet<&str>) -> Option<Timestamp> {
    let certificate = of(view, name)?;
    let imported = certificate.issued.as_ref().filter(|issued| issued.renewal.is_none() && issued.names.len() > 1)?;
    let has_another = |other: &str| other == name || good_until(view, other) > Some(imported.until);
    let needs_it =
        |other: &&str| certificate.covers(other) && !has_another(other) && !wildcard_of(other).is_some_and(|it| has_another(&it));
    names.iter().any(needs_it).then(|| imported.since.plus(imported.until.since(imported.since).saturating_sub(HOUR)))
}

fn names(view: &View) -> BTreeSet<&str> {
    routes::all(view).flat_map(|(_, route)| route.certified()).collect()
}

fn next(certificate: &Certificate, issuers: &[Issuer], earliest: Timestamp) -> (Timestamp, Chore) {
    let renewal = certificate.issued.as_ref().and_then(|issued| issued.renewal.as_ref()).filter(|_| certificate.order.is_none());
    // One of an authority that is set no longer, such as one for trials, is replaced at once.
    match renewal.filter(|renewal| issuers.iter().any(|issuer| issuer.directory == renewal.directory)) {
        Some(renewal) => {
            renewal.ask_at.filter(|at| *at < renewal.at).map_or((renewal.at.max(earliest), Chore::Order), |at| (at, Chore::Ask))
        }
        None => (earliest, Chore::Order),
    }
}

/// A route may come back: then it finds its certificate, and the pause that an authority's no has earned. What users brought stays.
fn end(certificate: &Certificate) -> Option<Timestamp> {
    match (&certificate.issued, &certificate.setback) {
        (Some(issued), _) => issued.renewal.as_ref().map(|_| issued.until),
        (None, Some(setback)) if setback.refusals > 0 => Some(setback.retry_at.plus(HOUR)),
        (None, _) => Some(Timestamp::default()),
    }
}

/// Whom to ask. After long failures the two take turns: after a day, or sooner when less of a certificate's life is left.
#[must_use]
pub fn issuer(view: &View, certificate: &Certificate, now: Timestamp) -> Issuer {
    let left = certificate.issued.as_ref().map_or(Duration::ZERO, |issued| issued.until.since(now));
    let failed = certificate.setback.as_ref().filter(|setback| now.since(setback.since) >= (left / 2).clamp(3 * SHORTEST_PAUSE, DAY));
    let rank = |issuer: &Issuer| {
        let has_order = certificate.order.as_ref().is_some_and(|order| order.directory == issuer.directory);
        (!has_order, failed.is_some_and(|setback| setback.directory == issuer.directory))
    };
    issuers(view).into_iter().min_by_key(rank).unwrap_or_default()
}

/// How a name is proved.
#[must_use]
pub fn proof(name: &str, certificate: &Certificate, issuer: &Issuer) -> Proof {
    if name.starts_with("*.") { Proof::Dns } else { issuer.proof.unwrap_or(certificate.proof) }
}

/// Takes note of a try that came to nothing.
pub fn set_back(certificate: &mut Certificate, issuer: &Issuer, (fault, why): (Fault, &str), now: Timestamp) {
    let Setback { since, mut refusals, .. } = certificate.setback.take().unwrap_or(Setback { since: now, ..Setback::default() });
    let mut pause = if fault == Fault::Limited { HOUR } else { (now.since(since) / 2).clamp(SHORTEST_PAUSE, LONGEST_PAUSE) };
    // An order that comes to nothing for an hour is given up, and counts as a no.
    let is_vain = certificate.order.as_ref().is_some_and(|order| now.since(order.placed.max(since)) > HOUR);
    if fault == Fault::Refused || (fault == Fault::Passing && is_vain) {
        pause = AFTER_REFUSAL.get(refusals as usize).map_or(DAY, |seconds| Duration::from_secs(*seconds));
        refusals = refusals.saturating_add(1);
        certificate.order = None;
        certificate.proof = if certificate.proof == Proof::Http { Proof::TlsAlpn } else { Proof::Http };
    }
    let why = why[..why.floor_char_boundary(limits::ERROR_BYTES)].to_owned();
    certificate.setback = Some(Setback { why, since, refusals, directory: issuer.directory.clone(), retry_at: now.plus(pause) });
}

/// When to renew: somewhere in the window that its authority names; else after two thirds of its life, or half of a short one.
#[must_use]
pub fn renew_at(issued: &Issued, window: Option<(Timestamp, Timestamp)>) -> Timestamp {
    let life = issued.until.since(issued.since);
    let usual = issued.since.plus(if life < 10 * DAY { life / 2 } else { life / 3 * 2 });
    // The milliseconds of its arrival are as good as chance, and the same whenever it is asked.
    let at = window.map_or(usual, |(from, to)| from.plus(to.since(from).mul_f64((issued.since.0 % 1_000) as f64 / 1_000.0)));
    // An authority that says "now" of each new one gets one order a minute at most, and one that says "never" is not believed.
    at.clamp(issued.since.plus((life / 10).min(Duration::from_secs(60))), issued.since.plus(life / 10 * 9))
}

/// The certificates that some route needs, with their keys: what routers get.
#[must_use]
pub fn served(view: &View) -> Items<NodeValue> {
    let names = names(view);
    let wildcards: BTreeSet<String> = names.iter().filter_map(|name| wildcard_of(name)).collect();
    let takes_any = routes::all(view).any(|(_, route)| route.host == cluster_types::route::ANY_HOST);
    let is_needed = |name: &String| {
        names.contains(name.as_str())
            || wildcards.contains(name)
            || wildcard_of(name).is_some_and(|wildcard| names.contains(wildcard.as_str()))
    };
    let value = |(named, certificate): (&Named, &Certificate)| {
        let issued = certificate.issued.as_ref().filter(|issued| takes_any || issued.names.iter().any(is_needed))?;
        let key = ValueKey { object: named.id, number: issued.since.0, task: None };
        Some((key, Arc::new(NodeValue { key, data: issued.bundle.clone() })))
    };
    all(view).filter_map(value).collect()
}

/// What is wrong with the certificate of a host, if anything.
#[must_use]
pub fn lack(view: &View, host: &str, now: Timestamp) -> Option<String> {
    let until = all(view).filter(|(_, it)| it.covers(host)).filter_map(|(_, it)| Some(it.issued.as_ref()?.until)).max();
    let setback = of(view, host).or_else(|| of(view, &wildcard_of(host)?)).and_then(|certificate| certificate.setback.as_ref());
    let state = match until {
        None => format!("{host} has no certificate yet"),
        Some(until) if until <= now => format!("the certificate of {host} has ended"),
        Some(_) => setback.map(|_| format!("the certificate of {host} is not renewed"))?,
    };
    let why = setback.map(|setback| format!("{} (next try in {} s)", setback.why, setback.retry_at.since(now).as_secs()));
    Some(format!("{state}: {}", why.unwrap_or_else(|| "one is being ordered".to_owned())))
}

#[cfg(test)]
mod tests;
