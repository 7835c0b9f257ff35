//! Certificate scheduling: which route hostnames need a certificate, when to order it, from which
//! ACME server, and how long to back off after a failure. The leader performs the actions.
//!
//! Each name has its own certificate, so a mistyped name does not block the others and a route
//! change never orders a name twice. All times are wall-clock times, as in certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::certificate::{ChallengeType, IssuedCertificate, OrderBackoff};
use cluster_types::route::RouteObstacle;
use cluster_types::route::wildcard_of;
use cluster_types::{Certificate, FileContent, FileKey, Issuer, Named, NamedKind, SyncSet, Timestamp, limits};

use crate::queries::routes;

const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);
/// The delays after successive rejections by the ACME server. Let's Encrypt allows five failures
/// per hour. The second attempt uses the other challenge type.
const REJECTION_BACKOFF_SECS: [u64; 5] = [5, 60, 600, 6_000, 86_400];
/// The bounds of the delay after a failure that does not count against the ACME server's limits.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(3);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(600);

/// The next action for a certificate name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateAction {
    /// Order a certificate, or continue the existing order.
    Order,
    /// Ask the ACME server when to renew the certificate.
    Ask,
    /// Remove the record, which is no longer needed.
    Forget,
}

/// The kind of failure of an attempt to order a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrderFailure {
    /// The attempt used no quota, because the name does not resolve to the cluster or a server did
    /// not respond. The order is kept.
    Transient,
    /// The ACME server's rate limit was reached, possibly for other names. This implies nothing
    /// about this name or its challenge type.
    RateLimited,
    /// The ACME server rejected the order.
    Refused,
}

/// Returns all certificates, sorted by name.
pub fn all(view: &View) -> impl Iterator<Item = (&Named, &Certificate)> {
    view.named_of(NamedKind::Certificate, "").filter_map(|named| Some((&**named, named.content.certificate()?)))
}

/// Returns the primary issuer (the default unless one is configured), followed by the fallback
/// issuer, if any.
#[must_use]
pub fn issuers(view: &View) -> Vec<Issuer> {
    let set = |is_fallback| {
        view.named_of(NamedKind::Issuer, "").filter_map(|named| named.content.issuer()).find(|it| it.is_fallback == is_fallback)
    };
    let usual = Issuer { directory: Issuer::DEFAULT_DIRECTORY.to_owned(), ..Issuer::default() };
    [set(false).unwrap_or(&usual)].into_iter().chain(set(true)).cloned().collect()
}

/// Returns the next action for each name with its due time, earliest first.
#[must_use]
pub fn scheduled_actions(view: &View, now: Timestamp) -> Vec<(Timestamp, String, CertificateAction)> {
    if crate::queries::backups::recovery(view).is_some() {
        return Vec::new();
    }
    let issuers = issuers(view);
    let mut wanted = required_names(view, issuers.iter().any(|issuer| issuer.dns_program.is_some()));
    let set_at = view.named_of(NamedKind::Issuer, "").map(|named| named.meta.version).max().unwrap_or_default();
    let mut agenda = Vec::new();
    for (named, certificate) in all(view) {
        // Configuring an issuer cancels any earlier backoff.
        let pause = certificate.backoff.as_ref().filter(|_| named.meta.version > set_at).map(|backoff| backoff.retry_at);
        let action = match wanted.remove(named.name.as_str()) {
            Some(from) if from <= now || certificate.issued.is_some() => {
                Some(next_action(certificate, &issuers, from.max(pause.unwrap_or_default())))
            }
            _ => removal_time(certificate).map(|at| (at, CertificateAction::Forget)),
        };
        agenda.extend(action.map(|(at, action)| (at, named.name.clone(), action)));
    }
    agenda.extend(wanted.into_iter().map(|(name, from)| (from, name.to_owned(), CertificateAction::Order)));
    agenda.sort_by_key(|(at, ..)| *at);
    agenda
}

/// Returns the names that need their own certificate, each with the earliest time to order it. A
/// name that an imported certificate covers needs none until shortly before that certificate
/// expires.
fn required_names(view: &View, can_have_wildcards: bool) -> BTreeMap<&str, Timestamp> {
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
        let is_covered = can_have_wildcards && names.contains(wildcard.as_str()) && relies_on_wildcard(view, name, &wildcard);
        (!is_covered).then(|| (*name, from.max(shared_until(view, name, &names).unwrap_or_default())))
    });
    own.collect()
}

fn certificate_named<'v>(view: &'v View, name: &str) -> Option<&'v Certificate> {
    view.named_by_name(NamedKind::Certificate, name)?.content.certificate()
}

fn expires_at(view: &View, name: &str) -> Option<Timestamp> {
    Some(certificate_named(view, name)?.issued.as_ref()?.until)
}

/// Returns whether a name can rely on the wildcard certificate instead of having its own. A name
/// that already has a certificate keeps renewing it until the wildcard certificate is issued. A
/// name also gets its own certificate if orders for the wildcard have been failing for an hour and
/// the wildcard certificate is missing or about to expire.
fn relies_on_wildcard(view: &View, name: &str, wildcard: &str) -> bool {
    let (until, backoff) = (expires_at(view, wildcard), certificate_named(view, wildcard).and_then(|it| it.backoff.as_ref()));
    let is_lost = backoff.is_some_and(|it| it.retry_at.since(it.since) > HOUR && until < Some(it.retry_at.plus(DAY)));
    !is_lost && (until.is_some() || expires_at(view, name).is_none())
}

/// Returns the time until which the order for `name` is postponed, if the imported certificate
/// stored under `name` also covers other names that still need it. A new certificate would
/// overwrite the imported one, so it is ordered only after the other names have their own, or one
/// hour before expiry at the latest.
fn shared_until(view: &View, name: &str, names: &BTreeSet<&str>) -> Option<Timestamp> {
    let certificate = certificate_named(view, name)?;
    let imported = certificate.issued.as_ref().filter(|issued| issued.renewal.is_none() && issued.names.len() > 1)?;
    let has_another = |other: &str| other == name || expires_at(view, other) > Some(imported.until);
    let needs_it =
        |other: &&str| certificate.covers(other) && !has_another(other) && !wildcard_of(other).is_some_and(|it| has_another(&it));
    names.iter().any(needs_it).then(|| imported.since.plus(imported.until.since(imported.since).saturating_sub(HOUR)))
}

fn names(view: &View) -> BTreeSet<&str> {
    routes::all(view).flat_map(|(_, route)| route.certificate_names()).collect()
}

fn next_action(certificate: &Certificate, issuers: &[Issuer], earliest: Timestamp) -> (Timestamp, CertificateAction) {
    let renewal = certificate.issued.as_ref().and_then(|issued| issued.renewal.as_ref()).filter(|_| certificate.order.is_none());
    // A certificate from an issuer that is no longer configured, such as a staging server, is
    // replaced immediately.
    match renewal.filter(|renewal| issuers.iter().any(|issuer| issuer.directory == renewal.directory)) {
        Some(renewal) => renewal
            .ask_at
            .filter(|at| *at < renewal.at)
            .map_or((renewal.at.max(earliest), CertificateAction::Order), |at| (at, CertificateAction::Ask)),
        None => (earliest, CertificateAction::Order),
    }
}

/// Returns when to remove a certificate record that no route needs. The certificate and any
/// rejection backoff are kept until they expire, in case the route returns. Imported certificates
/// are never removed.
fn removal_time(certificate: &Certificate) -> Option<Timestamp> {
    match (&certificate.issued, &certificate.backoff) {
        (Some(issued), _) => issued.renewal.as_ref().map(|_| issued.until),
        (None, Some(backoff)) if backoff.refusals > 0 => Some(backoff.retry_at.plus(HOUR)),
        (None, _) => Some(Timestamp::default()),
    }
}

/// Selects the issuer to order from. After failing for a day, or sooner if the certificate is close
/// to expiry, the two issuers alternate.
#[must_use]
pub fn issuer(view: &View, certificate: &Certificate, now: Timestamp) -> Issuer {
    let left = certificate.issued.as_ref().map_or(Duration::ZERO, |issued| issued.until.since(now));
    let failed = certificate.backoff.as_ref().filter(|backoff| now.since(backoff.since) >= (left / 2).clamp(3 * MIN_RETRY_DELAY, DAY));
    let rank = |issuer: &Issuer| {
        let has_order = certificate.order.as_ref().is_some_and(|order| order.directory == issuer.directory);
        (!has_order, failed.is_some_and(|backoff| backoff.directory == issuer.directory))
    };
    issuers(view).into_iter().min_by_key(rank).unwrap_or_default()
}

/// Returns the ACME challenge type to use for a name.
#[must_use]
pub fn challenge_type(name: &str, certificate: &Certificate, issuer: &Issuer) -> ChallengeType {
    if name.starts_with("*.") { ChallengeType::Dns } else { issuer.proof.unwrap_or(certificate.proof) }
}

/// Records a failed attempt and schedules the retry.
pub fn record_failure(certificate: &mut Certificate, issuer: &Issuer, (fault, why): (OrderFailure, &str), now: Timestamp) {
    let OrderBackoff { since, mut refusals, .. } =
        certificate.backoff.take().unwrap_or(OrderBackoff { since: now, ..OrderBackoff::default() });
    let mut pause = if fault == OrderFailure::RateLimited { HOUR } else { (now.since(since) / 2).clamp(MIN_RETRY_DELAY, MAX_RETRY_DELAY) };
    // An order that keeps failing for an hour is abandoned and counts as a rejection.
    let is_vain = certificate.order.as_ref().is_some_and(|order| now.since(order.placed.max(since)) > HOUR);
    if fault == OrderFailure::Refused || (fault == OrderFailure::Transient && is_vain) {
        pause = REJECTION_BACKOFF_SECS.get(refusals as usize).map_or(DAY, |seconds| Duration::from_secs(*seconds));
        refusals = refusals.saturating_add(1);
        certificate.order = None;
        certificate.proof = if certificate.proof == ChallengeType::Http { ChallengeType::TlsAlpn } else { ChallengeType::Http };
    }
    let why = why[..why.floor_char_boundary(limits::MAX_ERROR_BYTES)].to_owned();
    certificate.backoff = Some(OrderBackoff { why, since, refusals, directory: issuer.directory.clone(), retry_at: now.plus(pause) });
}

/// Returns the renewal time: a point in the window that the ACME server suggests, or else after two
/// thirds of the lifetime (half for short-lived certificates).
#[must_use]
pub fn renew_at(issued: &IssuedCertificate, window: Option<(Timestamp, Timestamp)>) -> Timestamp {
    let life = issued.until.since(issued.since);
    let usual = issued.since.plus(if life < 10 * DAY { life / 2 } else { life / 3 * 2 });
    // The milliseconds of the issue time serve as jitter that is the same on every call.
    let at = window.map_or(usual, |(from, to)| from.plus(to.since(from).mul_f64((issued.since.0 % 1_000) as f64 / 1_000.0)));
    // Clamp the result, so that a server that always suggests "now" gets at most one order per
    // minute, and "never" is ignored.
    at.clamp(issued.since.plus((life / 10).min(Duration::from_secs(60))), issued.since.plus(life / 10 * 9))
}

/// Returns the certificates and private keys that routes need, which are sent to the routers.
#[must_use]
pub fn served(view: &View) -> SyncSet<FileContent> {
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
        let key = FileKey { object: named.id, number: issued.since.0, task: None };
        Some((key, Arc::new(FileContent { key, data: issued.bundle.clone() })))
    };
    all(view).filter_map(value).collect()
}

/// Describes the problem with a hostname's certificate, if there is one.
#[must_use]
pub fn problem(view: &View, host: &str, now: Timestamp) -> Option<(RouteObstacle, String)> {
    let until = all(view).filter(|(_, it)| it.covers(host)).filter_map(|(_, it)| Some(it.issued.as_ref()?.until)).max();
    let backoff = certificate_named(view, host)
        .or_else(|| certificate_named(view, &wildcard_of(host)?))
        .and_then(|certificate| certificate.backoff.as_ref());
    let state = match until {
        None => format!("{host} has no certificate yet"),
        Some(until) if until <= now => format!("the certificate for {host} has expired"),
        Some(_) => backoff.map(|_| format!("the certificate for {host} could not be renewed"))?,
    };
    let why = backoff.map(|backoff| format!("{} (retrying in {} s)", backoff.why, backoff.retry_at.since(now).as_secs()));
    let obstacle = if backoff.is_some() || until.is_some() { RouteObstacle::Certificate } else { RouteObstacle::CertificateOrder };
    Some((obstacle, format!("{state}: {}", why.unwrap_or_else(|| "an order is in progress".to_owned()))))
}

#[cfg(test)]
mod tests;
