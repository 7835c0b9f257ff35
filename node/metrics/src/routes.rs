//! Router metrics: this host's request statistics, which dashboards sum over all hosts, and the
//! expiry times of route certificates.

use cluster_raft::Raft;
use cluster_types::NamedKind;
use cluster_types::route::{LATENCY_BUCKETS, RouteTraffic};

use crate::page::{MetricFamily, Page};

/// Writes the router and certificate metrics.
pub(crate) fn write(page: &mut Page, all: &[RouteTraffic], raft: Option<&Raft>) {
    write_per_route(
        page.counter("cluster_router_requests_total", "Total number of requests, by status class."),
        all,
        |family, labels, traffic| {
            for (code, count) in ["1xx", "2xx", "3xx", "4xx", "5xx"].into_iter().zip(traffic.answers.statuses) {
                family.sample(&[labels, &[("code", code)]].concat(), count);
            }
        },
    );
    for (name, help) in [
        ("cluster_router_response_seconds", "Time until the start of the response, in seconds."),
        ("cluster_router_answer_seconds", "Deprecated: use cluster_router_response_seconds."),
    ] {
        write_per_route(page.histogram(name, help), all, write_latency);
    }
    let one = |family: MetricFamily<'_>, value: fn(&RouteTraffic) -> u64| {
        write_per_route(family, all, |family, labels, it| family.sample(labels, value(it)))
    };
    one(page.counter("cluster_router_retries_total", "Total number of requests retried after a replica failed."), |traffic| {
        traffic.retries
    });
    one(page.counter("cluster_router_held_total", "Total number of requests that waited for an available replica."), |traffic| {
        traffic.held
    });
    one(
        page.gauge("cluster_router_open_requests", "Number of in-flight requests to the replicas of a revision, across all routes."),
        |traffic| traffic.open,
    );
    one(page.gauge("cluster_router_ejected_replicas", "Number of replicas ejected from load balancing after failures."), |it| {
        it.ejected.len() as u64
    });
    let mut ends = page.gauge(
        "cluster_manager_route_certificate_expiry_timestamp_seconds",
        "Expiry time of a route certificate, in seconds since the Unix epoch, or 0 if it has not been issued.",
    );
    for named in raft.map(Raft::view).iter().flat_map(|view| view.named_of(NamedKind::Certificate, "")) {
        let issued = named.content.certificate().and_then(|certificate| certificate.issued.as_ref());
        ends.sample(&[("name", &named.name)], issued.map_or(0, |issued| issued.until.0 / 1_000));
    }
}

fn write_per_route(
    mut family: MetricFamily<'_>,
    all: &[RouteTraffic],
    write: impl Fn(&mut MetricFamily<'_>, &[(&str, &str)], &RouteTraffic),
) {
    for traffic in all {
        write(
            &mut family,
            &[("service", &traffic.service), ("route", &traffic.route), ("revision", &traffic.revision.to_string())],
            traffic,
        );
    }
}

fn write_latency(family: &mut MetricFamily<'_>, labels: &[(&str, &str)], traffic: &RouteTraffic) {
    let bounds = LATENCY_BUCKETS.iter().map(|bound| (*bound as f64 / 1e6).to_string()).chain(["+Inf".to_owned()]);
    let mut within = 0_u64;
    for (bound, count) in bounds.zip(traffic.answers.times) {
        within = within.saturating_add(count);
        family.sample_with_suffix("_bucket", &[labels, &[("le", &bound)]].concat(), within);
    }
    family.sample_with_suffix("_sum", labels, traffic.answers.time as f64 / 1e6);
    family.sample_with_suffix("_count", labels, within);
}
