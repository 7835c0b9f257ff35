//! Deploying, updating and removing an application from a Compose file.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use cluster_lab::{CommandOutput, Lab, binary};

const FILE: &str = r#"
name: shop
services:
  migrate:
    image: web
    command: ["sh", "-c", "sleep 1; cat /run/secrets/db; echo migrated"]
    restart: "no"
    secrets: [db]
    volumes: [data:/data]
  app:
    image: web
    depends_on:
      migrate: {condition: service_completed_successfully}
    deploy: {replicas: 2}
    ports: ["8080:80", "127.0.0.1:5432:5432"]
    volumes: ["./conf/motd:/etc/motd:ro", "../site:/srv:ro"]
    secrets: [{source: db, target: pw, mode: 0400}]
    environment: {SLOT: "{{.Task.Slot}}", MODE: "${MODE:-prod}"}
  side:
    image: web
    networks: [default]
    volumes: ["./state:/state", "./new:/new"]
    labels: [cluster.database=false]
secrets:
  db: {file: ./pw}
volumes: {data: }
"#;

/// A project directory in which the test runs commands.
struct Shop<'a> {
    lab: &'a Lab,
    directory: PathBuf,
}

impl Shop<'_> {
    fn write(&self, name: &str, text: &str) {
        let path = self.directory.join(name);
        let made = fs::create_dir_all(path.parent().unwrap_or(&path)).and_then(|()| fs::write(&path, text));
        assert!(made.is_ok(), "{name}: {made:?}");
    }

    fn try_run(&self, words: &str) -> CommandOutput {
        self.lab.shell("m1", &format!("cd {} && {} {words} </dev/null", self.directory.display(), binary().display()))
    }

    fn run_ok(&self, words: &str) -> CommandOutput {
        let answer = self.try_run(words);
        assert_eq!(answer.code, 0, "{words}: {answer:?}");
        answer
    }

    fn containers(&self, service: &str) -> Vec<String> {
        let mut ids: Vec<String> = self.lab.running("m1", service).iter().map(|task| task["ID"].to_string()).collect();
        ids.sort();
        ids
    }
}

#[test]
fn a_stack_is_deployed_in_full_and_a_redeploy_applies_only_the_changes() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let shop = Shop { lab: &lab, directory: lab.directory().join("shop") };
    shop.write("compose.yaml", FILE);
    shop.write("conf/motd", "first\n");
    shop.write("pw", "hunter2");
    shop.write("../site/index", "front");
    shop.write("../site/empty", "");
    shop.write("state/rows", "one\n");
    let said = shop.run_ok("deploy").err;
    assert!(said.contains("+ service shop-app") && said.contains("waits for service shop-migrate to complete"), "{said}");
    assert!(said.contains("port 5432 is published only on 127.0.0.1 of the hosts"), "{said}");
    let seen = lab.run_ok(
        "m1",
        &["exec", "shop-app.2", "sh", "-c", "cat /etc/motd /run/secrets/pw; echo; echo $SLOT $MODE; wget -qO- http://side/ | head -c 1"],
    );
    assert!(seen.out.starts_with("first\nhunter2\n2 prod\n"), "{seen:?}");

    // Directories are uploaded too. Data that containers write there stays in the cluster.
    assert_eq!(lab.run_ok("m1", &["exec", "shop-app", "sh", "-c", "ls /srv; touch /srv/x || echo sealed"]).out, "empty\nindex\nsealed\n");
    assert_eq!(
        lab.run_ok("m1", &["exec", "shop-side", "sh", "-c", "ls -A /new; echo two >>/state/rows; cat /state/rows"]).out,
        "one\ntwo\n"
    );
    let logs = shop.run_ok("logs --tail 1").out;
    assert!(logs.contains("shop-migrate.1@") && logs.contains("migrated"), "{logs}");

    // Repeating the deploy changes nothing, not even the Raft log.
    let index = || lab.run_ok("m1", &["status"]).out;
    let (app, side) = (shop.containers("shop-app"), shop.containers("shop-side"));
    assert!(shop.run_ok("deploy").err.contains("plan  shop: no changes"));
    assert_eq!((shop.containers("shop-app"), shop.containers("shop-side")), (app.clone(), side.clone()), "{}", index());

    // When a file changes, only the services that use it are updated. Manual scaling is preserved.
    lab.run_ok("m1", &["service", "scale", "shop-side=2"]);
    let side = shop.containers("shop-side");
    shop.write("conf/motd", "second\n");
    let plan = shop.run_ok("plan").out;
    assert!(
        plan.contains("~ config shop_app_conf_motd")
            && plan.contains("~ service shop-app")
            && !plan.contains("shop-side")
            && !plan.contains("state"),
        "{plan}"
    );
    shop.run_ok("deploy");
    assert_eq!(lab.run_ok("m1", &["exec", "shop-app", "cat", "/etc/motd"]).out, "second\n");
    assert!(shop.containers("shop-app").iter().all(|id| !app.contains(id)));
    assert_eq!(shop.containers("shop-side"), side);

    // A service that is no longer in the file is removed. An invalid file changes nothing.
    shop.write("compose.yaml", &FILE.replace("  side:\n", "  aside:\n"));
    assert!(shop.run_ok("deploy").err.contains("- service shop-side"));
    shop.write("compose.yaml", &FILE.replace("replicas", "replica"));
    let wrong = shop.try_run("deploy");
    assert!(wrong.code != 0 && wrong.err.contains("compose.yaml:14") && wrong.err.contains("did you mean \"replicas\"?"), "{wrong:?}");
    shop.write("compose.yaml", FILE);
    // Remove the stack before it has converged, while another service uses one of its secrets.
    lab.run_ok("m1", &["service", "create", "--name", "outside", "--secret", "shop_db", "web"]);
    shop.run_ok("deploy --detach");
    let down = shop.run_ok("down").err;
    assert!(down.contains("kept secret shop_db: it is used by outside") && down.contains("kept volume shop_data"), "{down}");
    lab.run_ok("m1", &["service", "rm", "outside"]);
    assert!(shop.run_ok("down --volumes --yes").err.contains("removed volume shop_data"));
    for kind in ["service", "secret", "config", "stack", "volume"] {
        assert_eq!(lab.run_ok("m1", &[kind, "ls", "-q"]).out, "", "{kind}s are left");
    }
    assert_eq!(lab.run_ok("m1", &["network", "ls", "-q"]).out.lines().count(), 1);
}

/// A stack that mounts local files in every way: nested, writable, as single files and too large for configs.
const FILES: &str = r#"
name: files
services:
  shop:
    image: web
    init: true
    volumes: ["./data:/data", "./large:/large"]
    post_start: [{command: [sh, -c, "test ! -e /data/broken || { echo no luck; exit 4; }"]}]
  static:
    image: web
    init: true
    volumes: ["./data/media:/srv:ro", "./tools:/tools:ro", "./large/blob:/blob:ro", "./assets:/assets:ro"]
  wiki:
    image: web
    init: true
    deploy: {replicas: 2}
    volumes: ["./settings.ini:/etc/settings.ini"]
"#;

#[test]
fn local_files_keep_their_metadata_and_nesting_and_edits_arrive_unless_a_container_changed_them() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let shop = Shop { lab: &lab, directory: lab.directory().join("files") };
    let local = |script: &str| assert_eq!(lab.shell("m1", &format!("cd {} && {script}", shop.directory.display())).code, 0, "{script}");
    let inside = |task: &str, script: &str| lab.run_ok("m1", &["exec", &format!("files-{task}"), "sh", "-c", script]).out;
    let nodes = || lab.running("m1", "files-wiki").iter().map(|task| task["Node"].to_string()).collect::<BTreeSet<_>>().len();
    shop.write("compose.yaml", FILES);
    for name in ["data/a", "data/b", "data/c", "data/media/logo", "tools/key", "large/note", "assets/note", "settings.ini"] {
        shop.write(name, "1\n");
    }
    local("head -c 9M /dev/zero | tee large/blob >assets/blob");
    local("chmod 640 */key */note && chown 7:8 */key */note && touch -d @1000000000 */key */note");
    shop.run_ok("deploy");
    let stat = "stat -c '%a %u:%g %Y'";
    assert_eq!(inside("static", &format!("{stat} /tools/key /assets/note; wc -c </blob")), "640 7:8 1000000000\n".repeat(2) + "9437184\n");
    assert_eq!(inside("shop", &format!("{stat} /large/note; echo c | tee /data/b >/data/media/new")), "640 7:8 1000000000\n");
    assert_eq!((inside("static", "cat /srv/new /srv/logo").as_str(), nodes()), ("c\n1\n", 2));

    // New modification times alone are no change.
    local("find . -exec touch {} +");
    let repeated = shop.run_ok("deploy").err;
    assert!(repeated.contains("no changes") && !repeated.contains("uploading"), "{repeated}");

    local("echo 2 | tee data/a data/b data/media/logo large/note settings.ini && rm data/c");
    let edited = shop.run_ok("deploy").err;
    assert!(edited.contains("your change to data/b was not applied") && edited.matches("not applied").count() == 1, "{edited}");
    assert!(edited.contains("deleted from the volume of data, unless containers have written there: c\n"), "{edited}");
    assert_eq!(inside("shop", "cat /data/a /data/b /large/note; ls /data"), "1\nc\n2\na\nb\nc\nmedia\n");
    local("echo c >data/b");
    let resolved = shop.run_ok("deploy").err;
    assert!(resolved.contains("your change to data/c was not applied") && resolved.matches("not applied").count() == 1, "{resolved}");
    assert_eq!(inside("shop", "cat /data/a /data/c"), "2\n1\n");
    assert!(!shop.run_ok("deploy --yes --overwrite data").err.contains("not applied"));
    assert_eq!(inside("shop", "cat /data/a /data/b /large/note; ls /data"), "2\nc\n2\na\nb\nmedia\n");
    assert_eq!(shop.run_ok("run -T static cat /srv/new /srv/logo").out, "c\n2\n");

    // A write to a single file survives a crash, and draws the service to the node that has it.
    assert_eq!(
        (inside("wiki.1", "cat /etc/settings.ini; chown 7 /etc/settings.ini; echo c >/etc/settings.ini").as_str(), nodes()),
        ("2\n", 2)
    );
    lab.until("the write is known", || lab.run_ok("m1", &["volume", "ls", "--format", "json"]).out.contains("=changed").then_some(()));
    shop.run_ok("restart wiki");
    assert_eq!((inside("wiki.2", "cat /etc/settings.ini").as_str(), nodes()), ("c\n", 1));

    shop.write("data/broken", "");
    let failed = shop.try_run("deploy");
    assert!(
        failed.code != 0 && ["the post_start hook `sh` failed: exit code 4", "| no luck"].iter().all(|part| failed.err.contains(part)),
        "{failed:?}"
    );
    shop.run_ok("down --volumes --yes");
    assert_eq!(lab.run_ok("m1", &["volume", "ls", "-q"]).out, "");
}

/// A stack with two built images: one named after its service, and one with an explicit name.
const BUILT: &str = r#"
name: made
services:
  app:
    build: {context: ./app, args: {WHO: you}, labels: {team: a}, secrets: [token]}
    command: ["sleep", "10000"]
  side:
    image: side:1
    build: {context: ./app, dockerfile_inline: "FROM web\nCOPY page /page"}
    command: ["sleep", "10000"]
secrets: {token: {file: ./token}}
"#;

#[test]
fn a_deploy_builds_and_runs_the_images_of_a_stack() {
    let lab = Lab::cluster(&["m1"], &[]);
    let shop = Shop { lab: &lab, directory: lab.directory().join("made") };
    shop.write("compose.yaml", BUILT);
    shop.write(
        "app/Dockerfile",
        "FROM web\nARG WHO\nCOPY page /\nRUN --mount=type=secret,id=token echo $WHO >>/page; wc -c </run/secrets/token >>/page",
    );
    shop.write("token", "hush");
    shop.write("app/page", "one\n");
    let page = |service: &str| lab.run_ok("m1", &["exec", service, "cat", "/page"]).out;
    let said = shop.run_ok("deploy").err;
    assert!(said.contains("building made-app") && said.contains("building side:1"), "{said}");
    assert_eq!((page("made-app").as_str(), page("made-side").as_str()), ("one\nyou\n4\n", "one\n"));
    assert!(shop.run_ok("deploy").err.contains("no changes"));
    assert_eq!(lab.run_ok("m1", &["secret", "ls", "-q"]).out, "", "a build secret does not become a cluster secret");

    // Changed files give a new image, even though the tag is the same.
    shop.write("app/page", "two\n");
    shop.run_ok("deploy");
    assert_eq!(page("made-app"), "two\nyou\n4\n");
    shop.write("app/Dockerfile", "FROM web\nRUN exit 7");
    let failed = shop.try_run("deploy");
    assert!(failed.code != 0 && failed.err.contains(">   2 | RUN exit 7"), "{failed:?}");
    assert_eq!(page("made-app"), "two\nyou\n4\n");
}

/// A stack with a service that shares the network of a tunnel, and a fixed address for the tunnel
/// service.
const TUNNEL: &str = r#"
name: net
services:
  tunnel:
    image: web
    networks: {back: {ipv4_address: 10.99.0.5}}
    ports: ["8082:80"]
    deploy: {replicas: 2}
  app:
    image: web
    command: ["sleep", "10000"]
    network_mode: service:tunnel
    deploy: {replicas: 2}
  debug:
    image: web
    command: ["sleep", "10000"]
    pid: service:tunnel
    ipc: service:tunnel
    deploy: {replicas: 2}
  user: {image: web, networks: [back]}
networks: {back: {ipam: {config: [{subnet: 10.99.0.0/24}]}}}
"#;

#[test]
fn a_container_shares_the_network_of_another_and_is_replaced_with_it() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let shop = Shop { lab: &lab, directory: lab.directory().join("net") };
    shop.write("compose.yaml", TUNNEL);
    shop.run_ok("deploy");
    let inside = |task: &str, script: &str| lab.run_ok("m1", &["exec", task, "sh", "-c", script]).out;
    let together = || {
        for slot in ["1", "2"] {
            let [own, other] = ["app", "tunnel"].map(|service| inside(&format!("net-{service}.{slot}"), "ip -4 -o addr show dev eth0"));
            assert!(own.contains("10.99.0.") && own == other, "{own}{other}");
            let namespaces = "readlink /proc/self/ns/pid; readlink /proc/self/ns/ipc; stat -c %d /dev/shm";
            assert_eq!(inside(&format!("net-debug.{slot}"), namespaces), inside(&format!("net-tunnel.{slot}"), namespaces));
            assert!(!inside(&format!("net-app.{slot}"), "wget -qO- http://127.0.0.1/ && grep 10.99.0 /etc/hosts").is_empty());
        }
    };
    together();
    assert!(!inside("net-user", "wget -qO- http://10.99.0.5/").is_empty(), "the service responds at its requested address");

    // When the tunnel's containers are replaced, the other services follow them.
    let before = [shop.containers("net-app"), shop.containers("net-debug")].concat();
    lab.run_ok("m1", &["service", "update", "--force", "net-tunnel"]);
    lab.until("all followers are replaced and running", || {
        let after = [shop.containers("net-app"), shop.containers("net-debug")].concat();
        (after.len() == 4 && after.iter().all(|id| !before.contains(id)) && lab.running("m1", "net-tunnel").len() == 2).then_some(())
    });
    together();
    let again = shop.run_ok("deploy").err;
    assert!(again.contains("no changes"), "{again}");
    let refused = lab.try_run("m1", &["service", "create", "--network", "service:nobody", "web"]);
    assert!(refused.code != 0 && refused.err.contains("service nobody, which does not exist"), "{refused:?}");
    shop.run_ok("down");
}
