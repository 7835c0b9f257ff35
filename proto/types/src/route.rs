//! HTTP routes, which map external requests on any host to a service and apply middleware to them.
//!
//! A route has a single text form, `https://HOST/PATH,OPTION,…`, that is used both by users and on
//! the wire. `decide::validate` validates routes, and `cluster-router` serves them.

pub mod archive;
mod maintenance;
mod middleware;
mod options;
mod routing;
mod rule;
mod traffic;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::maintenance::{MAX_PAGE_BYTES, Maintenance, MaintenanceScope};
pub use self::middleware::{COOKIE_PREFIX, Chain, Middleware, ServiceUrl, parse_addresses};
pub use self::routing::{ROUTER_LABEL, RoutingConfig};
pub use self::rule::{Matcher, Rule};
pub use self::traffic::{LATENCY_BUCKETS, ResponseStats, RouteTraffic};
use crate::duration;

/// The container port of a route that does not specify one.
pub const DEFAULT_TARGET_PORT: u16 = 80;
/// The host pattern that matches every host name.
pub const ANY_HOST: &str = "*";
/// The default cookie name for `sticky`.
pub const STICKY_COOKIE: &str = "cluster-replica";
/// The label that tells the managers a Compose service's `expose` port. That port is used when the
/// service's Traefik labels specify no port.
pub const EXPOSED_LABEL: &str = "cluster.exposed-port";
/// The label that lists the positions of a Compose service's routes that specify no port, separated
/// by commas. The managers choose those ports and remove the label.
pub const PORTLESS_ROUTES_LABEL: &str = "cluster.routes-without-port";
/// The reserved name of the middleware that closes a route. It can never be defined, so routers of
/// every version reject the requests of a route that uses it.
pub const CLOSED_MIDDLEWARE: &str = "cluster.closed";
/// The user and group id of router processes. Neither Debian nor systemd allocates this number.
pub const ROUTER_USER: u32 = 60_750;
/// The maximum size of a compiled regular expression.
pub const MAX_REGEX_BYTES: usize = 256 << 10;
/// How long a stopping replica may continue to serve requests, unless the route overrides it.
const DEFAULT_DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// A host name and path prefix that a service serves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Route {
    /// The scheme on which requests are accepted.
    pub scheme: Scheme,
    /// The host name, in lower case. `*.example.com` matches every host with exactly one more
    /// label.
    pub host: String,
    /// The path prefix, matched by whole segments. `/` matches every path.
    pub path: String,
    /// An additional condition on requests, in [`Rule`] syntax.
    pub rule: Option<String>,
    /// The priority. If two routes match a request, the one with the higher priority wins.
    pub priority: Option<u32>,
    /// Whether the route is reachable only from other routes, through `forward-auth` and
    /// `error-page`.
    pub is_internal: bool,
    /// The port on which the containers listen.
    pub port: u16,
    /// The protocol that the containers use on that port.
    pub protocol: AppProtocol,
    /// The name of the cookie that pins a client to one replica.
    pub sticky: Option<String>,
    /// The time within which a replica must start its response, or zero for no limit.
    pub timeout: Option<Duration>,
    /// How long a stopping replica may continue to serve requests.
    pub drain: Option<Duration>,
    /// Additional domain names for which to obtain certificates.
    pub certificates: Vec<String>,
    /// The middleware applied to each request.
    pub chain: Chain,
    /// If the route was generated from the service's `traefik.*` labels, the name of the Traefik
    /// router that those labels define.
    pub label: Option<String>,
    /// Whether the containers receive the path as the client sent it, instead of its normalized form.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub raw_path: bool,
}

/// The scheme on which a route accepts requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scheme {
    /// Port 80.
    Http,
    /// Port 443.
    Https,
}

/// The protocol between the router and a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AppProtocol {
    /// HTTP/1.1, or HTTP/2 for gRPC requests.
    Http,
    /// HTTP/2 without TLS.
    H2c,
    /// HTTP/1.1 over TLS, without certificate verification.
    Https,
}

/// Implements conversion of an enum to and from its text form.
macro_rules! words {
    ($type:ty, $noun:literal: $($variant:ident = $word:literal),+) => {
        impl $type {
            /// Returns the text form.
            #[must_use]
            pub fn word(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }

        impl std::str::FromStr for $type {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                match text {
                    $($word => Ok(Self::$variant),)+
                    _ => Err(format!("`{text}` is not a valid {}: use {}", $noun, [$($word),+].join(" or "))),
                }
            }
        }
    };
}
pub(crate) use words;

/// What keeps a route from being served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteObstacle {
    /// Its certificate is being ordered.
    CertificateOrder,
    /// Its certificate cannot be obtained.
    Certificate,
    /// Its configuration has an error.
    Configuration,
}

words!(Scheme, "scheme": Http = "http", Https = "https");
words!(AppProtocol, "protocol": Http = "http", H2c = "h2c", Https = "https");

impl Scheme {
    /// All schemes.
    pub const ALL: [Self; 2] = [Self::Http, Self::Https];

    /// Returns the port on which every host serves this scheme.
    #[must_use]
    pub fn port(self) -> u16 {
        match self {
            Self::Http => 80,
            Self::Https => 443,
        }
    }
}

impl Route {
    /// Creates a route for all paths of `host`, with default options.
    #[must_use]
    pub fn new(scheme: Scheme, host: &str) -> Self {
        Self {
            scheme,
            host: host.trim_end_matches('.').to_ascii_lowercase(),
            path: "/".to_owned(),
            rule: None,
            priority: None,
            is_internal: false,
            port: DEFAULT_TARGET_PORT,
            protocol: AppProtocol::Http,
            sticky: None,
            timeout: None,
            drain: None,
            certificates: Vec::new(),
            chain: Chain::default(),
            label: None,
            raw_path: false,
        }
    }

    /// Returns the text form without options.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}://{}{}", self.scheme.word(), self.host, self.path.trim_end_matches('/'))
    }

    /// Returns the name that distinguishes this route from the service's other routes in listings
    /// and metrics.
    #[must_use]
    pub fn name(&self) -> String {
        self.rule.as_ref().map_or_else(|| self.url(), |rule| format!("{} if {rule}", self.url()))
    }

    /// Returns the fields that determine which requests the route matches. No two routes may have
    /// the same key.
    #[must_use]
    pub fn match_key(&self) -> (Scheme, &str, &str, Option<&str>) {
        (self.scheme, &self.host, &self.path, self.rule.as_deref())
    }

    /// Returns the route's priority or, if it has none, the length of the equivalent Traefik rule.
    #[must_use]
    pub fn rank(&self) -> u32 {
        let path = if self.path == "/" { 0 } else { " && PathPrefix(``)".len() + self.path.len() };
        let length = "Host(``)".len() + self.host.len() + path + self.rule.as_ref().map_or(0, |rule| " && ".len() + rule.len());
        self.priority.unwrap_or(length.try_into().unwrap_or(u32::MAX))
    }

    /// Returns whether the route rejects all requests, because its Traefik labels cannot be applied.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.chain.uses().any(|name| name == CLOSED_MIDDLEWARE)
    }

    /// Returns the domain names for which the route needs certificates.
    pub fn certificate_names(&self) -> impl Iterator<Item = &str> {
        let needs = self.scheme == Scheme::Https && !self.is_internal;
        [&self.host].into_iter().chain(&self.certificates).map(String::as_str).filter(move |name| needs && *name != ANY_HOST)
    }

    fn set_option(&mut self, key: &str, value: &str) -> Result<(), String> {
        match (key, value) {
            ("port", _) => self.port = value.parse().map_err(|_| format!("`{value}` is not a valid port: use 1 to 65535"))?,
            ("protocol", _) => self.protocol = value.parse()?,
            ("rule", _) => self.rule = Some(value.to_owned()),
            ("priority", _) => self.priority = Some(value.parse().map_err(|_| format!("`{value}` is not a valid priority: use a number"))?),
            ("internal", "") => self.is_internal = true,
            ("raw-path", "" | "true" | "false") => self.raw_path = value != "false",
            ("raw-path", _) => return Err("write raw-path or raw-path=false".to_owned()),
            ("sticky", "") => self.sticky = Some(STICKY_COOKIE.to_owned()),
            ("sticky", _) => self.sticky = Some(value.to_owned()),
            ("timeout", _) => self.timeout = Some(duration::parse(value)?),
            ("drain", _) => self.drain = Some(duration::parse(value)?),
            ("certificate", _) => self.certificates.push(value.to_ascii_lowercase()),
            ("label", _) => self.label = Some(value.to_owned()),
            ("strip", "") => self.chain.0.push(Middleware::Strip(vec![self.path.clone()])),
            _ => self.chain.0.push(Middleware::parse(key, value)?),
        }
        Ok(())
    }

    fn options(&self) -> impl Iterator<Item = (&'static str, String)> {
        let seconds = |time: Duration| format!("{}s", time.as_secs_f64());
        let single = [
            ("port", (self.port != DEFAULT_TARGET_PORT).then(|| self.port.to_string())),
            ("protocol", (self.protocol != AppProtocol::Http).then(|| self.protocol.word().to_owned())),
            ("rule", self.rule.clone()),
            ("priority", self.priority.map(|priority| priority.to_string())),
            ("internal", self.is_internal.then(String::new)),
            ("sticky", self.sticky.clone()),
            ("timeout", self.timeout.map(seconds)),
            ("drain", self.drain.map(seconds)),
            ("raw-path", self.raw_path.then(String::new)),
            ("label", self.label.clone()),
        ];
        let certificates = self.certificates.iter().map(|name| ("certificate", name.clone()));
        single
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .chain(certificates)
            .chain(self.chain.0.iter().map(Middleware::to_option))
    }
}

/// Returns how long a stopping replica with these routes may continue to serve requests.
#[must_use]
pub fn drain_timeout(routes: &[Route]) -> Duration {
    routes.iter().filter_map(|route| route.drain).max().unwrap_or(DEFAULT_DRAIN_TIMEOUT)
}

/// Returns the wildcard name that covers `host`.
#[must_use]
pub fn wildcard_of(host: &str) -> Option<String> {
    host.split_once('.').map(|(_, rest)| format!("*.{rest}"))
}

/// Returns whether `name`, which may be a wildcard, matches `host`.
#[must_use]
pub fn covers(name: &str, host: &str) -> bool {
    name == host || name.strip_prefix("*.").is_some_and(|rest| host.split_once('.').is_some_and(|(_, theirs)| theirs == rest))
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url())?;
        self.options().try_for_each(|option| write!(f, ",{}", options::format_option(option)))
    }
}

impl FromStr for Route {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (url, rest) = text.split_once(',').unwrap_or((text, ""));
        let (scheme, place) =
            url.trim().split_once("://").ok_or_else(|| format!("a route must start with a scheme: write https://{url}"))?;
        let (host, path) = place.split_once('/').unwrap_or((place, ""));
        if let Some((host, port)) = host.split_once(':') {
            return Err(format!("routes are served on ports 80 and 443; to set the container port, write {scheme}://{host},port={port}"));
        }
        let mut route = Self { path: format!("/{}", path.trim_end_matches('/')), ..Self::new(scheme.parse()?, host) };
        options::parse(rest)?.iter().try_for_each(|(key, value)| route.set_option(key, value))?;
        Ok(route)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALL: &str = "https://*.shop.example/api,port=8080,protocol=h2c,rule=\"Header(`a`, `b`)\",priority=7,internal,sticky=id,timeout=0s,\
        drain=0.5s,raw-path,label=web,certificate=shop.example,to-https=permanent,redirect=^/a /b,rewrite=^/a(.*) /b$1,strip=/a /b,prefix=/c,\
        basic-auth=ann:{SHA}x,forward-auth=http://auth:9091/verify?a=b remote-user,allow=10.0.0.0/8 ::1/128,deny=1.2.3.4/32,\
        request-header=a:,response-header=\"b: \"\"c\"\", d\",max-body=1024,compress,error-page=http://pages/{status}.html 404 500-599,use=staff";

    #[test]
    fn a_route_round_trips_through_text() {
        for (text, same) in [
            ("http://Shop.example./", "http://shop.example"),
            ("https://shop.example/Api/, strip, port=80", "https://shop.example/Api,strip=/Api"),
            ("http://a,sticky,max-body=1k,allow=1.2.3.4", "http://a,sticky=cluster-replica,max-body=1024,allow=1.2.3.4/32"),
            ("http://a,raw-path,raw-path=false", "http://a"),
            (ALL, ALL),
        ] {
            let route: Route = text.parse().unwrap();
            assert_eq!((route.to_string().as_str(), route.to_string().parse()), (same, Ok(route)));
        }
    }

    #[test]
    fn parse_errors_show_the_correct_syntax() {
        for (text, why) in [
            ("shop.example", "write https://shop.example"),
            ("ftp://shop.example", "http or https"),
            ("http://shop.example:8080", "http://shop.example,port=8080"),
            ("http://shop.example,port=x", "not a valid port"),
            ("http://shop.example,gzip", "compress"),
            ("http://shop.example,allow", "allow=ADDRESS"),
            ("http://shop.example,rule=\"a", "quote"),
        ] {
            assert!(text.parse::<Route>().unwrap_err().contains(why), "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_printable_header_value_round_trips_through_text(value in "[!-~]([ -~]{0,12}[!-~])?") {
            let chain = Chain(vec![Middleware::ResponseHeader("a".to_owned(), value), Middleware::Compress]);
            let route = Route { chain, ..Route::new(Scheme::Http, "a") };
            prop_assert_eq!(route.to_string().parse(), Ok(route));
        }
    }
}
