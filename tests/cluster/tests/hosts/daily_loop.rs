//! `cluster run` connects a one-off container on another host without losing input or output, runs
//! its command once, and leaves nothing behind.

use std::io::{BufRead as _, BufReader};

use cluster_lab::{Lab, Project, binary};

const SHOP: &str = "name: shop
services:
  db: {image: web, restart: always}
  tool:
    image: web
    profiles: [tools]
    depends_on: [db]
    environment: {A: one}
    ports: ['8080:80']
    secrets: [key]
    volumes: ['data:/data']
    stop_grace_period: 1s
    deploy: {placement: {constraints: [node.role==worker]}}
secrets: {key: {file: key}}
volumes: {data: {}}
";

#[test]
fn a_one_off_command_runs_once_with_its_streams_connected() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let shop = Project::new(&lab, "shop");
    shop.write("compose.yaml", SHOP);
    shop.write("key", "secret\n");
    let directory = lab.directory().join("shop");
    let shell =
        |line: &str| lab.shell("m1", &format!("cd {}; {}", directory.display(), line.replace("cluster", &binary().to_string_lossy())));
    let services = || lab.run_ok("m1", &["service", "ls", "--format", "{{.Name}}"]).out;

    let first = shell(
        "echo piped | cluster run -e B=two tool sh -c 'cat - /run/secrets/key; echo $A $B | tee -a /data/runs; echo bad >&2; exit 7'",
    );
    assert_eq!((first.out.as_str(), first.code), ("piped\nsecret\none two\n", 7), "{first:?}");
    assert!(first.err.ends_with("bad\n"), "{first:?}");
    let large = shell("head -c 5000000 /dev/zero | cluster run -T --entrypoint cat tool | (sleep 2; wc -c)");
    assert_eq!(large.out.trim(), "5000000", "{large:?}");
    let terminal = shell("sleep 3 | script -qec \"stty rows 20 cols 70; cluster run tool sh -c 'tty; sleep 0.2; stty size'\" /dev/null");
    assert!(terminal.out.contains("/dev/pts/0") && terminal.out.contains("20 70"), "{terminal:?}");
    let missing = shop.try_run(&lab, "m1", "run tool nothing");
    assert!(missing.code != 0 && missing.err.contains("not found"), "{missing:?}");
    assert_eq!(services(), "shop-db\n");

    let command = "run tool sh -c 'cat /data/runs; exec sleep 600'";
    let script = format!("cd {}; echo $$; exec {} {command}", directory.display(), binary().display());
    let mut running = lab.spawn_program("m1", "sh", &["-c", &script]);
    let mut lines = BufReader::new(running.stdout.take().unwrap()).lines().map(Result::unwrap);
    let pid = lines.next().unwrap();
    assert_eq!(lines.next().unwrap(), "one two");
    shop.run_ok(&lab, "m1", "deploy");
    assert!(shop.run_ok(&lab, "m1", "ps").out.contains("shop-tool-run-"), "a deploy leaves the container alone");
    lab.shell("m1", &format!("kill -INT {pid}"));
    assert_eq!((running.wait().unwrap().code(), services().as_str()), (Some(130), "shop-db\n"));

    let name = shop.run_ok(&lab, "m1", "run -d tool wc -l /data/runs").out;
    lab.until("the command has run", || lab.try_run("m1", &["logs", "--raw", name.trim()]).out.starts_with("1 ").then_some(()));
    shop.run_ok(&lab, "m1", "down");
    assert_eq!(services(), "");
}
