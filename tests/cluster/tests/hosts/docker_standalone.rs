//! Standalone containers under crashes, reboots, stalled clients and a full disk.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use cluster_lab::{Lab, processes};

use crate::docker::{self, UNTIL, standalone_lab};

fn must(lab: &Lab, line: &str) -> String {
    docker::script_ok(lab, "m1", line)
}

#[test]
fn containers_survive_a_daemon_crash_cluster_membership_and_a_power_loss() {
    let mut lab = standalone_lab(&["m1", "client"]);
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

    // The host joins and leaves a cluster. Docker can list tasks and exec into them, but cannot
    // modify them.
    lab.form(&["m1"], &[]);
    lab.run_ok("m1", &["service", "create", "--name", "shop", "web"]);
    must(&lab, "task=$(docker ps -qf label=com.docker.swarm.service.name=shop) && docker exec $task true && ! docker rename $task mine");
    answers(&lab);
    lab.run_ok("m1", &["leave", "--force"]);
    answers(&lab);
    assert_eq!(must(&lab, "docker inspect -f {{.State.Pid}} site"), pid);

    lab.power_off("m1");
    lab.power_on("m1");
    // A lab host gets a new MAC address when it reboots.
    lab.shell("client", "ip neighbour flush all");
    states(&lab, "held=exited made=created off=exited site=running");
    answers(&lab);
    assert_eq!(must(&lab, "docker exec site cat /f && docker start made"), "kept\nmade");
}

#[test]
fn a_compromised_host_cannot_reach_the_local_networks_of_another() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let address = must(&lab, "docker run -d --name db web >/dev/null && docker inspect -f {{.NetworkSettings.IPAddress}} db");
    lab.run_ok("m1", &["service", "create", "--name", "shop", "--constraint", "node.role==manager", "web"]);
    let task = must(&lab, "docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' $(docker ps -qf name=shop)");
    let ask = |address: &str| format!("curl -sf -m 2 {address}/cgi-bin/index.cgi");
    must(&lab, &format!("until_ '{}'", ask(&address)));
    lab.until("the overlay reaches m1", || (lab.shell("w1", &ask(&task)).code == 0).then_some(()));
    // The daemon is killed because it would remove the route again.
    let route = format!("ip route add {address} $(ip route get {task} | grep -o 'via [^ ]* dev [^ ]*') onlink");
    lab.kill_daemon("w1", "KILL");
    assert_eq!(lab.shell("w1", &route).code, 0);
    assert_ne!(lab.shell("w1", &ask(&address)).code, 0);
    // Confirm that this rule is the only thing that blocks the traffic.
    lab.kill_daemon("m1", "KILL");
    let opened = lab.shell("m1", "nft flush chain $(nft list tables | grep -o 'ip cluster_.*') local");
    lab.until(&format!("the request succeeds without that rule: {opened:?}"), || (lab.shell("w1", &ask(&address)).code == 0).then_some(()));
}

#[test]
fn disconnected_or_stalled_clients_leak_nothing_and_block_nothing() {
    let lab = standalone_lab(&["m1"]);
    must(&lab, "docker run -d --name site web sh -c 'while echo line; do sleep 0.2; done'");
    must(&lab, "docker exec site sh -c 'sleep 1002 & sleep 1002' >/dev/null 2>&1 & until_ 'pgrep -xf \"sleep 1002\"' && kill -9 $!");
    lab.until("the client's processes have exited", || (processes(&lab, "m1", "sleep.1002") == 0).then_some(()));

    // Open more log streams than the per-user inotify limit, and read none of them.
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

    // A stalled client blocks the container's output, but not its removal.
    must(
        &lab,
        "docker run --name loud web yes 2>/dev/null </dev/null | sleep 1003 >/dev/null 2>&1 & until_ 'docker logs --tail 1 loud | grep y'",
    );
    must(&lab, "docker rm -f loud site && pkill -xf 'sleep 1003'");
    lab.until("no container monitor is left", || (lab.shell("m1", "pgrep -x cluster-keep").code != 0).then_some(()));
}

#[test]
fn a_full_disk_is_reported_and_loses_no_data() {
    let mut lab = Lab::boot(&["m1"]);
    lab.shell("m1", "mount -t tmpfs -o size=64m tmpfs /var/lib/cluster");
    lab.start("m1");
    lab.import("m1");
    must(
        &lab,
        "docker run -d --name site -v data:/data web && docker run -d --name old web && docker exec site sh -c 'echo kept >/data/f'",
    );
    must(&lab, "head -c 1000000 /dev/urandom >file && printf 'FROM web\\nCOPY file /\\n' >Dockerfile && docker cp file old:/first");
    let fill = "dd if=/dev/zero bs=4k >>/var/lib/cluster/ballast";
    lab.shell("m1", fill);
    let writes = [
        "docker create --name new web",
        "docker volume create new",
        "docker network create new",
        "docker cp file site:/data/",
        "docker rename site shop",
        "docker commit old kept",
        "tar -c file | docker import - flat",
        "tar -c Dockerfile file | DOCKER_BUILDKIT=0 docker build -t built -",
    ];
    for line in writes {
        let said = docker::script(&lab, "m1", line);
        assert!(said.code != 0 && ["No space left", "disk is full"].iter().any(|words| said.err.contains(words)), "{line}: {said:?}");
    }
    let there = "docker ps -a --format {{.Names}}={{.State}}; docker volume ls -q; docker network ls -qf name=new; docker images --format {{.Repository}}";
    assert_eq!(must(&lab, there), "old=running\nsite=running\ndata\nweb");
    lab.kill_daemon("m1", "KILL");
    lab.start("m1");
    assert_eq!(must(&lab, there), "old=running\nsite=running\ndata\nweb");

    // The commands that free space must work on a full disk.
    lab.shell("m1", fill);
    assert_eq!(must(&lab, "docker stop site && docker cp site:/data/f - | tar -xO"), "site\nkept");
    must(&lab, "docker rm -f old && docker start site && rm /var/lib/cluster/ballast && docker run --name old web true");
    writes.into_iter().for_each(|line| drop(must(&lab, line)));
}

#[test]
fn a_client_with_a_newer_fixed_version_gets_that_versions_fields() {
    let lab = crate::docker::standalone_lab(&["m1"]);
    must(&lab, "docker run -d -v data:/data web && docker create web");
    let get = |path: &str, filter: &str| {
        must(&lab, &format!("curl -fsS --unix-socket /run/cluster/docker.sock 'http://docker{path}' | jq -c '{filter}'"))
    };
    let counts = "[.ImageUsage, .ContainerUsage, .VolumeUsage | [.TotalCount, .ActiveCount, (.Items | length)]]";
    assert_eq!(get("/v1.52/system/df", counts), "[[1,1,0],[2,1,0],[1,1,0]]");
    assert_eq!(get("/v1.56/system/df?verbose=1", counts), "[[1,1,1],[2,1,2],[1,1,1]]");
    assert_eq!(get("/v1.50/system/df", "[.ImageUsage, (.Containers | length)]"), "[null,2]");
    assert_eq!(["/v1.50/images/json", "/v1.51/images/json"].map(|path| get(path, ".[0].Containers")), ["-1", "2"]);
}

#[test]
fn services_respect_the_ports_memory_and_volumes_of_standalone_containers() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let on_worker = |line: &str| docker::script_ok(&lab, "w1", line);
    let cluster = |line: &str| lab.try_run("m1", &line.split(' ').collect::<Vec<_>>());
    let shows = |line: &str, text: &str| lab.until(&format!("`{line}` shows {text}"), || cluster(line).out.contains(text).then_some(()));
    on_worker("docker network create net");
    on_worker("docker run -d --name old --network net -p 8080:80 -p 8081:80 -m 1t -v data:/data --add-host pinned:192.0.2.9 web");
    on_worker("docker exec old sh -c 'echo kept >/data/file; echo options rotate >>/etc/resolv.conf'");
    // A sidecar shares the files of its parent, which keeps them when the sidecar is started again.
    let check = "grep pinned /etc/hosts && grep rotate /etc/resolv.conf && nslookup $(hostname -i) | grep old.net";
    on_worker(&format!("docker run --name side --network container:old web sh -c '{check}' && docker start -a side"));
    on_worker(&format!("docker exec old sh -c '{check}'"));
    shows("volume ls", "(standalone containers)");
    assert!(cluster("volume rm --yes data").err.contains("belongs to standalone containers"));
    assert_eq!(lab.run_ok("m1", &["volume", "ls", "-q"]).out, "");

    lab.run_ok("m1", &["service", "create", "--name", "db", "--mount", "src=data,dst=/data", "--publish", "8081:80", "web"]);
    assert_eq!(cluster("exec db cat /data/file").out.trim(), "kept");
    assert_eq!(lab.list("m1", &["volume", "ls"]).len(), 1);
    shows("why db", "not open on w1: the standalone container old publishes it");

    let flags = "service create --detach --constraint node.hostname==w1";
    assert_eq!(cluster(&format!("{flags} --name port --publish mode=host,target=80,published=8080 web")).code, 0);
    assert_eq!(cluster(&format!("{flags} --name memory --reserve-memory 16m web")).code, 0);
    shows("why port", "in use by the standalone container old");
    shows("why memory", "1 TiB set aside for standalone containers");
    on_worker("docker rm -f old side");
    for service in ["port", "memory"] {
        lab.until(&format!("{service} runs"), || (cluster(&format!("exec {service} true")).code == 0).then_some(()));
    }
}
