//! Tests of the routes of a stack: their ports, and labels that involve other services.

use cluster_types::route::{EXPOSED_LABEL, PORTLESS_ROUTES_LABEL};
use cluster_types::{Route, STACK_LABEL};

use super::*;
use crate::testbed::{Testbed, ingress_port, spec};
use crate::validate;

const RULE: &str = "http.routers.r.rule=Host(`a.example`)";

fn service(stack: &str, name: &str, labels: &str) -> ServiceSpec {
    let labels =
        labels.split("; ").filter_map(|label| label.split_once('=')).map(|(key, value)| (format!("traefik.{key}"), value.to_owned()));
    ServiceSpec { labels: labels.chain([(STACK_LABEL.to_owned(), stack.to_owned())]).collect(), ..spec(name, 1) }
}

/// Returns the completed specs and the warnings. Every image exposes `ports`, or cannot be inspected.
fn complete(bed: &Testbed, specs: &[ServiceSpec], ports: Option<&[u16]>) -> (Vec<ServiceSpec>, String) {
    let services = specs.iter().map(|spec| StackService { spec: spec.clone(), ..StackService::default() }).collect();
    let mut stack = StackSpec { name: specs[0].labels[STACK_LABEL].clone(), services, ..StackSpec::default() };
    let exposed = ports.map(|ports| (specs[0].task.container.image.clone(), ports.to_vec())).into_iter().collect();
    let warnings = [stack.apply_labels(&bed.view()), stack.choose_route_ports(&bed.view(), &exposed)].concat();
    (stack.services.into_iter().map(|service| service.spec).collect(), warnings.join("\n"))
}

#[test]
fn a_route_without_a_port_gets_the_lowest_declared_one() {
    let bed = Testbed::new(0);
    let web = service("shop", "web", RULE);
    let mut exposing = web.clone();
    exposing.labels.insert(EXPOSED_LABEL.to_owned(), "2000".to_owned());
    let publishing = ServiceSpec { ports: vec![cluster_types::PublishedPort { target: 9000, ..ingress_port(9) }], ..web.clone() };
    let explicit = service("shop", "web", &format!("{RULE}; http.services.s.loadbalancer.server.port=81"));
    for (spec, image, port, note) in [
        (&web, &[3000][..], 3000, ""),
        (&web, &[], 80, "it exposes no port"),
        (&web, &[3000, 9229], 3000, "port 3000; it exposes the ports 3000, 9229"),
        (&web, &[22, 80], 80, "ports 22, 80"),
        (&exposing, &[3000], 2000, "ports 2000, 3000"),
        (&publishing, &[], 9000, ""),
        (&explicit, &[3000], 81, ""),
    ] {
        let (specs, warnings) = complete(&bed, std::slice::from_ref(spec), Some(image));
        assert_eq!(specs[0].routes.iter().map(|route| (route.port, route.raw_path)).collect::<Vec<_>>(), [(port, true); 2]);
        assert!(warnings.contains(note) && warnings.is_empty() == note.is_empty(), "{warnings}");
    }
}

#[test]
fn a_chosen_port_is_stable_and_survives_a_failed_inspection() {
    let mut bed = Testbed::new(0);
    let mut web = service("shop", "web", RULE);
    web.routes = ["http://b,port=80", "http://c"].map(|route| route.parse().unwrap()).into();
    web.labels.insert(PORTLESS_ROUTES_LABEL.to_owned(), "1".to_owned());
    let ports = |specs: &[ServiceSpec]| specs[0].routes.iter().map(|route| route.port).collect::<Vec<_>>();
    let web = [web];
    let (first, _) = complete(&bed, &web, Some(&[3000]));
    assert_eq!(ports(&first), [80, 3000, 3000, 3000]);
    assert!(!first[0].labels.contains_key(PORTLESS_ROUTES_LABEL));
    bed.create(1, first[0].clone());
    assert_eq!(complete(&bed, &web, Some(&[3000])), (first.clone(), String::new()));
    assert_eq!(complete(&bed, &web, None), (first.clone(), String::new()));
    assert_eq!(ports(&complete(&bed, &web, Some(&[4000])).0), [80, 4000, 4000, 4000]);

    let mut updated = first[0].clone();
    ports::choose_for_labels(&mut updated, Some(&first[0]), Some(&[4000]));
    assert_eq!(updated, first[0], "an update outside a deploy keeps the port");
    let warnings = ports::mismatches(&updated, &[4000]);
    assert_eq!(warnings.len(), 3);
    assert_eq!(warnings[0], "http://b forwards to port 80, but the image exposes only 4000: add `,port=4000` to the route");
}

#[test]
fn a_route_that_another_service_has_is_left_to_that_service() {
    let mut bed = Testbed::new(0);
    let (specs, warnings) = complete(&bed, &[service("shop", "one", RULE), service("shop", "two", RULE)], Some(&[80]));
    assert_eq!(specs.iter().map(|spec| spec.routes.len()).collect::<Vec<_>>(), [2, 0]);
    assert!(warnings.starts_with("two: ") && warnings.contains("already routed to service one"), "{warnings}");

    let admin = "Host(`a.example`) && PathPrefix(`/admin`)";
    let routes = ["https://b.example".parse().unwrap(), format!("https://a.example,rule={admin}").parse().unwrap()].into();
    bed.create(1, ServiceSpec { routes, ..service("live", "live", "") });
    let (specs, _) = complete(&bed, &[service("staging", "web", "http.routers.r.rule=Host(`b.example`)")], Some(&[80]));
    assert_eq!(specs[0].routes, [], "the HTTP route would take the requests that are redirected to HTTPS");
    let guarded = service("staging", "web", &format!("{RULE}; http.routers.p.rule={admin}; http.routers.p.middlewares=auth"));
    let (specs, _) = complete(&bed, &[guarded], Some(&[80]));
    assert_eq!(specs[0].routes.iter().map(Route::is_closed).collect::<Vec<_>>(), [true, true]);
    assert_eq!(validate::service_in_cluster(&bed.view(), &specs[0], None), []);
}

#[test]
fn a_middleware_may_be_defined_later_by_another_stack() {
    let mut bed = Testbed::new(0);
    let web = [service("shop", "web", &format!("{RULE}; http.routers.r.middlewares=office@docker"))];
    let (specs, warnings) = complete(&bed, &web, Some(&[80]));
    assert!(specs[0].routes[0].to_string().ends_with("use=office") && warnings.contains("closed until middleware office"), "{warnings}");
    assert_eq!(validate::service_in_cluster(&bed.view(), &specs[0], None), []);
    bed.create(1, specs[0].clone());

    let office = |stack, range| service(stack, stack, &format!("http.middlewares.office.ipallowlist.sourcerange={range}"));
    let (specs, warnings) = complete(&bed, &[office("edge", "10.0.0.0/8")], Some(&[80]));
    assert!(warnings.contains("deploy stack shop again"), "{warnings}");
    bed.create(2, specs[0].clone());
    assert!(complete(&bed, &web, Some(&[80])).0[0].routes[0].to_string().ends_with("allow=10.0.0.0/8"));
    bed.create(3, office("rival", "0.0.0.0/0"));
    assert!(complete(&bed, &web, Some(&[80])).0[0].routes[0].is_closed());
}
