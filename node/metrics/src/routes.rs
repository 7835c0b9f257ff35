//! What this host's router has counted, and when certificates end. Boards sum the former over all hosts.

use cluster_raft::Raft;
use cluster_types::NamedKind;
use cluster_types::route::{LATENCY_BUCKETS, RouteTraffic};

use crate::page::{Family, Page};

/// Writes them.
pub(crate) fn write(page: &mut Page, all: &[RouteTraffic], raft: Option<&Raft>) {
    each(page.counter("cluster_router_requests_total", "Requests by the class of their status."), all, |family, labels, traffic| {
        for (code, count) in ["1xx", "2xx", "3xx", "4xx", "5xx"].into_iter().zip(traffic.answers.statuses) {
            family.sample(&[labels, &[("code", code)]].concat(), count);
        }
    });
    each(page.histogram("cluster_router_answer_seconds", "Until an answer began."), all, times);
    let one =
        |family: Family<'_>, value: fn(&RouteTraffic) -> u64| each(family, all, |family, labels, it| family.sample(labels, value(it)));
    one(page.counter("cluster_router_retries_total", "Requests that a replica failed, and that were tried again."), |traffic| {
        traffic.retries
    });
    one(page.counter("cluster_router_held_total", "Requests that waited for a replica."), |traffic| traffic.held);
    one(page.gauge("cluster_router_open_requests", "Requests that the replicas of a revision have now, of any route."), |traffic| {
        traffic.open
    });
    one(page.gauge("cluster_router_ejected_replicas", "Replicas that are left alone because they failed."), |it| it.ejected.len() as u64);
    let mut ends =
        page.gauge("cluster_manager_route_certificate_expiry_timestamp_seconds", "When it ends, since 1970; 0 while there is none.");
    for named in raft.map(Raft::view).iter().flat_map(|view| view.named_of(NamedKind::Certificate, "")) {
        let issued = named.content.certificate().and_then(|certificate| certificate.issued.as_ref());
        ends.sample(&[("name", &named.name)], issued.map_or(0, |issued| issued.until.0 / 1_000));
    }
}

fn each(mut family: Family<'_>, all: &[RouteTraffic], write: impl Fn(&mut Family<'_>, &[(&str, &str)], &RouteTraffic)) {
    for traffic in all {
        write(
            &mut family,
            &[("service", &traffic.service), ("route", &traffic.route), ("revision", &traffic.revision.to_string())],
            traffic,
        );
    }
}

fn times(family: &mut Family<'_>, labels: &[(&str, &str)], traffic: &RouteTraffic) {
    let bounds = LATENCY_BUCKETS.iter().map(|bound| (*bound as f64 / 1e6).to_string()).chain(["+Inf".to_owned()]);
    let mut within = 0_u64;
    for (bound, count) in bounds.zip(traffic.answers.times) {
        within = within.saturating_add(count);
        family.part("_bucket", &[labels, &[("le", &bound)]].concat(), within);
    }
    family.part("_sum", labels, traffic.answers.time as f64 / 1e6);
    family.part("_count", labels, within);
}
