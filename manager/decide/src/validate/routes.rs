//! Validates routes: every router must be able to serve them, and their names and ports must not
//! conflict with other services.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_state::View;
use cluster_types::certificate::ChallengeType;
use cluster_types::route::{ANY_HOST, CLOSED_MIDDLEWARE, COOKIE_PREFIX, Chain, MAX_PAGE_BYTES, MAX_REGEX_BYTES, Middleware, Rule};
use cluster_types::{Issuer, NetworkMode, Route, RoutingConfig, ServiceId, ServiceSpec};

use super::syntax::{Quoted, is_dns_label};
use super::{Problems, duration};
use crate::queries::routes::{self, conflicting_port, undefined_middleware_message};

/// The maximum length of a hostname, as in DNS.
const MAX_HOST_CHARS: usize = 253;
/// The maximum size of a service's routes, and of the cluster-wide settings. Each is sent to every
/// node within one message.
const MAX_ROUTES_BYTES: usize = 128 << 10;
/// The maximum size of all maintenance pages, which every node receives in one message.
const MAX_ALL_PAGES_BYTES: usize = 256 << 10;
/// The maximum drain time of a route. It limits how long an old router keeps running after its
/// replacement starts.
const MAX_DRAIN: Duration = Duration::from_secs(24 * 3_600);
/// The allowed bcrypt costs. Each step doubles the CPU time that a wrong password costs a host.
const BCRYPT_COSTS: std::ops::RangeInclusive<u32> = 4..=14;
/// Headers that determine where a message ends, and that a route therefore cannot set.
const FRAMING_HEADERS: [&str; 2] = ["content-length", "transfer-encoding"];

/// Validates the routes of one spec.
pub(super) fn check(problems: &mut Problems, spec: &ServiceSpec) {
    if spec.task.network != NetworkMode::Default && !spec.routes.is_empty() {
        problems.add("routes", "the service must be attached to a cluster network: attach it to one, or remove `routes`");
    }
    if spec.routes.iter().map(|route| route.to_string().len()).sum::<usize>() > MAX_ROUTES_BYTES {
        return problems.add(
            "routes",
            format!("the total size exceeds {MAX_ROUTES_BYTES} bytes: move shared options to a named set with `cluster route define`"),
        );
    }
    let mut taken = BTreeSet::new();
    for (place, route) in spec.routes.iter().enumerate() {
        let twice = (!taken.insert(route.match_key())).then(|| "is specified twice".to_owned());
        problems.within(&format!("routes[{place}]"), |problems| {
            duration(problems, "timeout", route.timeout.unwrap_or_default());
            check_route(route).err().or(twice).into_iter().for_each(|why| problems.add("", format!("{}: {why}", Quoted(&route.url()))));
        });
    }
}

/// Checks that a router can serve a route.
pub(crate) fn check_route(route: &Route) -> Result<(), String> {
    [&route.host].into_iter().filter(|host| *host != ANY_HOST).chain(&route.certificates).try_for_each(|name| host(name))?;
    path(&route.path)?;
    let is_whole = route.path == "/" || route.path.split('/').skip(1).all(|part| !["", ".", ".."].contains(&part));
    ensure(is_whole, || "the path must not have an empty, `.` or `..` segment".to_owned())?;
    ensure(route.port > 0, || "the port must be from 1 to 65535".to_owned())?;
    ensure(route.drain <= Some(MAX_DRAIN), || "the drain time must be at most 1 day".to_owned())?;
    route.sticky.iter().try_for_each(|cookie| token(cookie))?;
    route.rule.iter().try_for_each(|rule| rule.parse::<Rule>()?.compile(&pattern).map(drop))?;
    route.chain.0.iter().try_for_each(middleware)?;
    // Nodes receive the route as text, so it must survive a round trip.
    ensure(route.to_string().parse().as_ref() == Ok(route), || {
        "an option value is empty or contains a character that is not allowed there".to_owned()
    })
}

fn middleware(middleware: &Middleware) -> Result<(), String> {
    middleware.target().into_iter().try_for_each(|target| check_url_safe(&target.path))?;
    match middleware {
        Middleware::Redirect { pattern: like, to, .. } | Middleware::Rewrite(like, to) => pattern(like).and(check_url_safe(to)),
        Middleware::Strip(paths) => paths.iter().try_for_each(|front| path(front)),
        Middleware::Prefix(front) => path(front),
        Middleware::BasicAuth(users) => users.iter().try_for_each(|line| user(line)),
        Middleware::ForwardAuth(_, headers) => {
            headers.iter().try_for_each(|name| name.strip_prefix(COOKIE_PREFIX).map_or_else(|| header(name, ""), token))
        }
        Middleware::RequestHeader(name, value) | Middleware::ResponseHeader(name, value) => header(name, value),
        Middleware::Use(name) => token(name),
        Middleware::ToHttps { .. } | Middleware::Allow(_) | Middleware::Deny(_) => Ok(()),
        Middleware::MaxBody(_) | Middleware::Compress | Middleware::ErrorPage(..) => Ok(()),
    }
}

///
/// # Errors
/// Returns what is wrong with it.
pub fn host(host: &str) -> Result<(), String> {
    let is_host = host.len() <= MAX_HOST_CHARS && host.strip_prefix("*.").unwrap_or(host).split('.').all(is_dns_label);
    ensure(is_host, || format!("{} is not a valid DNS name: use a-z, 0-9 and -, with `*` only as the first label", Quoted(host)))
}

fn path(path: &str) -> Result<(), String> {
    ensure(path.starts_with('/') && !path.contains(['?', '#', '\\', '*']), || {
        format!("{} must start with / and must not contain ?, #, * or a backslash", Quoted(path))
    })?;
    check_url_safe(path)
}

fn check_url_safe(text: &str) -> Result<(), String> {
    ensure(text.bytes().all(|byte| byte.is_ascii_graphic()), || {
        format!("{} contains a character that must be percent-encoded", Quoted(text))
    })
}

fn token(name: &str) -> Result<(), String> {
    let is_token = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    ensure(is_token, || format!("{} is not a valid name: use letters, digits and - _ .", Quoted(name)))
}

fn header(name: &str, value: &str) -> Result<(), String> {
    token(name)?;
    ensure(!FRAMING_HEADERS.contains(&name.to_lowercase().as_str()), || format!("header {name} depends on the body and cannot be set"))?;
    ensure(!value.contains(char::is_control), || format!("the value of {name} must be a single line"))
}

fn pattern(text: &str) -> Result<(), String> {
    let built = regex::RegexBuilder::new(text).size_limit(MAX_REGEX_BYTES).build();
    built.map(drop).map_err(|error| {
        format!("{} is not a valid regular expression: {}", Quoted(text), error.to_string().lines().last().unwrap_or_default())
    })
}

fn user(line: &str) -> Result<(), String> {
    let (name, hash) = line.split_once(':').unwrap_or((line, ""));
    let is_hash = match hash.split('$').collect::<Vec<_>>()[..] {
        ["", "2a" | "2b" | "2y", cost, rest] => cost.parse().is_ok_and(|cost| BCRYPT_COSTS.contains(&cost)) && rest.len() == 53,
        ["", "apr1" | "1", _, sum] => sum.len() == 22,
        _ => hash.starts_with("{SHA}"),
    };
    ensure(is_hash, || {
        format!(
            "the password of {} is not a supported hash: generate the line with \
         `htpasswd -nB NAME`, and write $ as $$ in a compose file",
            Quoted(name)
        )
    })
}

fn ensure(holds: bool, why_not: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why_not()) }
}

/// Validates the cluster-wide routing settings.
pub(super) fn routing(problems: &mut Problems, routing: &RoutingConfig) {
    let page_bytes: usize = routing.maintenance.iter().map(|maintenance| maintenance.page.len()).sum();
    if page_bytes > MAX_ALL_PAGES_BYTES {
        let reason = format!("the pages exceed {} KiB in total: make them smaller, or remove one", MAX_ALL_PAGES_BYTES >> 10);
        return problems.add("maintenance", reason);
    }
    if cluster_state::codec::routing_size(routing) > MAX_ROUTES_BYTES + page_bytes {
        return problems.add("", format!("the route settings exceed {MAX_ROUTES_BYTES} bytes in total"));
    }
    let mut scopes = BTreeSet::new();
    for maintenance in &routing.maintenance {
        let scope = maintenance.scope.to_string();
        let fits = ensure(maintenance.page.len() <= MAX_PAGE_BYTES, || format!("the page exceeds {} KiB", MAX_PAGE_BYTES >> 10));
        if let Err(reason) = fits.and_then(|()| ensure(scopes.insert(scope.clone()), || "is specified twice".to_owned())) {
            problems.add("maintenance", format!("{}: {reason}", Quoted(&scope)));
        }
    }
    let sound = |name: &str, chain: &Chain| {
        ensure(chain.uses().next().is_none(), || "cannot refer to another named set: list its options instead".to_owned())?;
        ensure(name != CLOSED_MIDDLEWARE, || "this name is reserved: choose another".to_owned())?;
        token(name).and_then(|()| chain.0.iter().try_for_each(middleware))
    };
    routing
        .chains
        .iter()
        .filter_map(|(name, chain)| Some((name, sound(name, chain).err()?)))
        .for_each(|(name, why)| problems.add(name, why));
    if routing.proxy_protocol && routing.trusted.is_empty() {
        problems.add("proxy_protocol", "requires trusted load balancers: list them with --trusted-proxies");
    }
}

/// Validates a certificate issuer.
pub(super) fn issuer(problems: &mut Problems, issuer: &Issuer) {
    if !issuer.directory.starts_with("https://") {
        problems.add("directory", "must start with https://");
    }
    if issuer.dns_program.as_ref().map_or(issuer.proof == Some(ChallengeType::Dns), |program| !program.starts_with('/')) {
        problems.add("dns_program", "must be the absolute path of an executable that exists on every manager's host");
    }
}

/// Checks a spec's routes against the cluster: other services' routes and ports, and undefined
/// middleware names.
pub(super) fn in_cluster(problems: &mut Problems, view: &View, spec: &ServiceSpec, own: Option<ServiceId>) {
    let others = || routes::all(view).filter(|(service, _)| Some(service.id) != own);
    for (place, route) in spec.routes.iter().enumerate() {
        let rival = others().find(|(_, other)| other.match_key() == route.match_key());
        let rival = rival.map(|(other, _)| format!("{} is already routed to service {}", route.name(), other.spec.name));
        // A route from labels stays closed until its middleware is defined.
        let is_undefined = |name: &&str| route.label.is_none() && !routes::routing(view).chains.contains_key(*name);
        let unknown = route.chain.uses().filter(is_undefined).map(undefined_middleware_message);
        unknown.chain(rival).for_each(|why| problems.add(&format!("routes[{place}]"), why));
    }
    if let Some(place) = conflicting_port(spec) {
        if let Some(name) = others().map(|(other, _)| &other.spec.name).chain(spec.routes.first().map(|_| &spec.name)).next() {
            let reason = format!(
                "every host uses this port for routes, because service {name} has a route: use a route instead of publishing the port"
            );
            problems.add(&format!("ports[{place}].published"), reason);
        }
    } else if !spec.routes.is_empty()
        && let Some(other) = view.services().find(|other| Some(other.id) != own && conflicting_port(&other.spec).is_some())
    {
        problems.add(
            "routes",
            format!(
                "routes need ports 80 and 443, but service {} publishes one of them: give that service a route instead",
                other.spec.name
            ),
        );
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::ObjectKey;

    use super::*;
    use crate::testbed::{Testbed, host_port, spec};
    use crate::validate::{service, service_in_cluster};

    fn with(routes: &[&str]) -> ServiceSpec {
        ServiceSpec { routes: routes.iter().map(|route| route.parse().unwrap()).collect(), ..spec("web", 1) }
    }

    #[test]
    fn routes_that_a_router_cannot_serve_are_rejected() {
        assert_eq!(service(&with(&["https://*.shop.example/a/b.c,strip", "http://10.0.0.1", "http://*", "https://*"])), []);
        for (wrong, why) in [
            ("http://", "not a valid DNS name"),
            ("http://a.*.example", "not a valid DNS name"),
            ("http://a/b//c", "must not have an empty"),
            ("http://a/b/*", "must not contain ?, #, *"),
            ("http://a,rewrite=( /", "not a valid regular expression"),
            ("http://a,rule=PathRegexp(`\\w{999}`)", "size limit"),
            ("http://a,basic-auth=ann:secret", "htpasswd"),
            ("http://a,request-header=Content-Length: 0", "cannot be set"),
            ("http://a,response-header=a: b\r\nc: d", "a single line"),
            ("http://b,port=81", "twice"),
        ] {
            let problems = service(&with(&["http://b", wrong]));
            assert!(matches!(&problems[..], [one] if one.field == "routes[1]" && one.reason.contains(why)), "{wrong}: {problems:?}");
        }
    }

    #[test]
    fn a_route_or_port_belongs_to_only_one_service() {
        let mut bed = Testbed::new(1);
        let web = bed.create(1, with(&["http://shop.example", "http://shop.example/api"]));
        let refused = |bed: &Testbed, spec: &ServiceSpec| {
            service_in_cluster(&bed.view(), spec, None).into_iter().map(|it| it.field).collect::<Vec<_>>()
        };
        assert_eq!(
            refused(&bed, &with(&["http://shop.example/a", "http://shop.example/api", "http://b,use=x"])),
            ["routes[1]", "routes[2]"]
        );
        assert_eq!(service_in_cluster(&bed.view(), &with(&["http://shop.example"]), Some(web)), []);
        let open = ServiceSpec { ports: vec![host_port(443)], ..spec("open", 1) };
        assert_eq!(refused(&bed, &open), ["ports[0].published"]);
        bed.remove(ObjectKey::Service(web));
        bed.create(2, open);
        assert_eq!(refused(&bed, &with(&["http://other.example"])), ["routes"]);
    }
}
