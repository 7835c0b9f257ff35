//! Access control for the Docker API, for containers that mount its socket and for remote clients
//! over TLS.

use std::io::Read as _;
use std::os::unix::net::UnixStream;

use cluster_lab::Lab;

const SOCKET: &str = "type=bind,source=/var/run/docker.sock,target=/var/run/docker.sock";

/// Creates a service that mounts the socket and this machine's `docker` binary.
fn create(lab: &Lab, name: &str, flags: &str) {
    let docker = "type=bind,source=$(readlink -f $(command -v docker)),target=/bin/docker,readonly";
    let made =
        lab.shell("m1", &format!("$CLUSTER_BIN service create -d --name {name} --mount {SOCKET} --mount {docker} {flags} web sleep 1000"));
    assert_eq!(made.code, 0, "{made:?}");
}

#[test]
fn a_service_gets_the_docker_socket_at_its_access_level_across_a_restart() {
    let mut lab = Lab::cluster(&["m1"], &[]);
    create(&lab, "reads", "--user 1000 --read-only --mount type=tmpfs,target=/var/run");
    create(&lab, "full", "--user 1000 --docker-access full");
    create(&lab, "none", "--docker-access none");
    create(&lab, "root", "");
    ["reads", "full", "none", "root"].into_iter().for_each(|name| lab.until_running("m1", name, 1));
    let inside = |lab: &Lab, name: &str, command: &str| lab.try_run("m1", &["exec", name, "sh", "-c", command]);
    let rights = |lab: &Lab| {
        lab.until("the socket responds", || (inside(lab, "reads", "test -S /var/run/docker.sock && docker ps").code == 0).then_some(()));
        let refused = inside(lab, "reads", "docker volume create data");
        assert!(refused.err.contains("--docker-access full"), "{refused:?}");
        assert_eq!(inside(lab, "full", "docker volume create data").out, "data\n");
    };
    rights(&lab);
    assert_eq!(inside(&lab, "none", "ls /var/run/docker.sock /.docker-api 2>/dev/null; echo").out, "\n");
    for harm in ["chmod 0 /var/run/docker.sock", "rm /.docker-api/docker.sock", "ls /.docker-api/../full"] {
        assert_ne!(inside(&lab, "root", harm).code, 0, "{harm}");
    }

    // A container that uses up its connection limit does not block others.
    let read = || UnixStream::connect(lab.disk("m1").join("docker/read/docker.sock")).unwrap();
    let (held, mut refused): (Vec<UnixStream>, _) = ((0..128).map(|_| read()).collect(), String::new());
    read().read_to_string(&mut refused).unwrap();
    assert!(refused.starts_with("HTTP/1.1 429 "), "{refused}");
    rights(&lab);
    drop(held);

    let tasks = lab.running("m1", "reads");
    lab.kill_daemon("m1", "KILL");
    lab.start("m1");
    rights(&lab);
    assert_eq!(lab.running("m1", "reads")[0]["ID"], tasks[0]["ID"]);

    let token = lab.run_ok("m1", &["token", "create", "--role", "deploy", "ci"]).out;
    let deployer = format!("CLUSTER_HOST={} CLUSTER_TOKEN={} $CLUSTER_BIN", lab.ip("m1"), token.trim());
    for words in [
        &format!("service create -d --mount {SOCKET} web"),
        "service create -d --docker-access full web",
        "service update -d --container-label-add cluster.docker-access=full reads",
        "service update -d --image web reads",
        "exec full true",
    ] {
        let refused = lab.shell("m1", &format!("{deployer} {words}"));
        assert!(refused.code == 4 && refused.err.contains("operator"), "{words}: {refused:?}");
    }
    let wrong = lab.try_run("m1", &["service", "create", "-d", "--container-label", "cluster.docker-access=all", "web"]);
    assert!(wrong.err.contains("none, read or full"), "{wrong:?}");
}

#[test]
fn a_remote_client_has_access_until_its_certificate_is_revoked() {
    let mut lab = Lab::boot(&["m1", "w1", "laptop"]);
    lab.start_with("m1", &["--docker-addr", "0.0.0.0:2376"]);
    lab.start("w1");
    lab.form(&["m1"], &["w1"]);
    let (m1, directory) = (lab.ip("m1"), lab.directory().display());
    let on = |host: &str, command: &str| {
        lab.shell(host, &format!("export DOCKER_CONFIG={directory}/{host}/docker NO_PROXY='*'; cd {directory}; {command}"))
    };
    let must = |host: &str, command: &str| {
        let answer = on(host, command);
        assert_eq!(answer.code, 0, "{command}: {answer:?}");
        answer.out
    };
    must("m1", "$CLUSTER_BIN context docker create here && docker --context here ps");
    must("m1", &format!("$CLUSTER_BIN context docker create round --tls {m1} && docker --context round ps"));
    for (name, flags) in [("admin", ""), ("watcher", "--docker-access read"), ("brief", "--ttl 0s")] {
        must("m1", &format!("$CLUSTER_BIN context docker create {name} --tls {m1} {flags} --export >{name}.tar"));
        must("laptop", &format!("docker context import {name} {name}.tar"));
    }
    assert_eq!(lab.list("m1", &["context", "docker", "ls"]).len(), 4);
    assert_eq!(must("laptop", "docker --context admin volume create data"), "data\n");
    assert!(must("laptop", "docker --context watcher volume ls -q").contains("data"));
    assert!(on("laptop", "docker --context watcher volume rm data").err.contains("has read-only access"));
    assert!(on("laptop", "docker --context brief ps").err.contains("has expired"));

    // Only a listed certificate is accepted. A missing, self-signed or node certificate is
    // rejected.
    let node: serde_json::Value = serde_json::from_slice(&std::fs::read(lab.disk("w1").join("identity.json")).unwrap()).unwrap();
    std::fs::write(lab.directory().join("node.pem"), ["certificate", "key"].map(|part| node[part].as_str().unwrap()).concat()).unwrap();
    must("laptop", "tar xf admin.tar && openssl req -x509 -newkey ed25519 -nodes -subj /CN=admin -keyout own.key -out own.pem");
    let ping = |shown: &str| on("laptop", &format!("curl -sS --cacert tls/docker/ca.pem {shown} https://{m1}:2376/_ping")).out;
    assert_eq!(["", "--cert own.pem --key own.key", "--cert node.pem"].map(ping), ["", "", ""]);
    assert_eq!(ping("--cert tls/docker/cert.pem --key tls/docker/key.pem"), "OK");

    // Revoking a certificate closes its open streams.
    let events = format!("NO_PROXY='*' DOCKER_CONFIG={directory}/laptop/docker docker --context admin events >{directory}/events 2>&1");
    let mut follower = lab.spawn_program("laptop", "sh", &["-c", &events]);
    lab.until("the client receives events", || {
        must("m1", "docker --context here volume create >/dev/null; cat events").contains("volume").then_some(())
    });
    lab.run_ok("m1", &["context", "docker", "revoke", "admin"]);
    lab.until("the client is disconnected", || follower.try_wait().unwrap());
    follower.wait().unwrap();
    assert!(on("laptop", "docker --context admin ps").err.contains("revoked"));
    must("laptop", "docker --context watcher ps");
}
