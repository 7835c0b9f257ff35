//! Standalone containers on a worker that attach to a cluster network.

use cluster_lab::Lab;

use crate::docker::{docker, docker_error, try_docker};

/// Returns the address of a container on the worker in the network `open`.
fn address(lab: &Lab, container: &str) -> String {
    docker(lab, "w1", &format!("inspect -f '{{{{.NetworkSettings.Networks.open.IPAddress}}}}' {container}"))
}

/// Waits until a container on the worker reaches `to`, and the server sees the container's own
/// address.
fn reaches(lab: &Lab, container: &str, to: &str) {
    let (fetch, seen) =
        (format!("exec {container} timeout 3 wget -qO- http://{to}/cgi-bin/index.cgi"), format!("client {}", address(lab, container)));
    lab.until(&format!("{container} reaches {to}"), || try_docker(lab, "w1", &fetch).out.lines().any(|line| line == seen).then_some(()));
}

/// Waits until the service on the manager can reach `name`, or cannot if `wanted` is false.
fn until_service_finds(lab: &Lab, name: &str, wanted: bool) {
    let fetch = ["exec", "web", "timeout", "3", "wget", "-qO-", &format!("http://{name}/cgi-bin/index.cgi")];
    lab.until(&format!("the service finds {name}: {wanted}"), || ((lab.try_run("m1", &fetch).code == 0) == wanted).then_some(()));
}

#[test]
fn a_standalone_container_resolves_services_and_keeps_its_network_in_use() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let id = docker(&lab, "m1", "network create -d overlay --attachable open");
    docker(&lab, "m1", "network create -d overlay closed");
    lab.run_ok("m1", &["service", "create", "--name", "web", "--network", "open", "--constraint", "node.role==manager", "web"]);
    let closed = docker_error(&lab, "w1", "run --rm --network closed web true");
    assert!(closed.contains("not manually attachable") && closed.contains("--attachable"), "{closed}");
    assert!(docker_error(&lab, "w1", "run --rm --network nowhere web true").contains("network nowhere not found"));

    docker(&lab, "w1", "run -d --name one --restart always --network open web");
    assert_eq!(docker(&lab, "w1", "inspect -f '{{.NetworkSettings.Networks.open.NetworkID}}' one"), id);
    assert_eq!(docker(&lab, "w1", "network inspect -f '{{.Id}} {{range .Containers}}{{.Name}}{{end}}' open"), format!("{id} one"));
    let vip = docker(&lab, "m1", "service inspect -f '{{(index .Endpoint.VirtualIPs 0).Addr}}' web");
    reaches(&lab, "one", "web");
    reaches(&lab, "one", vip.split('/').next().unwrap());
    let first = address(&lab, "one");
    until_service_finds(&lab, "one", true);

    // Standalone containers on two hosts resolve each other, but an alias on another host cannot
    // shadow a service name.
    docker(&lab, "m1", "run -d --name far --network open --network-alias web --network-alias db --network-alias bank.example web");
    reaches(&lab, "one", "db");
    let answers = |name: &str| try_docker(&lab, "w1", &format!("exec one nslookup -type=a {name} | sed -n '3,$s/^Address: //p'")).out;
    assert_eq!([answers("web").trim(), &(answers("bank.example") + &answers("db.open"))], [vip.split('/').next().unwrap(), ""]);
    let members = "network inspect -f '{{range .Containers}}{{println .Name}}{{end}}' open | cut -d . -f 1 | sort | xargs";
    assert_eq!(docker(&lab, "m1", members), "far web");
    docker(&lab, "m1", "rm -f far");
    lab.until("its name is removed", || answers("db").is_empty().then_some(()));

    // A leased address block survives a daemon restart, even without a manager.
    lab.kill_daemon("m1", "KILL");
    lab.kill_daemon("w1", "KILL");
    lab.start("w1");
    assert_eq!(address(&lab, "one"), first);
    docker(&lab, "w1", "restart one");
    reaches(&lab, "one", "web");
    lab.power_off("w1");
    lab.power_on("w1");
    // A lab host gets a new MAC address when it reboots.
    lab.shell("m1", "ip neighbour flush dev eth0");
    lab.until("it runs again", || Some(address(&lab, "one")).filter(|address| !address.is_empty()));
    reaches(&lab, "one", "web");
    lab.start("m1");

    docker(&lab, "w1", "run -d --name two web");
    docker(&lab, "w1", &format!("network connect {id} two"));
    reaches(&lab, "two", "one");
    docker(&lab, "w1", "rename two other");
    until_service_finds(&lab, "other", true);
    until_service_finds(&lab, "two", false);
    docker(&lab, "w1", "rename other two");
    lab.until("the service is removed", || (lab.try_run("m1", &["service", "rm", "web"]).code == 0).then_some(()));
    let held = docker_error(&lab, "m1", "network rm open");
    assert!(held.contains("active endpoints") && held.contains("w1"), "{held}");
    docker(&lab, "w1", "network disconnect open two");
    docker(&lab, "w1", "rm -f one");
    lab.until("the network is removed", || (try_docker(&lab, "m1", "network rm open").code == 0).then_some(()));

    // A host that leaves keeps its containers, but they lose their cluster addresses.
    docker(&lab, "m1", "network create -d overlay --attachable open");
    docker(&lab, "w1", "network connect open two");
    docker(&lab, "w1", "swarm leave");
    let networks = "inspect -f '{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}' two";
    lab.until("it is disconnected", || (docker(&lab, "w1", networks) == "bridge").then_some(()));
    let own = docker(&lab, "w1", "inspect -f '{{.NetworkSettings.Networks.bridge.IPAddress}}' two");
    docker(&lab, "w1", &format!("run --rm web wget -qO- http://{own}/cgi-bin/index.cgi"));
    docker(&lab, "m1", "network rm open");
}
