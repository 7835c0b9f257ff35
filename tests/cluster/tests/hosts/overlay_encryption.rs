//! Turning overlay encryption on and off, and rotating its keys and the CA, while traffic flows.

use std::fs;

use cluster_lab::Lab;
use cluster_lab::traffic::{begin, finish_load, response_count};
use serde_json::Value;

use crate::firewalls::{create_service, reaches, responds, sh};
use crate::overlay_paths::until_path;

const MARKER: &str = "a-secret-marker";

fn plain_cluster(managers: &[&str], workers: &[&str]) -> Lab {
    let mut lab = Lab::boot(&[managers, workers, &["client"]].concat());
    managers.iter().chain(workers).for_each(|host| lab.start(host));
    lab.form_with(&["--overlay-encryption=false"], managers, workers);
    lab.import("m1");
    lab
}

fn cluster(lab: &Lab, manager: &str) -> Value {
    lab.list(manager, &["status"])[0]["Cluster"].clone()
}

/// Returns whether a capture on the uplink of `m1` contains the marker while `send` runs.
fn leaks(lab: &Lab, send: impl FnOnce()) -> bool {
    let file = lab.directory().join("capture");
    let contains = |text: &str| fs::read(&file).is_ok_and(|bytes| bytes.windows(text.len()).any(|window| window == text.as_bytes()));
    let flush = |text: &str| {
        lab.until("the capture is up to date", || {
            sh(lab, "client", &format!("echo {text} | socat -u - UDP-SENDTO:{}:9", lab.ip("m1")));
            contains(text).then_some(())
        });
    };
    let command = format!("echo $$ >/run/capture; exec tcpdump -Z root --immediate-mode -s 2000 -Uni eth0 -w - udp >{}", file.display());
    let mut capture = lab.spawn_program("m1", "sh", &["-c", &command]);
    flush("capture-begins");
    send();
    flush("capture-ends");
    sh(lab, "m1", "kill $(cat /run/capture)");
    assert!(capture.wait().is_ok());
    let found = contains(MARKER);
    assert!(fs::remove_file(&file).is_ok());
    found
}

fn is_readable(lab: &Lab) -> bool {
    leaks(lab, || lab.until("the marker arrives", || reaches(lab, "on-m1", &format!("on-w1/cgi-bin/index.cgi?{MARKER}")).then_some(())))
}

/// Returns whether `m1` accepts a VXLAN packet that has the address of `w1` as its source.
fn accepts_forged_packets(lab: &Lab) -> bool {
    let received = || sh(lab, "m1", "nft list counter ip watch forged");
    let before = received();
    let packet = r"\010\0\0\0\0\020\0\0\002CL\0\0\001\002CL\0\0\002\010\0forged-payload";
    sh(lab, "w1", &format!("printf '{packet}' | socat -u - UDP-SENDTO:{0}:4789,sourceport=999; busybox ping -c1 {0}", lab.ip("m1")));
    received() != before
}

#[test]
fn traffic_can_be_read_and_forged_only_while_encryption_is_off() {
    let mut lab = plain_cluster(&["m1"], &["w1", "w2"]);
    create_service(&lab, "m1", 8081);
    create_service(&lab, "w1", 8082);
    let chain = "chain late { type filter hook input priority 100; udp sport 999 counter name forged; }";
    sh(&lab, "m1", &format!("nft 'add table ip watch {{ counter forged {{ }}; {chain}; }}'"));
    assert!(lab.run_ok("m1", &["status"]).out.contains("not encrypted"));
    assert!(lab.try_run("m1", &["network", "create", "--opt", "encrypted", "safe"]).err.contains("--overlay-encryption"));
    assert!(is_readable(&lab) && accepts_forged_packets(&lab));

    lab.power_off("w2");
    lab.run_ok("m1", &["update", "--overlay-encryption"]);
    assert!(!is_readable(&lab) && !accepts_forged_packets(&lab));
    lab.run_ok("m1", &["network", "create", "--opt", "encrypted", "safe"]);
    let tunnel = sh(&lab, "m1", "ip -4 -o address | awk '/ clw/ { sub(\"/32\", \"\", $4); print $4; exit }'");
    crate::firewalls::serve(&lab, "m1", 7000);
    lab.until("a container reaches its host", || reaches(&lab, "on-m1", &format!("{}:7000", lab.ip("m1"))).then_some(()));
    assert!(!reaches(&lab, "on-m1", &format!("{}:7000", tunnel.trim())));

    // The host that missed the migration catches up.
    lab.power_on("w2");
    until_path(&lab, "w2", "w1", |path| path["Path"] == "direct");

    lab.run_ok("m1", &["update", "--overlay-encryption=false"]);
    assert!(is_readable(&lab));
    assert_eq!(sh(&lab, "m1", "ip -o link | grep -c clw || find /var/lib/cluster/network -name 'key-*'"), "0\n");
}

#[test]
fn a_tunnel_outlives_the_daemon_fails_closed_and_excludes_a_removed_node() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &["client"]);
    create_service(&lab, "w1", 8082);
    let url = format!("-A {MARKER} http://{}:8082", lab.ip("m1"));
    let until_served = |lab: &Lab| lab.until("the port responds", || responds(lab, "client", &url).then_some(()));
    until_served(&lab);
    lab.kill_daemon("m1", "TERM");
    until_served(&lab);

    sh(&lab, "m1", &format!("ip route add default via {}; ip link delete $(ip -o link | grep -o 'clw[0-9a-f]*')", lab.ip("client")));
    assert!(!leaks(&lab, || drop(lab.shell("m1", &format!("echo {MARKER} | socat -u - UDP-SENDTO:10.84.0.2:9")))));
    assert!(!responds(&lab, "client", &url));
    lab.start("m1");
    until_served(&lab);

    lab.kill_daemon("w1", "TERM");
    let ping = "busybox ping -c1 -W2 $(bridge fdb | awk '/dev clv.* dst/ { print $5 }')";
    lab.until("w1 reaches m1 through the tunnel", || (lab.shell("w1", ping).code == 0).then_some(()));
    lab.run_ok("m1", &["node", "rm", "--force", "w1"]);
    lab.until("w1 is cut off", || (lab.shell("w1", ping).code != 0).then_some(()));
}

#[test]
fn a_new_cluster_needs_only_the_data_port_and_a_blocked_rotation_names_the_pair() {
    let mut lab = Lab::boot(&["m1", "w1"]);
    for host in ["m1", "w1"] {
        sh(
            &lab,
            host,
            "nft 'add table ip cloud { chain edge { type filter hook prerouting priority -500; iif eth0 udp dport != 4789 drop; }; }'",
        );
        lab.start(host);
    }
    lab.form(&["m1"], &["w1"]);
    until_path(&lab, "m1", "w1", |path| path["Via"] == "10.77.0.2:4789");
    let failed = lab.try_run("m1", &["update", "--rotate-overlay-keys"]);
    let pairs = ["m1 has not reached w1 on UDP port 4790", "w1 has not reached m1 on UDP port 4790"];
    assert!(failed.code == 1 && pairs.iter().any(|pair| failed.err.contains(pair)), "{failed:?}");
    assert!(lab.run_ok("m1", &["status"]).out.contains("was abandoned"));
    until_path(&lab, "m1", "w1", |path| path["Via"] == "10.77.0.2:4789");
}

/// `CLUSTER_LAB_REQUESTS` repeats the changes at full load until that many requests have been sent.
#[test]
#[expect(clippy::print_stdout, reason = "the test reports a measurement")]
fn no_request_is_lost_through_migration_and_rotations_with_killed_leaders() {
    const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
    let wanted: Option<u64> = std::env::var("CLUSTER_LAB_REQUESTS").ok().map(|count| count.parse().unwrap());
    let mut lab = plain_cluster(&MANAGERS, &["w1"]);
    lab.run_ok("m1", &["update", "--node-timeout", "20s"]);
    lab.import_echo(&["m1"]);
    lab.run_ok(
        "m1",
        &["service", "create", "--name", "web", "--replicas", "3", "--constraint", "node.role==manager", "--publish", "8080:80", "echo"],
    );
    let (port, mut total) = (format!("{}:8080", lab.ip("w1")), 0);
    lab.until("the port responds", || (response_count(&cluster_lab::traffic::load(&lab, "client", &port, 9, "new")) == 9).then_some(()));
    while total < wanted.unwrap_or(1) {
        let loads =
            [begin(&lab, "client", &port, "keep", if wanted.is_some() { "0" } else { "50" }), begin(&lab, "client", &port, "new", "50")];
        for command in [["update", "--overlay-encryption"], ["update", "--rotate-overlay-keys"], ["ca", "rotate"]] {
            let leader = lab.leader(&MANAGERS);
            let follower = MANAGERS.into_iter().find(|host| *host != leader).unwrap();
            let mut change = lab.spawn(follower, &command);
            lab.until("the change has begun", || {
                let cluster = cluster(&lab, follower);
                let is_running = [&cluster["Overlay"]["Progress"], &cluster["CARotation"]]
                    .iter()
                    .any(|text| text.as_str().is_some_and(|text| !text.is_empty()));
                (is_running || change.try_wait().unwrap().is_some()).then_some(())
            });
            lab.kill_daemon(&leader, "KILL");
            lab.start(&leader);
            let output = change.wait_with_output().unwrap();
            assert!(output.status.success(), "{command:?}: {output:?}\n{}", lab.logs());
        }
        assert_eq!(cluster(&lab, "m1")["Overlay"]["Encrypted"], true);
        lab.run_ok("m1", &["update", "--overlay-encryption=false"]);
        for result in loads.map(finish_load) {
            assert_eq!(result["failed"], 0, "{result}");
            total += response_count(&result);
        }
    }
    println!("{total} requests, none lost");
}

#[test]
fn after_a_ca_rotation_former_certificates_and_join_tokens_fail_but_access_tokens_work() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &["w2"]);
    let access = lab.run_ok("m1", &["token", "create", "--role", "deploy", "ci"]).out;
    let join = lab.run_ok("m1", &["join-token", "worker", "-q"]).out;
    let (before, identity) = (cluster(&lab, "m1")["CADigest"].clone(), lab.disk("w1").join("identity.json"));
    let read = || serde_json::from_slice::<Value>(&fs::read(&identity).unwrap()).unwrap();
    let mut former = read();
    assert_ne!(lab.run_ok("m1", &["ca", "rotate"]).out.trim(), before);
    let root = crate::docker::docker(&lab, "m1", "swarm ca");
    crate::docker::docker(&lab, "m1", "swarm ca --rotate --quiet");
    assert_ne!(crate::docker::docker(&lab, "m1", "swarm ca"), root);
    sh(&lab, "w2", &format!("CLUSTER_TOKEN={} {} -H {} service ls", access.trim(), cluster_lab::binary().display(), lab.address("m1")));
    lab.start("w2");
    assert_ne!(lab.try_run("w2", &["join", "--token", join.trim(), &lab.address("m1")]).code, 0);
    lab.join("m1", "worker", &["w2"]);
    // The new node fetches the image from registries that started before the rotation.
    create_service(&lab, "w2", 8080);

    lab.kill_daemon("w1", "KILL");
    former["root"] = read()["root"].clone();
    fs::write(&identity, former.to_string()).unwrap();
    lab.start("w1");
    lab.until("the former certificate is rejected", || {
        let status = lab.run_ok("w1", &["status"]).out;
        (status.contains("not open") && !status.contains("receives no updates")).then_some(())
    });
}
