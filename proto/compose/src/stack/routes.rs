//! Converts `x-route`, which holds one HTTP route or a list of them. Traefik labels are not
//! converted here. The managers convert those to routes, because doing so requires the cluster's
//! state.

use cluster_types::Route;
use cluster_types::route::EXPOSED_LABEL;
use serde_json::Value;

use super::Converter;
use crate::model::Service;

const KEY: &str = "x-route";

impl Converter<'_> {
    pub(super) fn routes(&mut self, path: &str, service: &Service) -> Vec<Route> {
        let given = match service.extensions.get(KEY) {
            None => return Vec::new(),
            Some(Value::Array(list)) => list.as_slice(),
            Some(one) => std::slice::from_ref(one),
        };
        let read = |value: &Value| {
            let text =
                value.as_str().ok_or_else(|| "a route must be a string, such as https://shop.example.com/api,port=8080".to_owned())?;
            // The exposed port is only a default: a `port` option in the route comes later and
            // overrides it.
            let (url, options) = text.split_once(',').unwrap_or((text, ""));
            exposed(service).map_or_else(|| text.parse(), |port| format!("{url},port={port},{options}").parse())
        };
        given.iter().filter_map(|value| read(value).map_err(|why: String| self.error(&format!("{path}.{KEY}"), why, "")).ok()).collect()
    }
}

/// Returns the label that passes the exposed port to the managers, if the service has Traefik
/// labels.
pub(super) fn label(service: &Service) -> Option<(String, String)> {
    let mut keys = service.labels.keys().chain(service.deploy.iter().flat_map(|deploy| deploy.labels.keys()));
    exposed(service).filter(|_| keys.any(|key| key.starts_with("traefik."))).map(|port| (EXPOSED_LABEL.to_owned(), port.to_string()))
}

fn exposed(service: &Service) -> Option<u16> {
    service.expose.iter().filter_map(|port| port.trim_end_matches("/tcp").parse().ok()).min()
}
