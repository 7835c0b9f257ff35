//! Data gets no writer that nobody has declared, and a service does not start without the data in its host paths.

use cluster_lab::{Lab, Project};

fn shop(lab: &Lab, db: &str, volume: &str) -> Project {
    let project = Project::new(lab, "shop");
    project.write("compose.yaml", &format!("services: {{db: {{image: web, {db}}}}}\nvolumes: {{data: {volume}}}\n"));
    project
}

fn assert_refused(lab: &Lab, project: &Project, command: &str, reason: &str) {
    let refused = project.try_run(lab, "m1", command);
    assert!(refused.code == 1 && refused.err.contains(reason), "{command}: {refused:?}");
}

#[test]
fn a_second_stack_writes_to_a_named_volume_only_if_it_is_external() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = shop(&lab, "volumes: ['data:/data']", "{name: shop_pgdata}");
    project.run_ok(&lab, "m1", "deploy --yes");
    project.run_ok(&lab, "m1", "exec db touch /data/order");
    for command in ["plan -p staging", "deploy --yes -p staging", "run -p staging db rm /data/order"] {
        assert_refused(&lab, &project, command, "the stack shop, to which the volume shop_pgdata belongs");
    }
    project.run_ok(&lab, "m1", "down");
    assert_refused(&lab, &project, "up -p staging", "external: true");
    project.run_ok(&lab, "m1", "down --volumes --yes -p staging");

    shop(&lab, "volumes: ['data:/data']", "{name: shop_pgdata, external: true}").run_ok(&lab, "m1", "deploy --yes -p staging");
    assert_eq!(project.run_ok(&lab, "m1", "exec staging-db ls /data").out, "order\n");
}

#[test]
fn no_command_gives_a_database_a_second_writer() {
    let lab = Lab::cluster(&["m1"], &[]);
    let reason = "would write to shop_data, which corrupts a database";
    assert_refused(&lab, &shop(&lab, "volumes: ['data:/data'], deploy: {replicas: 2}", "{}"), "deploy --yes", reason);
    let project = shop(&lab, "volumes: ['data:/data']", "{}");
    project.run_ok(&lab, "m1", "deploy --yes");
    for command in ["scale db=2", "service update --replicas 2 shop-db", "up --scale db=2", "run db"] {
        assert_refused(&lab, &project, command, reason);
    }
    project.run_ok(&lab, "m1", "run db ls /data");
    assert_eq!(lab.running("m1", "shop-db").len(), 1);

    let declared = "volumes: ['data:/data'], deploy: {replicas: 2, labels: [cluster.database=false]}";
    shop(&lab, declared, "{}").run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(lab.running("m1", "shop-db").len(), 2);
}

/// Each host has its own `/var/lib/cluster`. The database starts on w2, although the scheduler prefers w1.
fn database_on_w2(lab: &Lab) -> Project {
    let project = shop(lab, "volumes: ['/var/lib/cluster/db:/data'], deploy: {placement: {constraints: [node.role==worker]}}", "{}");
    lab.run_ok("m1", &["node", "update", "--availability", "pause", "w1"]);
    project.run_ok(lab, "m1", "deploy --yes");
    project.run_ok(lab, "m1", "exec db touch /data/order");
    lab.run_ok("m1", &["node", "update", "--availability", "active", "w1"]);
    project
}

#[test]
fn a_database_in_a_host_path_waits_for_its_host_until_a_user_names_another() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let project = database_on_w2(&lab);
    lab.power_off("w2");
    let is_reported = || lab.try_run("m1", &["why", "shop-db"]).out.contains("has its data in /var/lib/cluster/db");
    lab.until("the wait is explained", || (is_reported() || lab.disk("w1").join("db").exists()).then_some(()));
    assert!(!lab.disk("w1").join("db").exists(), "the database has started on an empty directory");

    lab.run_ok("m1", &["node", "rm", "--force", "w2"]);
    lab.until("the reason is shown", || lab.try_run("m1", &["why", "shop-db"]).out.contains("a node that was removed").then_some(()));
    assert!(!lab.disk("w1").join("db").exists());
    lab.shell("w1", "mkdir /var/lib/cluster/db && touch /var/lib/cluster/db/copy");
    lab.run_ok("m1", &["service", "update", "--constraint-add", "node.hostname==w1", "shop-db"]);
    project.run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(project.run_ok(&lab, "m1", "exec db ls /data").out, "copy\n");
}

#[test]
fn a_host_path_is_found_again_after_a_drain_a_removal_and_by_a_one_off_container() {
    let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let project = database_on_w2(&lab);
    assert_eq!(project.run_ok(&lab, "m1", "run db ls /data").out, "order\n");
    assert_refused(&lab, &project, "deploy --yes -p staging", "on the same host as shop-db");

    let drain = lab.try_run("m1", &["node", "drain", "w2"]);
    assert!(drain.code != 0 && drain.err.contains("its data in /var/lib/cluster/db is on w2"), "{drain:?}");
    lab.run_ok("m1", &["node", "update", "--availability", "active", "w2"]);

    lab.run_ok("m1", &["service", "create", "--name", "other", "--constraint", "node.hostname==w2", "web"]);
    project.run_ok(&lab, "m1", "down");
    project.run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(project.run_ok(&lab, "m1", "exec db ls /data").out, "order\n");
}

#[test]
fn a_constraint_does_not_move_a_database_to_a_host_that_lacks_its_path() {
    let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    database_on_w2(&lab);
    let project = shop(&lab, "volumes: ['/var/lib/cluster/db:/data'], deploy: {placement: {constraints: [node.hostname==w1]}}", "{}");
    let failed = project.try_run(&lab, "m1", "deploy --yes");
    assert!(failed.code != 0 && failed.err.contains("/var/lib/cluster/db"), "{failed:?}");
    assert!(!lab.disk("w1").join("db").exists(), "the database has started on an empty directory");
    lab.until("it is back on its data", || (project.try_run(&lab, "m1", "exec db ls /data").out == "order\n").then_some(()));

    lab.shell("w1", "mkdir /var/lib/cluster/db && touch /var/lib/cluster/db/copy");
    project.run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(project.run_ok(&lab, "m1", "exec db ls /data").out, "copy\n");
}

#[test]
fn a_site_scales_on_its_volume_but_a_copy_of_its_database_is_refused() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let deploy = |more: &str| {
        let db = "db: {image: web, volumes: ['pg:/var/lib/postgresql/data']}";
        project.write("compose.yaml", &format!("services: {{{db}, {more}}}\nvolumes: {{pg: , uploads: }}\n"));
        project.try_run(&lab, "m1", "deploy --yes")
    };
    let site = deploy("site: {image: web, ports: ['8080:80'], volumes: ['uploads:/uploads'], deploy: {replicas: 2}}");
    assert_eq!(site.code, 0, "{site:?}");
    let labeled = deploy("worker: {image: web, volumes: ['uploads:/uploads'], scale: 2, labels: [cluster.database=false]}");
    assert!(labeled.code == 0 && !labeled.err.contains("no effect"), "{labeled:?}");
    let copy = deploy("db-test: {extends: db}");
    assert!(copy.code == 1 && copy.err.contains("would both write to shop_pg"), "{copy:?}");
    assert_refused(
        &lab,
        &project,
        "service create --name twin --mount source=shop_pg,target=/var/lib/postgresql/data web",
        "would both write",
    );
}

#[test]
fn no_command_of_a_one_off_container_writes_to_the_files_of_a_running_database() {
    let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    for source in ["data", "/var/lib/cluster/db"] {
        let db = format!("volumes: ['{source}:/var/lib/mysql'], deploy: {{placement: {{constraints: [node.role==worker]}}}}");
        let project = shop(&lab, &db, "{}");
        project.run_ok(&lab, "m1", "deploy --yes");
        project.run_ok(&lab, "m1", "exec db touch /var/lib/mysql/order");
        let refused = project.try_run(&lab, "m1", "run db rm /var/lib/mysql/order");
        assert!(refused.code == 1 && refused.err.contains("is read-only while shop-db runs on it"), "{refused:?}");
        assert_eq!(project.run_ok(&lab, "m1", "run db ls /var/lib/mysql").out, "order\n");
        project.run_ok(&lab, "m1", "scale db=0");
        project.run_ok(&lab, "m1", "run db rm /var/lib/mysql/order");
        project.run_ok(&lab, "m1", "run -d db");
        assert_refused(&lab, &project, "scale db=1", "would both write");
        project.run_ok(&lab, "m1", "down");
    }
}
