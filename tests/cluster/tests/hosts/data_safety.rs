//! Sequences of commands that must not destroy a volume's data.

use cluster_lab::{Lab, Project};

use crate::docker;

const DATABASE: &str = "services:\n  db: {image: web, init: true, volumes: [data:/data, cache:/cache, ./files:/files]}\n";

fn volume_names(lab: &Lab) -> Vec<String> {
    lab.list("m1", &["volume", "ls"]).iter().map(|volume| volume["Name"].as_str().unwrap_or_default().to_owned()).collect()
}

#[test]
fn a_recovery_from_a_state_in_the_middle_of_a_move_finds_the_moved_data() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    lab.run_ok("m1", &["volume", "create", "--node", "w1", "data"]);
    // The container ignores its stop signal until the test lets it exit, which holds the move.
    let script = "trap 'until [ -e /data/go ]; do sleep 0.1; done; exit' TERM; sleep 9999 & wait";
    let flags = ["--name", "db", "--mount", "source=data,target=/data", "--stop-grace-period", "5m"];
    lab.run_ok("m1", &[&["service", "create"], &flags[..], &["web", "sh", "-c", script]].concat());
    lab.run_ok("m1", &["exec", "db", "sh", "-c", "echo before >/data/rows"]);
    let moving = lab.spawn("m1", &["volume", "move", "--to", "w2", "data"]);
    lab.until("the move is in the state", || lab.list("m1", &["service", "ps", "db", "--filter", "desired-state=shutdown"]).pop());
    let backup = lab.directory().join("state").display().to_string();
    lab.run_ok("m1", &["backup", &backup]);
    lab.shell("w1", "touch /var/lib/cluster/volumes/data/data/go");
    assert!(moving.wait_with_output().unwrap().status.success());
    let moved = lab.until("the task runs on w2", || lab.running("m1", "db").pop());
    lab.run_ok("m1", &["exec", "db", "sh", "-c", "echo after >>/data/rows"]);
    lab.until("the old copy is deleted", || (!lab.disk("w1").join("volumes/data").exists()).then_some(()));

    lab.power_off("m1");
    lab.replace_disk("m1");
    lab.power_on("m1");
    lab.run_ok("m1", &["recover", "--yes", "--from", &backup]);
    assert_ne!(lab.until("a new task runs", || lab.running("m1", "db").pop())["ID"], moved["ID"], "a task runs only once");
    let rows = lab.until("the task accepts commands", || Some(lab.try_run("m1", &["exec", "db", "ls", "/data"])).filter(|ls| ls.code == 0));
    assert_eq!(rows.out, "go\nrows\n");
    assert_eq!(lab.run_ok("m1", &["exec", "db", "cat", "/data/rows"]).out, "before\nafter\n");
    assert_eq!(volume_names(&lab), ["data"]);
}

#[test]
fn a_deploy_adds_no_local_file_to_a_database_that_containers_have_created() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", &format!("{DATABASE}volumes: {{data: , cache: }}\n"));
    project.run_ok(&lab, "m1", "deploy --yes");
    project.run_ok(&lab, "m1", "exec app-db sh -c 'echo orders >/files/app.db'");
    for name in ["files/app.db", "files/app.db-wal", "files/app.db-shm"] {
        project.write(name, "local\n");
    }
    for _ in 0..2 {
        let deployed = project.run_ok(&lab, "m1", "deploy --yes");
        assert!(deployed.err.contains("your change to files/app.db was not applied"), "{deployed:?}");
    }
    assert_eq!(project.run_ok(&lab, "m1", "exec app-db sh -c 'ls /files; cat /files/*'").out, "app.db\norders\n");
}

#[test]
fn down_names_the_volumes_that_it_deletes_and_keeps_external_ones() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", &format!("{DATABASE}volumes: {{data: , cache: }}\n"));
    project.run_ok(&lab, "m1", "deploy --yes");
    project.run_ok(&lab, "m1", "exec app-db sh -c 'echo orders >/data/rows'");
    project.write("compose.yaml", &format!("{DATABASE}volumes: {{data: {{external: true, name: app_data}}, cache: }}\n"));
    let removed = project.run_ok(&lab, "m1", "down --volumes --yes").err;
    assert_eq!(volume_names(&lab), ["app_data"], "{removed}");
    assert_eq!(lab.shell("m1", "cat /var/lib/cluster/volumes/app_data/data/rows").out, "orders\n");
    let planned: Vec<&str> = removed.lines().filter_map(|line| line.strip_prefix("  - volume ")).collect();
    assert_eq!(planned, ["app_cache", "app_files.folder"], "{removed}");
    assert!(removed.contains("kept volume app_data"), "{removed}");
}

#[test]
fn the_service_and_volume_of_an_inactive_profile_are_kept() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    let debug = "  debug: {image: web, init: true, profiles: [debug], volumes: [notes:/notes]}\n";
    project.write("compose.yaml", &format!("{DATABASE}{debug}volumes: {{data: , cache: , notes: }}\n"));
    project.run_ok(&lab, "m1", "deploy --yes --profile debug");
    project.run_ok(&lab, "m1", "deploy --yes");
    project.run_ok(&lab, "m1", "exec app-debug sh -c 'echo kept >/notes/file'");
    // The second command finds no service that could tell whose volume it is.
    for _ in 0..2 {
        project.run_ok(&lab, "m1", "down --volumes --yes");
        assert_eq!(volume_names(&lab), ["app_notes"]);
    }
    assert_eq!(lab.shell("m1", "cat /var/lib/cluster/volumes/app_notes/data/file").out, "kept\n");
    project.run_ok(&lab, "m1", "down --volumes --yes --profile debug");
    assert_eq!(volume_names(&lab), [""; 0]);
}

#[test]
fn a_directory_keeps_its_data_when_the_mount_around_it_is_replaced() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    let deploy = |mounts: &str| {
        project.write("compose.yaml", &format!("services: {{db: {{image: web, init: true, volumes: [{mounts}]}}}}\n"));
        project.run_ok(&lab, "m1", "deploy --yes");
    };
    project.write("data/media/seed", "local\n");
    deploy("./data:/data");
    project.run_ok(&lab, "m1", "exec app-db sh -c 'echo photo >/data/media/own; echo edited >/data/media/seed'");
    deploy("./data/media:/media");
    project.run_ok(&lab, "m1", "down --yes");
    project.write("data/new/seed", "new\n");
    deploy("./data/media:/media, ./data/new:/new");
    assert_eq!(project.run_ok(&lab, "m1", "exec app-db cat /media/own /media/seed /new/seed").out, "photo\nedited\nnew\n");
    assert_eq!(volume_names(&lab), ["app_data.folder"]);
}

#[test]
fn a_one_off_container_writes_to_the_same_file_as_its_service_or_warns() {
    let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let project = Project::new(&lab, "app");
    project.write("app.db", "local\n");
    project.write("compose.yaml", "services: {db: {image: web, init: true, volumes: [./app.db:/app.db]}}\n");
    project.run_ok(&lab, "m1", "deploy --yes");
    let node = lab.running("m1", "app-db")[0]["Node"].as_str().unwrap_or_default().to_owned();
    let warns = |availability: &str, command: &str| {
        lab.run_ok("m1", &["node", "update", "--availability", availability, &node]);
        project.run_ok(&lab, "m1", &format!("run --rm db {command}")).err.contains("runs on another node than app-db")
    };
    assert_eq!([warns("pause", "true"), warns("active", "sh -c 'echo migrated >>/app.db'")], [true, false]);
    assert_eq!(project.run_ok(&lab, "m1", "exec app-db cat /app.db").out, "local\nmigrated\n");
}

#[test]
fn a_deploy_warns_if_a_read_only_mount_hides_a_written_file() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    project.write("app.db", "local\n");
    let warns = |mode: &str| {
        project.write("compose.yaml", &format!("services: {{db: {{image: web, init: true, volumes: ['./app.db:/app.db:{mode}']}}}}\n"));
        project.run_ok(&lab, "m1", "deploy --yes").err.contains("written to volume app_app.db.copy")
    };
    assert!(!warns("rw"));
    project.run_ok(&lab, "m1", "exec app-db sh -c 'echo orders >/app.db'");
    lab.until("the write is noticed", || {
        lab.list("m1", &["volume", "ls"]).pop().filter(|it| it["Labels"].to_string().contains("=changed"))
    });
    assert_eq!([warns("ro"), warns("ro"), warns("rw")], [true, true, false]);

    let other = Project::new(&lab, "other");
    other.write("app.db", "local\n");
    other.write("compose.yaml", "services: {db: {image: web, init: true, volumes: ['./app.db:/app.db:ro']}}\n");
    let deployed = other.run_ok(&lab, "m1", "deploy --yes");
    assert!(!deployed.err.contains("app_app.db.copy"), "the volume of another stack is not hidden: {deployed:?}");
}

#[test]
fn down_keeps_undeclared_volumes_whose_names_fit_a_template() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    let deploy = |of_cache: &str, of_db: &str| {
        let services = format!(
            "  cache: {{image: web, init: true, volumes: [slot:/slot, {of_cache}]}}\n  db: {{image: web, init: true, volumes: [{of_db}]}}"
        );
        let others = if of_db.is_empty() { "" } else { "old: , '2023': " };
        project.write("compose.yaml", &format!("services:\n{services}\nvolumes: {{slot: {{name: 'app_{{{{.Task.Slot}}}}'}}, {others}}}\n"));
        project.run_ok(&lab, "m1", "deploy --yes");
    };
    deploy("old:/old", "'2023:/data'");
    deploy("", "");
    assert_eq!(volume_names(&lab), ["app_1", "app_2023", "app_old"]);
    project.run_ok(&lab, "m1", "down --volumes --yes");
    assert_eq!(volume_names(&lab), ["app_2023", "app_old"]);
}

#[test]
fn a_recovery_starts_a_task_with_a_secret_that_its_node_has_removed_since() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    assert_eq!(lab.shell("m1", &format!("printf word | {} secret create key -", cluster_lab::binary().display())).code, 0);
    lab.run_ok("m1", &["service", "create", "--name", "db", "--secret", "key", "--constraint", "node.role==worker", "web"]);
    let backup = lab.directory().join("state").display().to_string();
    lab.run_ok("m1", &["backup", &backup]);
    lab.run_ok("m1", &["service", "rm", "db"]);
    lab.until("the container is removed", || docker::script_ok(&lab, "w1", "docker ps -aq").is_empty().then_some(()));

    lab.power_off("m1");
    lab.replace_disk("m1");
    lab.power_on("m1");
    lab.run_ok("m1", &["recover", "--yes", "--from", &backup]);
    lab.until("the task has its secret", || (lab.try_run("m1", &["exec", "db", "cat", "/run/secrets/key"]).out == "word").then_some(()));
}

#[test]
fn a_deploy_names_the_anonymous_volume_that_a_named_one_replaces() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    let deploy = |mount: &str| {
        project.write("compose.yaml", &format!("services:\n  db: {{image: web, init: true, volumes: [{mount}]}}\nvolumes: {{data: }}\n"));
        project.run_ok(&lab, "m1", "deploy --yes").err
    };
    deploy("/data");
    let anonymous = volume_names(&lab).remove(0);
    assert!(!deploy("/data").contains("stays in volume"));
    assert!(deploy("data:/data").contains(&format!("stays in volume {anonymous}")));
}

#[test]
fn down_says_why_it_cannot_delete_the_volume_of_a_host_that_is_down() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "app");
    let service = "{image: web, init: true, volumes: [data:/data], deploy: {placement: {constraints: [node.hostname==w1]}}}";
    project.write("compose.yaml", &format!("services: {{db: {service}}}\nvolumes: {{data: }}\n"));
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.power_off("w1");
    let output = project.try_run(&lab, "m1", "down --volumes --yes");
    assert!(output.code != 0 && output.err.contains("w1") && output.err.contains("retrying for up to a minute: "), "{output:?}");
    assert_eq!(volume_names(&lab), ["app_data"]);
}
