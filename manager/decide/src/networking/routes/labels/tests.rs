//! Tests of converting realistic Traefik labels to routes, notes and problems.

use super::*;
use crate::testbed::{Testbed, ingress_port, spec};

const RULE: &str = "http.routers.r.rule=Host(`a.example`); http.services.s.loadbalancer.server.port=80";

fn labelled(name: &str, labels: &str) -> ServiceSpec {
    let labels = labels.split("; ").filter_map(|label| label.trim().split_once('='));
    ServiceSpec { labels: labels.map(|(key, value)| (format!("traefik.{key}"), value.to_owned())).collect(), ..spec(name, 1) }
}

fn convert(labels: &str) -> String {
    let pages = labelled("pages", "http.middlewares.zip.compress=true; http.services.oops.loadbalancer.server.port=81");
    let LabelRoutes { routes, notes, problems } = read(&labelled("web", labels), &[&pages], &RoutingConfig::default());
    let problems = problems.iter().map(|problem| format!("problem: {}", problem.reason));
    let spec = ServiceSpec { routes, ..spec("web", 1) };
    assert_eq!(crate::validate::service(&spec), [], "{labels}");
    spec.routes.iter().map(|route| route.to_string().replace(",timeout=0s", "")).chain(notes).chain(problems).collect::<Vec<_>>().join("\n")
}

#[test]
fn routers_become_routes() {
    for (more, routes) in [
        ("", "http://a.example,priority=17,label=r\nhttps://a.example,priority=17,label=r"),
        ("HTTP.Routers.r.entryPoints=web; http.routers.r.priority=3", "http://a.example,priority=3,label=r"),
        ("http.routers.r.tls.domains[0].sans=*.a.example", "https://a.example,priority=17,label=r,certificate=*.a.example"),
        (
            "http.routers.r.tls.certresolver=le; http.routers.r.rule=PathPrefix(`/a`); http.services.s.loadbalancer.sticky.cookie.name=c; docker.network=n",
            "https://*,rule=PathPrefix(`/a`),priority=16,sticky=c,label=r\nthese \
             labels have no effect on routes: traefik.docker.network",
        ),
        (
            "http.routers.t.rule=Host(`a.example`); http.routers.t.tls=true",
            "https://a.example,priority=17,label=t\nhttp://a.example,priority=17,label=r",
        ),
        ("enable=false", "traefik.enable=false: no routes are created from its labels"),
    ] {
        assert_eq!(convert(&format!("{RULE}; {more}")), routes);
    }
}

#[test]
fn a_route_is_never_more_permissive_than_its_labels() {
    let known = "http.middlewares.up.redirectscheme.scheme=https; http.middlewares.in.basicauth.users=a:{SHA}b; http.routers.r.tls=true";
    for (labels, there, missing) in [
        ("P.rule=Host(`b.example`); P.middlewares=up", "http://b.example", "https://b.example"),
        ("P.rule=Host(`a.example`); P.middlewares=in; P.priority=99", "https://a.example,priority=99,label=p,basic-auth", "label=r"),
        ("P.rule=Host(`b.example`); P.service=noop@internal", "label=p,deny=0.0.0.0/0 ::/0", "problem"),
        ("P.rule=PathPrefix(`/`); P.service=noop@internal; P.middlewares=up", "http://*", "https://*"),
        ("P.rule=Host(`b.example`); P.middleware=in", "https://b.example,priority=17,label=p,use=cluster.closed", "label=p\n"),
        ("enable=", "no routes are created", "a.example"),
    ] {
        let said = convert(&format!("{RULE}; {known}; {}", labels.replace("P.", "http.routers.p.")));
        assert!(said.contains(there) && !said.contains(missing), "{said}");
    }
}

#[test]
fn middlewares_become_route_options_or_close_the_route() {
    for (labels, end) in [
        ("M.chain.middlewares=zip@docker, auth@file", "and then deploy this one again"),
        ("M.chain.middlewares=zip@docker", "label=r,compress"),
        ("M.redirectscheme.scheme=https; M.redirectscheme.permanent=true", ",to-https=permanent"),
        (
            "M.basicauth.users=a:{SHA}b,c:{SHA}d; M.basicauth.removeHeader=true",
            ",basic-auth=a:{SHA}b c:{SHA}d,request-header=authorization:",
        ),
        ("M.ipwhitelist.sourcerange=10.0.0.0/8, ::1", ",allow=10.0.0.0/8 ::1/128"),
        ("M.errors.status=500-599; M.errors.service=oops; M.errors.query=/{status}", ",error-page=http://pages:81/{status} 500-599"),
        ("M.headers.stsSeconds=9; M.headers.stsPreload=true", ",response-header=strict-transport-security: max-age=9; preload"),
        ("M.chain.middlewares=m", "more than 64 middlewares"),
        ("M.basicauth.usersfile=/users", "copy the lines of the file into basicauth.users"),
        ("M.digestauth.users=a", "remove it from the router's middlewares"),
    ] {
        let said = convert(&format!("{RULE}; http.routers.r.middlewares=m; {}", labels.replace("M.", "http.middlewares.m.")));
        assert!(said.ends_with(end), "{said}");
    }
}

#[test]
fn rejected_labels_produce_a_suggested_fix() {
    for (labels, words) in [
        (
            "frontend.rule=Host:a,b;PathPrefix:/c; port=81",
            "rule=(Host(`a`) || Host(`b`)) && PathPrefix(`/c`) and traefik.http.services.web.",
        ),
        (&format!("{RULE}; http.routers.r.entrypoints=lan"), "cluster route settings --entry-point lan=http"),
        (&format!("{RULE}; http.services.t.loadbalancer.server.port=1"), "s or t"),
    ] {
        assert!(convert(labels).contains("problem") && convert(labels).contains(words), "{}", convert(labels));
    }
}

#[test]
fn a_label_that_cannot_be_applied_closes_its_route_and_no_other() {
    let admin = "http.routers.r.entrypoints=web; P.rule=Host(`a.example`) && PathPrefix(`/admin`); P.entrypoints=web";
    let closed = "http://a.example,rule=Host(`a.example`) && PathPrefix(`/admin`),priority=41,label=p,use=cluster.closed\n";
    for labels in [
        "P.middlewares=m; M.basicauth.users=ann:secret",
        "P.middlewares=m; M.ratelimit.average=1",
        "P.middlewares=m; M.redirectregex.regex=(; M.redirectregex.replacement=/",
        "P.middlewares=a b",
        "P.midlewares=m",
        "P.tls.options=mtls; P.tls=true",
        "P.entrypoints=lan",
        "P.service=other@file",
    ] {
        let labels = format!("{RULE}; {admin}; {labels}").replace("P.", "http.routers.p.").replace("M.", "http.middlewares.m.");
        let result = convert(&labels);
        assert!(result.replace("https://", "http://").contains(closed), "{result}");
        assert!(result.contains("http://a.example,priority=17,label=r\n") && result.contains("problem: the route is closed"), "{result}");
    }
    for typo in ["http.router.r.middlewares=auth", "http.services.s.loadbalancer.port=81"] {
        assert!(convert(&format!("{RULE}; {typo}")).starts_with("http://a.example,priority=17,label=r,use=cluster.closed"), "{typo}");
    }
}

#[test]
fn an_invalid_rule_with_middlewares_closes_the_routes_that_could_take_its_requests() {
    for (labels, is_closed) in [
        ("P.rule=Host(`a.example`) && PathPrefx(`/admin`); P.middlewares=auth", true),
        ("P.rule=PathRegexp(`(`); P.middlewares=auth", true),
        ("P.rul=Host(`a.example`) && PathPrefix(`/admin`); P.middlewares=auth", true),
        ("P.rule=Host(`b.example`) && PathPrefx(`/admin`); P.middlewares=auth", false),
        ("P.rule=Host(`a.example`) && PathPrefx(`/admin`); P.entrypoints=web", false),
    ] {
        let result = convert(&format!("{RULE}; {}", labels.replace("P.", "http.routers.p.")));
        assert!(result.contains("problem") && result.contains("label=r,use=cluster.closed") == is_closed, "{result}");
    }
    let mut spec = labelled("web", "http.routers.p.rule=Host(; http.routers.p.middlewares=auth");
    spec.routes.push("http://a.example/api".parse().unwrap());
    let routes = read(&spec, &[], &RoutingConfig::default()).routes;
    assert!(
        matches!(&routes[..], [cover] if cover.is_closed() && cover.path == "/api" && cover.rank() > spec.routes[0].rank()),
        "{routes:?}"
    );
}

#[test]
fn the_defaults_are_those_of_traefik() {
    assert!(convert("enable=true").starts_with("http://web,priority=11,label=web\n"));
    for labels in ["enable=true; tcp.routers.db.rule=HostSNI(`*`)", "enable=true; frontend.auth.basic=a", "docker.network=n"] {
        assert!(!convert(labels).contains("http://"), "{labels}");
    }
    let mut spec = labelled("shop-web", "http.routers.r.service=web-shop@docker");
    spec.labels.insert(cluster_types::STACK_LABEL.to_owned(), "shop".to_owned());
    assert_eq!(read(&spec, &[], &RoutingConfig::default()).routes[0].to_string(), "http://web-shop,priority=16,timeout=0s,label=r");
    assert!(convert("http.routers.r.rule=Host(`my_app.test`)").starts_with("http://*,rule=Host(`my_app.test`),"));
}

#[test]
fn labels_apply_only_when_they_change_and_no_other_proxy_reads_them() {
    let mut bed = Testbed::new(1);
    let routes = |bed: &Testbed, mut spec: ServiceSpec| {
        assert_eq!(apply(&bed.view(), &mut spec).iter().filter(|warning| warning.contains("closed")).count(), 0);
        spec.routes
    };
    let made = routes(&bed, labelled("web", RULE));
    assert_eq!(made.len(), 2);
    bed.create(1, labelled("web", RULE));
    assert_eq!(routes(&bed, labelled("web", RULE)), [], "scaling a service created by an earlier version does not expose it");
    assert_eq!(routes(&bed, ServiceSpec { routes: made, ..spec("web", 1) }), [], "routes are removed with their labels");
    bed.create(2, ServiceSpec { ports: vec![ingress_port(443)], ..spec("traefik", 1) });
    assert_eq!(routes(&bed, labelled("other", RULE)), []);
}
