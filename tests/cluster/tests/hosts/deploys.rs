//! A deploy runs what it built on every host, keeps the data of anonymous volumes, and succeeds
//! only if the whole stack is healthy.

use cluster_lab::{Lab, Project};

const STORE: &str = "name: app
services:
  db:
    build: .
    volumes: [/spool]
    environment: {LEVEL: one}
    deploy:
      replicas: 2
      placement: {max_replicas_per_node: 1}
      restart_policy: {delay: 100ms}
      update_config: {parallelism: 0, monitor: 100ms}
";

fn exec(lab: &Lab, task: &str, script: &str) -> String {
    lab.try_run("m1", &["exec", task, "sh", "-c", script]).out
}

fn volumes(lab: &Lab) -> Vec<String> {
    lab.run_ok("m1", &["volume", "ls", "-q"]).out.lines().map(ToOwned::to_owned).collect()
}

#[test]
fn a_built_image_runs_on_every_host_and_each_replica_keeps_its_anonymous_volumes() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let app = Project::new(&lab, "app");
    app.write("Dockerfile", "FROM web\nRUN mkdir /store && echo seed >/store/seed\nVOLUME /store\n");
    app.write("compose.yaml", STORE);
    let plan = app.run_ok(&lab, "m1", "plan");
    assert!(plan.err.contains("db would be built first") && !plan.err.contains("docker.io"), "{plan:?}");
    let first = app.run_ok(&lab, "m1", "deploy");
    assert!(first.err.contains("app-db keeps /spool, /store in an anonymous volume") && !first.err.contains("docker.io"), "{first:?}");
    assert!(app.run_ok(&lab, "m1", "plan").out.contains("no changes"));
    assert!(app.run_ok(&lab, "m1", "deploy").err.contains("no changes"));
    assert_eq!(volumes(&lab).len(), 4, "{:?}", volumes(&lab));

    for slot in [1, 2] {
        exec(&lab, &format!("app-db.{slot}"), &format!("echo {slot} >/store/row; echo {slot} >/spool/row"));
    }
    let rows = || [1, 2].map(|slot| exec(&lab, &format!("app-db.{slot}"), "echo $LEVEL; cat /store/seed /store/row /spool/row"));
    app.write("compose.yaml", &STORE.replace("LEVEL: one", "LEVEL: two"));
    app.run_ok(&lab, "m1", "deploy");
    let kept = ["two\nseed\n1\n1\n", "two\nseed\n2\n2\n"];
    assert_eq!(rows(), kept, "after a deploy");
    exec(&lab, "app-db.1", "touch /crashed; killall httpd");
    lab.until("the replica is replaced", || (exec(&lab, "app-db.1", "test -e /crashed || echo new") == "new\n").then_some(()));
    assert_eq!(rows(), kept, "after a crash");

    let created = lab.run_ok("m1", &["service", "create", "--detach", "--name", "alone", "app-db"]);
    assert!(created.err.contains("alone has an anonymous volume at /store"), "{created:?}");
    app.run_ok(&lab, "m1", "down --volumes --yes");
    assert_eq!(volumes(&lab), [] as [&str; 0]);
}

/// The service is set up as an earlier release deployed it: with the stack's label, and with
/// volumes that belong to the container.
#[test]
fn a_deploy_keeps_the_data_of_an_anonymous_volume_when_it_becomes_named() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let app = Project::new(&lab, "app");
    let old = ["--label", "com.docker.stack.namespace=app", "--mount", "type=volume,target=/spool", "--constraint", "node.role==worker"];
    lab.run_ok("m1", &[&["service", "create", "--name", "app-db"][..], &old, &["web"]].concat());
    exec(&lab, "app-db", "echo kept >/spool/row");
    app.write("compose.yaml", "services: {db: {image: web, volumes: [/spool], deploy: {update_config: {monitor: 100ms}}}}");
    app.run_ok(&lab, "m1", "deploy");
    assert_eq!((exec(&lab, "app-db", "cat /spool/row").as_str(), volumes(&lab).len()), ("kept\n", 1));
}

const SITE: &str = r#"name: site
services:
  migrate:
    image: web
    command: [sh, -c, "test -e /flags/ready || exit 7"]
    restart: "no"
    volumes: ["FLAGS:/flags:ro"]
  web:
    image: web
    command: [sh, -c, "exec serve"]
    deploy: {update_config: {monitor: 2s, order: stop-first, failure_action: pause}, restart_policy: {delay: 100ms}}
"#;

#[test]
fn a_repeated_deploy_runs_a_failed_job_again_and_fails_while_a_service_is_down() {
    let lab = Lab::cluster(&["m1"], &[]);
    let site = Project::new(&lab, "site");
    let file = SITE.replace("FLAGS", &lab.directory().join("site").display().to_string());
    site.write("compose.yaml", &file);
    for _ in 0..2 {
        let failed = site.try_run(&lab, "m1", "deploy");
        assert!(failed.code != 0 && failed.err.contains("exit code 7"), "{failed:?}");
    }
    site.write("ready", "");
    assert!(site.run_ok(&lab, "m1", "deploy").err.contains("site-migrate has completed"));
    assert!(site.run_ok(&lab, "m1", "deploy").err.contains("no changes"));
    assert_eq!(lab.list("m1", &["service", "ps", "site-migrate"]).len(), 3, "a job that has completed is not run again");

    site.write("compose.yaml", &file.replace("exec serve", "exit 9"));
    assert_ne!(site.try_run(&lab, "m1", "deploy").code, 0);
    let again = site.try_run(&lab, "m1", "deploy");
    assert!(again.code != 0 && again.err.contains("no changes") && again.err.contains("exit code 9"), "{again:?}");
    assert_eq!(site.try_run(&lab, "m1", "deploy --detach").code, 0);
    site.write("compose.yaml", &file);
    site.run_ok(&lab, "m1", "deploy");
}
