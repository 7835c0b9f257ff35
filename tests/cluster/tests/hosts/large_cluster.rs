//! A service that is divided into groups of endpoints, on real hosts. Nodes that never connect make the cluster large,
//! and replicas that find no room make the service large.

use cluster_lab::traffic::{self, addresses, container_networks, responders};
use cluster_lab::{Lab, binary, built_binary};

const HOSTS: [&str; 4] = ["m1", "w1", "w2", "w3"];
const REPLICAS: usize = 24;

/// Returns the addresses to which a host forwards the published port.
fn forwarded(lab: &Lab, host: &str) -> Vec<String> {
    let rules = lab.shell(host, "nft list ruleset ip").out;
    rules
        .lines()
        .filter(|line| line.contains("dnat"))
        .filter_map(|line| Some(line.strip_suffix(":80")?.rsplit(' ').next()?.to_owned()))
        .collect()
}

fn is_partial(lab: &Lab, host: &str) -> bool {
    (1..REPLICAS).contains(&forwarded(lab, host).len())
}

fn cluster() -> Lab {
    let lab = Lab::cluster_with_extra_hosts(&HOSTS[..1], &HOSTS[1..], &["client"]);
    lab.import_echo(&HOSTS);
    let cluster = binary().display().to_string();
    let enough = format!("[ $({cluster} node ls -q | wc -l) -ge 100 ]");
    let bench = built_binary("cluster-bench").display().to_string();
    lab.shell("m1", &format!("{bench} agents --nodes 600 >/dev/null 2>&1 & until {enough}; do sleep 0.1; done; kill -9 $!"));
    let create = "service create --detach --name web --replicas 1001 --replicas-max-per-node 6 --publish 8080:80 --route http://* echo";
    lab.run_ok("m1", &Vec::from_iter(create.split(' ')));
    lab.until_running("m1", "web", REPLICAS);
    lab.until("each host has its group", || HOSTS.iter().all(|host| is_partial(&lab, host)).then_some(()));
    lab
}

#[test]
fn a_host_gets_all_replicas_of_a_large_service_for_its_traffic_and_its_queries() {
    let mut lab = cluster();
    for (host, port) in [("w1", 8080), ("w2", 80)] {
        lab.until("all replicas get the traffic that enters at one host", || {
            let answers = traffic::load(&lab, "client", &format!("{}:{port}", lab.ip(host)), 500, "new");
            (responders(&answers).len() == REPLICAS && answers["failed"] == 0).then_some(())
        });
    }
    let container = container_networks(&lab, "m1", "web").into_iter().find(|container| container.host == "w3").unwrap();
    assert!(addresses(&lab, &container, "web").len() == 1 && is_partial(&lab, "w3"));
    lab.until("all tasks are listed", || (addresses(&lab, &container, "tasks.web").len() == REPLICAS).then_some(()));

    for host in ["w1", "m1"] {
        lab.kill_daemon(host, "KILL");
        lab.start(host);
    }
    lab.until("the scaling is accepted", || (lab.try_run("m1", &["service", "scale", "--detach", "web=1002"]).code == 0).then_some(()));
    lab.run_ok("m1", &["service", "create", "--name", "after", "--constraint", "node.hostname==w3", "echo"]);
    lab.until_running("m1", "web", REPLICAS);
    lab.until("a new leader leaves everything as it was", || {
        (["w1", "w2", "w3"].map(|host| forwarded(&lab, host).len()) == [REPLICAS; 3] && is_partial(&lab, "m1")).then_some(())
    });
}

#[test]
fn a_host_whose_whole_group_dies_uses_other_replicas_without_a_manager() {
    let mut lab = cluster();
    let (containers, group) = (container_networks(&lab, "m1", "web"), forwarded(&lab, "w1"));
    lab.kill_daemon("m1", "KILL");
    let is_in_group = |container: &&traffic::ContainerNetwork| {
        let listed = traffic::run_in_network(&lab, container, "ip -o -4 address").out;
        listed.split([' ', '/']).any(|word| group.iter().any(|address| address == word))
    };
    let dying = Vec::from_iter(containers.iter().filter(is_in_group));
    assert_eq!(dying.len(), group.len());
    dying.iter().for_each(|container| drop(lab.shell(&container.host, &format!("kill -9 {}", container.pid))));
    lab.until("the host has left its group", || forwarded(&lab, "w1").iter().all(|address| !group.contains(address)).then_some(()));
    for port in [8080, 80] {
        lab.until("no request fails", || {
            (traffic::load(&lab, "client", &format!("{}:{port}", lab.ip("w1")), 20, "new")["failed"] == 0).then_some(())
        });
    }
}
