//! `x-route` of a service: the requests that lead to it, one or a list. Traefik's labels become routes on the managers, who know the cluster.

use cluster_types::Route;
use cluster_types::route::EXPOSED_LABEL;
use serde_json::Value;

use super::Maker;
use crate::model::Service;

const KEY: &str = "x-route";

impl Maker<'_> {
    pub(super) fn routes(&mut self, path: &str, service: &Service) -> Vec<Route> {
        let given = match service.extensions.get(KEY) {
            None => return Vec::new(),
            Some(Value::Array(list)) => list.as_slice(),
            Some(one) => std::slice::from_ref(one),
        };
        let read = |value: &Value| {
            let text = value.as_str().ok_or_else(|| "a route is one text, such as https://shop.example.com/api,port=8080".to_owned())?;
            // A port of its own comes later, and counts.
            let (url, options) = text.split_once(',').unwrap_or((text, ""));
            exposed(service).map_or_else(|| text.parse(), |port| format!("{url},port={port},{options}").parse())
        };
        given.iter().filter_map(|value| read(value).map_err(|why: String| self.problem(&format!("{path}.{KEY}"), why, "")).ok()).collect()
    }
}

/// What the managers must know of `expose` for Traefik's labels.
pub(super) fn label(service: &Service) -> Option<(String, String)> {
    let mut keys = service.labels.keys().chain(service.deploy.iter().flat_map(|deploy| deploy.labels.keys()));
    exposed(service).filter(|_| keys.any(|key| key.starts_with("traefik."))).map(|port| (EXPOSED_LABEL.to_owned(), port.to_string()))
}

fn exposed(service: &Service) -> Option<u16> {
    service.expose.iter().filter_map(|port| port.trim_end_matches("/tcp").parse().ok()).min()
}
