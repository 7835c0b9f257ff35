//! Tests of converting realistic Traefik labels to routes, notes and errors.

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
    let problems = problems.iter().map(|problem| format!("refused: {}", problem.reason));
    routes.iter().map(Route::to_string).chain(notes).chain(problems).collect::<Vec<_>>().join("\n")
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
    let known = "http.middlewares.up.redirectscheme.scheme=https; http.middlewares.in.basicauth.users=a:b; http.routers.r.tls=true";
    for (labels, there, missing) in [
        ("P.rule=Host(`b.example`); P.middlewares=up", "http://b.example", "https://b.example"),
        ("P.rule=Host(`a.example`); P.middlewares=in; P.priority=99", "https://a.example,priority=99,label=p,basic-auth", "label=r"),
        ("P.rule=Host(`b.example`); P.service=noop@internal", "label=p,deny=0.0.0.0/0 ::/0", "refused"),
        ("P.rule=PathPrefix(`/`); P.service=noop@internal; P.middlewares=up", "http://*", "https://*"),
        ("P.rule=Host(`b.example`); P.middleware=in", "refused: traefik.http.routers.p.middleware is not a known", "b.example"),
        ("enable=", "no routes are created", "a.example"),
    ] {
        let said = convert(&format!("{RULE}; {known}; {}", labels.replace("P.", "http.routers.p.")));
        assert!(said.contains(there) && !said.contains(missing), "{said}");
    }
}

#[test]
fn middlewares_become_route_options_or_cause_a_rejection() {
    for (labels, end) in [
        ("M.chain.middlewares=zip@docker, auth@file", "label=r,compress,use=auth"),
        ("M.redirectscheme.scheme=https; M.redirectscheme.permanent=true", ",to-https=permanent"),
        ("M.basicauth.users=a:b,c:d; M.basicauth.removeHeader=true", ",basic-auth=a:b c:d,request-header=authorization:"),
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
        assert!(convert(labels).starts_with("refused") && convert(labels).contains(words), "{}", convert(labels));
    }
}

#[test]
fn labels_apply_only_when_they_change_and_no_other_proxy_reads_them() {
    let mut bed = Testbed::new(1);
    let routes = |bed: &Testbed, mut spec: ServiceSpec| {
        assert_eq!(apply(&bed.view(), &mut spec, None).1, []);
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
