//! Tests the network options in sequence on three real hosts: client affinity, DNS names, every
//! form of published port, port conflicts, internal networks, and changing a service's networks.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::collections::BTreeSet;

use cluster_lab::Lab;
use cluster_lab::traffic::{
    addresses, container_networks, load, load_within, responders, responding_targets, response_count, run_in_network, serve, stop_serving,
};
use serde_json::Value;

const HOSTS: [&str; 3] = ["m1", "w1", "w2"];

/// Creates a service from the image `echo` with the given flags and command arguments.
fn create(lab: &Lab, name: &str, flags: &[&str], arguments: &[&str]) {
    lab.run_ok("m1", &[&["service", "create", "--name", name], flags, &["echo"], arguments].concat());
}

fn inspect(lab: &Lab, service: &str) -> Value {
    lab.list("m1", &["service", "inspect", service]).pop().unwrap()
}

/// Returns `address:port` for a host.
fn at(lab: &Lab, host: &str, port: u16) -> String {
    format!("{}:{port}", lab.ip(host))
}

/// Waits until every host responds on a port.
fn until_open(lab: &Lab, port: u16, way: &str) {
    for host in HOSTS {
        let to = at(lab, host, port);
        lab.until(&format!("{to} answers over {way}"), || (response_count(&load(lab, "client", &to, 1, way)) == 1).then_some(()));
    }
}

#[test]
fn all_network_options_work() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2"], &["client", "far"]);
    lab.import_echo(&HOSTS);
    create(&lab, "probe", &["--mode", "global"], &[]);
    each_client_keeps_its_replica(&lab);
    names_resolve_as_configured(&lab);
    ports_of_every_form_answer_on_every_host(&lab);
    a_port_of_another_service_is_refused(&lab);
    a_host_process_keeps_its_port(&lab);
    services_change_their_networks(&lab);
    an_internal_network_has_no_external_access(&lab);
    a_port_is_published_after_the_host_process_exits(&lab);
}

/// `--endpoint-affinity client-ip` applies through the published port of any host, and through the
/// VIP.
fn each_client_keeps_its_replica(lab: &Lab) {
    create(lab, "sticky", &["--replicas", "4", "--publish", "8081:80", "--endpoint-affinity", "client-ip"], &[]);
    until_open(lab, 8081, "new");
    for client in ["client", "far"] {
        let met: BTreeSet<String> = HOSTS.iter().flat_map(|host| responders(&load(lab, client, &at(lab, host, 8081), 20, "new"))).collect();
        assert_eq!(met.len(), 1, "every host sends {client} to the same replica: {met:?}");
    }
    for probe in container_networks(lab, "m1", "probe") {
        let vip = addresses(lab, &probe, "sticky").pop_first().unwrap();
        let answers = load_within(lab, &probe, &format!("{vip}:80"), 20, "new");
        assert_eq!((response_count(&answers), responders(&answers).len()), (20, 1), "{probe:?}: {answers}");
    }
    lab.run_ok("m1", &["service", "update", "--endpoint-affinity", "none", "sticky"]);
    lab.until("a client reaches all replicas", || {
        (responders(&load(lab, "client", &at(lab, "w1", 8081), 20, "new")).len() == 4).then_some(())
    });
}

/// Tests `--endpoint-mode dnsrr`, aliases, and the names of tasks.
fn names_resolve_as_configured(lab: &Lab) {
    lab.run_ok("m1", &["network", "create", "back"]);
    create(lab, "rotated", &["--replicas", "3", "--endpoint-mode", "dnsrr"], &[]);
    create(lab, "store", &["--replicas", "2", "--network", "name=back,alias=db,alias=postgres"], &[]);
    create(lab, "user", &["--mode", "global", "--network", "back"], &[]);
    let endpoint = inspect(lab, "rotated")["Endpoint"].clone();
    assert!(endpoint["VirtualIPs"].is_null(), "{endpoint}");
    for probe in container_networks(lab, "m1", "probe") {
        let tasks = addresses(lab, &probe, "tasks.rotated");
        assert_eq!((tasks.len(), addresses(lab, &probe, "rotated")), (3, tasks.clone()), "{probe:?}");
        for task in &tasks {
            assert_eq!(response_count(&load_within(lab, &probe, &format!("{task}:80"), 2, "new")), 2, "{probe:?}: {task}");
        }
        assert!(addresses(lab, &probe, "db").is_empty(), "an alias of another network: {probe:?}");
    }
    for user in container_networks(lab, "m1", "user") {
        let vip = addresses(lab, &user, "store");
        assert_eq!(vip.len(), 1, "{user:?}");
        for name in ["db", "postgres", "store.back", "db.back"] {
            assert_eq!(addresses(lab, &user, name), vip, "{name}: {user:?}");
        }
        let tasks = addresses(lab, &user, "tasks.store");
        assert!(tasks.len() == 2 && tasks.is_disjoint(&vip), "{user:?}: {tasks:?}");
    }
    lab.run_ok("m1", &["service", "rm", "rotated"]);
    let probe = container_networks(lab, "m1", "probe").remove(0);
    lab.until("a removed service has no name", || addresses(lab, &probe, "rotated").is_empty().then_some(()));
}

/// Tests a UDP port, a port range, and an automatically assigned port.
fn ports_of_every_form_answer_on_every_host(lab: &Lab) {
    create(lab, "datagrams", &["--replicas", "3", "--publish", "8053:80/udp"], &[]);
    create(lab, "range", &["--publish", "8000-8002:80-82"], &["/bin/echo", "80", "81", "82"]);
    create(lab, "automatic", &["--publish", "80"], &[]);
    until_open(lab, 8053, "udp");
    for host in HOSTS {
        let answers = load(lab, "client", &at(lab, host, 8053), 30, "udp");
        assert_eq!((response_count(&answers), responders(&answers).len()), (30, 3), "{host}: {answers}");
        let clients: Vec<String> = answers["clients"].as_object().unwrap().keys().cloned().collect();
        assert_eq!(clients, [lab.ip("client")], "{host}: {answers}");
    }
    for (published, target) in [(8000, "80"), (8001, "81"), (8002, "82")] {
        until_open(lab, published, "new");
        for host in HOSTS {
            let answers = load(lab, "client", &at(lab, host, published), 3, "new");
            assert_eq!(answers["ports"][target], 3, "{host}:{published}: {answers}");
        }
    }
    let ports = inspect(lab, "automatic")["Endpoint"]["Ports"].clone();
    let chosen = u16::try_from(ports[0]["PublishedPort"].as_u64().unwrap()).unwrap();
    assert!((30_000..=32_767).contains(&chosen), "{ports}");
    until_open(lab, chosen, "new");
    lab.run_ok("m1", &["service", "update", "--publish-rm", "81", "range"]);
    for host in HOSTS {
        let shut = at(lab, host, 8001);
        lab.until(&format!("{shut} is closed"), || (response_count(&load(lab, "client", &shut, 1, "new")) == 0).then_some(()));
        assert_eq!(response_count(&load(lab, "client", &at(lab, host, 8002), 3, "new")), 3, "the others stay open on {host}");
    }
}

fn a_port_of_another_service_is_refused(lab: &Lab) {
    for port in ["8081:80", "mode=host,target=80,published=8081"] {
        let refused = lab.try_run("m1", &["service", "create", "--name", "second", "--publish", port, "echo"]);
        assert!(refused.code != 0 && refused.err.contains("8081/tcp is already published by service sticky"), "{port}: {}", refused.err);
    }
    let refused = lab.try_run("m1", &["service", "update", "--publish-add", "8000:80", "sticky"]);
    assert!(refused.code != 0 && refused.err.contains("8000/tcp is already published by service range"), "{}", refused.err);
    create(lab, "second", &["--publish", "8081:80/udp"], &[]);
}

/// A host process such as sshd keeps its port. The port is published on the other hosts, and the
/// conflict is reported.
fn a_host_process_keeps_its_port(lab: &Lab) {
    serve(lab, "w1", 8090);
    create(lab, "late", &["--replicas", "3", "--publish", "8090:80"], &[]);
    let words = "8090/tcp is not open on w1";
    lab.until("the host with the conflict is reported", || {
        inspect(lab, "late")["Endpoint"]["Conflicts"].to_string().contains(words).then_some(())
    });
    let listed = lab.run_ok("m1", &["service", "ps", "late"]);
    assert!(listed.err.contains(words), "{}{}", listed.out, listed.err);
    for host in ["m1", "w2"] {
        let to = at(lab, host, 8090);
        lab.until(&format!("{host} answers"), || (responders(&load(lab, "client", &to, 9, "new")).len() == 3).then_some(()));
    }
    let own = load(lab, "client", &at(lab, "w1", 8090), 9, "new");
    assert!(
        response_count(&own) == 9 && responders(&own).iter().all(|name| !name.starts_with("late.")),
        "w1's own program answers there: {own}"
    );
    stop_serving(lab, "w1", 8090);
}

/// By now, the minute for which the port stays reserved for the host process has passed.
fn a_port_is_published_after_the_host_process_exits(lab: &Lab) {
    lab.until("the port is open on w1 too when its program has ended", || {
        let answers = load(lab, "client", &at(lab, "w1", 8090), 9, "new");
        (response_count(&answers) == 9 && responders(&answers).iter().all(|name| name.starts_with("late."))).then_some(())
    });
    lab.until("no conflict is reported any more", || inspect(lab, "late")["Endpoint"]["Conflicts"].is_null().then_some(()));
}

/// Tests `service update --network-add` and `--network-rm`.
fn services_change_their_networks(lab: &Lab) {
    create(lab, "roamer", &["--replicas", "2"], &[]);
    let (probe, user) = (container_networks(lab, "m1", "probe").remove(0), container_networks(lab, "m1", "user").remove(0));
    let before = addresses(lab, &probe, "roamer").pop_first().unwrap();
    assert!(addresses(lab, &user, "roamer").is_empty());
    lab.run_ok("m1", &["service", "update", "--network-add", "name=back,alias=guest", "roamer"]);
    for (requester, name) in [(&probe, "roamer"), (&user, "roamer"), (&user, "guest")] {
        let found = addresses(lab, requester, name);
        assert_eq!(found.len(), 1, "{name} in {requester:?}");
        assert_eq!(
            response_count(&load_within(lab, requester, &format!("{}:80", found.first().unwrap()), 4, "new")),
            4,
            "{name} in {requester:?}"
        );
    }
    assert_eq!(addresses(lab, &probe, "roamer").pop_first(), Some(before.clone()), "it keeps its address in the existing network");
    lab.run_ok("m1", &["service", "update", "--network-rm", "default", "roamer"]);
    lab.until("it no longer resolves in its old network", || addresses(lab, &probe, "roamer").is_empty().then_some(()));
    assert_eq!(response_count(&load_within(lab, &probe, &format!("{before}:80"), 1, "new")), 0, "its old address is unreachable");
    let tasks: Vec<String> = addresses(lab, &user, "tasks.roamer").iter().map(|address| format!("{address}:80")).collect();
    assert_eq!((tasks.len(), responding_targets(lab, &user, &tasks)), (2, tasks.clone()), "within its network");
    assert!(responding_targets(lab, &probe, &tasks).is_empty(), "from its old network");
}

/// Returns how many DNS queries the hosts' upstream resolver has received.
fn dns_query_count(lab: &Lab) -> u64 {
    let counter = lab.shell("far", "nft list chain ip seen questions").out;
    let packets = counter.split("packets ").nth(1).and_then(|rest| rest.split(' ').next());
    packets.unwrap_or_else(|| panic!("{counter}")).parse().unwrap()
}

/// Members of an internal network reach each other and nothing else, not even through DNS queries.
fn an_internal_network_has_no_external_access(lab: &Lab) {
    let rules = "table ip seen { chain questions { type filter hook input priority 0; udp dport 53 counter; }; }";
    lab.shell("far", &format!("echo '{rules}' | nft -f -"));
    for host in HOSTS {
        let resolver = lab.ip("far");
        lab.shell(host, &format!("echo nameserver {resolver} >/run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf"));
        serve(lab, host, 8070);
    }
    serve(lab, "client", 8070);
    lab.run_ok("m1", &["network", "create", "--internal", "vault"]);
    create(lab, "hidden", &["--mode", "global", "--network", "vault"], &[]);
    let world: Vec<String> =
        HOSTS.iter().map(|host| at(lab, host, 8070)).chain([at(lab, "client", 8070), at(lab, "m1", 8081), at(lab, "w2", 8081)]).collect();

    let probe = container_networks(lab, "m1", "probe").remove(0);
    for to in &world {
        assert_eq!(response_count(&load_within(lab, &probe, to, 1, "new")), 1, "from a network with external access: {to}");
    }
    let before = dns_query_count(lab);
    let _ = run_in_network(lab, &probe, "busybox nslookup outside.example 169.254.1.53");
    let asked = dns_query_count(lab);
    assert!(asked > before, "external names are forwarded to the hosts' resolver");

    for hidden in container_networks(lab, "m1", "hidden") {
        let vip = addresses(lab, &hidden, "hidden").pop_first().unwrap();
        assert_eq!(response_count(&load_within(lab, &hidden, &format!("{vip}:80"), 6, "new")), 6, "its own service: {hidden:?}");
        // The DNS server's address belongs to the host, but must not expose the host's other ports.
        let of_the_host = "169.254.1.53:8070".to_owned();
        let reached = responding_targets(lab, &hidden, &[world.as_slice(), &[of_the_host]].concat());
        assert!(reached.is_empty(), "{hidden:?} reaches {reached:?}");
        let _ = run_in_network(lab, &hidden, "busybox nslookup outside.example 169.254.1.53");
    }
    assert_eq!(dns_query_count(lab), asked, "a DNS query left the internal network");
    let published = lab.try_run("m1", &["service", "create", "--name", "shown", "--network", "vault", "--publish", "8091:80", "echo"]);
    assert!(published.code != 0 && published.err.contains("vault"), "{}{}", published.out, published.err);
}
