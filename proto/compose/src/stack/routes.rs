//! Converts `x-route`, which holds one HTTP route or a list of them. Traefik labels are not
//! converted here. The managers convert those to routes, because doing so requires the cluster's
//! state.

use cluster_types::route::{DEFAULT_TARGET_PORT, EXPOSED_LABEL, PORTLESS_ROUTES_LABEL};
use cluster_types::{Route, ServiceSpec};
use serde_json::Value;

use super::Converter;
use crate::model::Service;

const KEY: &str = "x-route";
/// The port of a route that specifies none, until [`mark_portless`] replaces it.
const NO_PORT: u16 = 0;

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
            parse(text, exposed(service).unwrap_or(NO_PORT))
        };
        given.iter().filter_map(|value| read(value).map_err(|why: String| self.error(&format!("{path}.{KEY}"), why, "")).ok()).collect()
    }
}

/// Parses a route with the defaults of a stack. The route's own options come later and override them.
fn parse(text: &str, port: u16) -> Result<Route, String> {
    if text.parse::<Route>()?.port == NO_PORT {
        return Err("`0` is not a valid port: use 1 to 65535".to_owned());
    }
    let (url, options) = text.split_once(',').unwrap_or((text, ""));
    format!("{url},raw-path,port={port},{options}").parse()
}

/// Tells the managers which routes have no port, so that they choose one from the image. Older
/// managers ignore that and use the default port.
pub(super) fn mark_portless(mut spec: ServiceSpec) -> ServiceSpec {
    let mut positions = Vec::new();
    for (position, route) in spec.routes.iter_mut().enumerate().filter(|(_, route)| route.port == NO_PORT) {
        route.port = DEFAULT_TARGET_PORT;
        positions.push(position.to_string());
    }
    spec.labels.extend((!positions.is_empty()).then(|| (PORTLESS_ROUTES_LABEL.to_owned(), positions.join(","))));
    spec
}

/// Returns the label that passes the exposed port to the managers, if the service has Traefik
/// labels.
pub(super) fn label(service: &Service) -> Option<(String, String)> {
    let mut keys = service.labels.keys().chain(service.deploy.iter().flat_map(|deploy| deploy.labels.keys()));
    exposed(service).filter(|_| keys.any(|key| key.starts_with("traefik."))).map(|port| (EXPOSED_LABEL.to_owned(), port.to_string()))
}

/// Returns the lowest TCP port in `expose`, whose items may be ranges.
fn exposed(service: &Service) -> Option<u16> {
    let tcp = service.expose.iter().filter(|ports| !ports.ends_with("/udp"));
    tcp.filter_map(|ports| ports.trim_end_matches("/tcp").split('-').next()?.parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_without_a_port_are_marked_for_the_managers() {
        let routes = ["http://a,port=80", "http://b", "http://c,raw-path=false"].map(|text| parse(text, NO_PORT).unwrap()).into();
        let spec = mark_portless(ServiceSpec { routes, ..ServiceSpec::default() });
        assert_eq!(spec.routes.iter().map(Route::to_string).collect::<Vec<_>>(), ["http://a,raw-path", "http://b,raw-path", "http://c"]);
        assert_eq!(spec.labels[PORTLESS_ROUTES_LABEL], "1,2");
        assert_eq!(parse("http://a", 3000).unwrap().port, 3000);
        assert!(parse("http://a,port=0", 3000).is_err());
    }
}
