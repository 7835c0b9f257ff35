//! The unmodified `docker` command beside Debian's docker.io, and what plain containers have to live through.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use cluster_lab::{Answer, Lab, processes};

const OURS: &str = "export DOCKER_HOST=unix:///run/cluster/docker.sock;";
/// Tries a command until it succeeds, and prints what it prints then.
const UNTIL: &str =
    r#"until_() { for _ in $(seq 300); do said=$(eval "$1" 2>/dev/null) && echo "$said" && return; sleep 0.2; done; false; };"#;

fn docker(lab: &Lab, line: &str) -> Answer {
    lab.shell("m1", &format!("{OURS} {UNTIL} {line}"))
}

fn must(lab: &Lab, line: &str) -> String {
    let answer = docker(lab, line);
    assert_eq!(answer.code, 0, "{line}: {answer:?}\n{}", lab.logs());
    answer.out.trim().to_owned()
}

/// All that a line gave, without its ids.
fn plainly(Answer { code, out, err }: Answer) -> String {
    let said = format!("{out}{err}exit {code}");
    let ids: Vec<&str> = said.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| [25, 64].contains(&word.len())).collect();
    ids.iter().fold(said.clone(), |said, id| said.replace(id, "ID"))
}

/// A host with a daemon that is in no cluster.
fn alone(hosts: &[&str]) -> Lab {
    let mut lab = Lab::boot(hosts);
    lab.start("m1");
    lab.import("m1");
    lab
}

/// Gives each line of a script to both, and fails with all that differ.
fn compare(script: &str) -> Lab {
    let lab = alone(&["m1", "d1"]);
    lab.shell("d1", "dockerd --data-root /var/lib/cluster/docker --exec-root /run/docker >/run/dockerd.log 2>&1 </dev/null &");
    lab.until("docker has the image", || (lab.shell("d1", &format!("docker load -i {}", lab.image().display())).code == 0).then_some(()));
    let mut differences = Vec::new();
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (line, meant) = line.split_once(" => ").map_or((line, None), |(line, meant)| (line, Some(meant.to_owned())));
        let (ours, theirs) = (plainly(docker(&lab, line)), plainly(lab.shell("d1", &format!("{UNTIL} {line}"))));
        if ours != *meant.as_ref().unwrap_or(&theirs) {
            differences.push(format!("$ {line}\n--- ours\n{ours}\n--- docker's\n{theirs}"));
        }
    }
    assert!(differences.is_empty(), "{}\n{}", differences.join("\n\n"), lab.logs());
    lab
}

#[test]
fn each_line_about_containers_gives_what_it_gives_with_docker() {
    let lab = compare(include_str!("docker/containers.txt"));
    let left = "cd /var/lib/cluster; find runtime/containers plain/containers volumes -mindepth 1 | grep .";
    lab.until("nothing is left of them", || (lab.shell("m1", left).code != 0).then_some(()));
}

#[test]
fn each_line_about_images_and_services_gives_what_it_gives_with_docker() {
    compare(include_str!("docker/cluster.txt"));
}

#[test]
fn they_live_through_the_daemons_end_a_cluster_and_a_loss_of_power() {
    let mut lab = alone(&["m1", "client"]);
    let page = format!("until_ 'curl -sf -m 2 {}:8080/cgi-bin/index.cgi'", lab.ip("m1"));
    let answers = |lab: &Lab| assert_eq!(lab.shell("client", &format!("{UNTIL} {page}")).code, 0, "{}", lab.logs());
    let states = |lab: &Lab, wanted: &str| {
        must(lab, &format!("until_ 'docker ps -a --format {{{{.Names}}}}={{{{.State}}}} | sort | xargs | grep -x \"{wanted}\"'"))
    };
    must(&lab, "docker network create net && docker run -d --name site --network net --restart unless-stopped -p 8080:80 web");
    must(
        &lab,
        "docker run -d --name held web && docker pause held && docker create --name made web && docker exec site sh -c 'echo kept >/f; sync'",
    );
    must(
        &lab,
        "docker run -d --name brief --rm web sleep 1001 && docker run -d --name off --restart unless-stopped web && docker stop off",
    );
    let pid = must(&lab, "docker inspect -f {{.State.Pid}} site");

    lab.kill_daemon("m1", "KILL");
    answers(&lab);
    lab.shell("m1", "pkill -9 -xf 'sleep 1001'");
    lab.start("m1");
    states(&lab, "held=paused made=created off=exited site=running");
    must(&lab, "docker run --rm --network net web nslookup -type=a site && docker unpause held && docker exec held true");

    // A cluster comes and goes around them. Its tasks are seen and entered, and stay its own.
    lab.form(&["m1"], &[]);
    lab.must("m1", &["service", "create", "--name", "shop", "web"]);
    must(&lab, "task=$(docker ps -qf label=com.docker.swarm.service.name=shop) && docker exec $task true && ! docker rename $task mine");
    answers(&lab);
    lab.must("m1", &["leave", "--force"]);
    answers(&lab);
    assert_eq!(must(&lab, "docker inspect -f {{.State.Pid}} site"), pid);

    lab.power_off("m1");
    lab.power_on("m1");
    // A host of the lab comes back with another hardware address.
    lab.shell("client", "ip neighbour flush all");
    states(&lab, "held=exited made=created off=exited site=running");
    answers(&lab);
    assert_eq!(must(&lab, "docker exec site cat /f && docker start made"), "kept\nmade");
}

#[test]
fn a_host_that_was_taken_over_has_no_way_into_the_networks_of_another() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let address = must(&lab, "docker run -d --name db web >/dev/null && docker inspect -f {{.NetworkSettings.IPAddress}} db");
    lab.must("m1", &["service", "create", "--name", "shop", "--constraint", "node.role==manager", "web"]);
    let task = must(&lab, "docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' $(docker ps -qf name=shop)");
    let ask = |address: &str| format!("curl -sf -m 2 {address}/cgi-bin/index.cgi");
    must(&lab, &format!("until_ '{}'", ask(&address)));
    lab.until("the overlay leads to m1", || (lab.shell("w1", &ask(&task)).code == 0).then_some(()));
    // Its daemon would take the route away again.
    let route = format!("ip route add {address} $(ip route get {task} | grep -o 'via [^ ]* dev [^ ]*') onlink");
    lab.kill_daemon("w1", "KILL");
    assert_eq!(lab.shell("w1", &route).code, 0);
    assert_ne!(lab.shell("w1", &ask(&address)).code, 0);
    // Nothing else is in its way.
    lab.kill_daemon("m1", "KILL");
    let opened = lab.shell("m1", "nft flush chain $(nft list tables | grep -o 'ip cluster_.*') local");
    lab.until(&format!("it gets in without that rule: {opened:?}"), || (lab.shell("w1", &ask(&address)).code == 0).then_some(()));
}

#[test]
fn who_goes_away_or_does_not_read_leaves_nothing_and_holds_nobody() {
    let lab = alone(&["m1"]);
    must(&lab, "docker run -d --name site web sh -c 'while echo line; do sleep 0.2; done'");
    must(&lab, "docker exec site sh -c 'sleep 1002 & sleep 1002' >/dev/null 2>&1 & until_ 'pgrep -xf \"sleep 1002\"' && kill -9 $!");
    lab.until("what he ran has ended", || (processes(&lab, "m1", "sleep.1002") == 0).then_some(()));

    // More than a user has of inotify, and none of them reads.
    let follow = |_| {
        let mut stream = UnixStream::connect(lab.disk("m1").join("docker/full/docker.sock")).unwrap();
        stream.write_all(b"GET /containers/site/logs?follow=1&stdout=1 HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
        stream
    };
    let open = || lab.shell("m1", "ls -l /proc/[0-9]*/fd 2>/dev/null | grep -c socket:").out.trim().parse::<usize>().unwrap();
    let (before, followers) = (open(), (0..300).map(follow).collect::<Vec<_>>());
    assert_eq!(must(&lab, "docker logs -f --tail 0 site | head -n 2"), "line\nline");
    drop(followers);
    lab.until("their connections are closed", || (open() < before + 20).then_some(()));

    let last = "docker run --name long web seq 100000 >/dev/null; docker logs --tail 30000 long | sed -n '1p;$='; docker rm long";
    assert_eq!(must(&lab, last), "70001\n30000\nlong");

    // Its output waits for him, and its removal does not.
    must(
        &lab,
        "docker run --name loud web yes 2>/dev/null </dev/null | sleep 1003 >/dev/null 2>&1 & until_ 'docker logs --tail 1 loud | grep y'",
    );
    must(&lab, "docker rm -f loud site && pkill -xf 'sleep 1003'");
    lab.until("no keeper is left", || (lab.shell("m1", "pgrep -x cluster-keep").code != 0).then_some(()));
}
