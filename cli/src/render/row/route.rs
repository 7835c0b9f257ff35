//! Rows of `route ls` and `top routes`.

use cluster_client::{CertificateView, RouteKey, RouteLoad, ServiceView, UsageSample};
use cluster_types::route::{ResponseStats, covers};
use cluster_types::{Certificate, Route};
use serde_json::{Value, json};

use super::Row;
use super::certificate::{relative_time, state};

/// A route of a service.
pub(crate) struct RouteRow<'a> {
    pub(crate) route: &'a Route,
    pub(crate) service: &'a ServiceView,
    certificate: Option<&'a Certificate>,
    answers: ResponseStats,
}

impl<'a> RouteRow<'a> {
    pub(crate) fn new(service: &'a ServiceView, route: &'a Route, certificates: &'a [CertificateView], usage_sample: &UsageSample) -> Self {
        let its = |host| certificates.iter().filter(move |view| covers(view.name(), host) || view.certificate.covers(host));
        let certificate =
            route.certificate_names().take(1).flat_map(its).map(|view| &view.certificate).max_by_key(|it| Some(it.issued.as_ref()?.until));
        let key = |revision| (service.name().to_owned(), route.name(), revision);
        let answers =
            usage_sample.routes.range(key(0)..=key(u64::MAX)).fold(ResponseStats::default(), |sum, (_, load)| sum.merged(&load.all));
        Self { route, service, certificate, answers }
    }

    fn replicas(&self) -> String {
        format!("{}/{}", self.service.running, self.service.desired_tasks())
    }

    fn state(&self) -> &'static str {
        self.route.certificate_names().next().map_or("", |_| self.certificate.map_or("ordered", state))
    }
}

impl Row for RouteRow<'_> {
    const HEADINGS: &'static [&'static str] = &["ROUTE", "SERVICE", "PORT", "REPLICAS", "CERTIFICATE", "REQUESTS", "5XX"];
    const OPTIONAL: &'static [&'static str] = &["CERTIFICATE"];

    fn id(&self) -> String {
        self.route.name()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let issued = self.certificate.and_then(|certificate| certificate.issued.as_ref()).filter(|_| self.state() == "valid");
        let certificate = issued.map_or_else(|| self.state().to_owned(), |issued| format!("expires {}", relative_time(issued.until)));
        let [port, requests, errors] =
            [self.route.port.into(), self.answers.count(), self.answers.errors()].map(|number| number.to_string());
        vec![self.id(), self.service.name().to_owned(), port, self.replicas(), certificate, requests, errors]
    }

    fn json(&self) -> Value {
        json!({
            "Route": self.id(), "Spec": self.route.to_string(), "Service": self.service.name(), "Port": self.route.port, "Replicas": self.replicas(),
            "Certificate": self.state(), "Requests": self.answers.count(), "Errors": self.answers.errors(),
        })
    }

    fn detail_lines(&self, _: bool) -> Vec<String> {
        self.certificate.iter().filter_map(|certificate| Some(format!("  {}", certificate.backoff.as_ref()?.why))).collect()
    }
}

impl Row for (RouteKey, RouteLoad) {
    const HEADINGS: &'static [&'static str] = &["ROUTE", "SERVICE", "REVISION", "REQUESTS/S", "5XX", "P50", "P99", "OPEN", "TOTAL"];

    fn id(&self) -> String {
        self.0.1.clone()
    }

    fn cells(&self, _: bool) -> Vec<String> {
        let ((service, route, revision), RouteLoad { all, lately, rate, open }) = self.clone();
        let within = |percent| format!("<{} ms", lately.percentile(percent).as_millis());
        let errors = format!("{:.1}%", 100.0 * lately.errors() as f64 / lately.count() as f64);
        let [errors, half, most] = [errors, within(50), within(99)].map(|text| if lately.count() == 0 { "-".to_owned() } else { text });
        let revision = if revision == 0 { "router".to_owned() } else { revision.to_string() };
        vec![route, service, revision, format!("{rate:.0}"), errors, half, most, open.to_string(), all.count().to_string()]
    }

    fn json(&self) -> Value {
        let ((service, route, revision), RouteLoad { all, lately, rate, open }) = self;
        let within = |percent| (lately.count() > 0).then(|| lately.percentile(percent).as_secs_f64());
        json!({
            "Route": route, "Service": service, "Revision": revision, "RequestsPerSecond": rate, "P50": within(50), "P99": within(99), "Open": open,
            "Requests": all.count(), "Errors": all.errors(),
        })
    }
}
