//! Backups of the files that a deploy uploads, and of services with files of their hosts.

use std::os::unix::net::UnixListener;

use cluster_lab::{Lab, Project};

use super::{MANUAL, assert_fails, backups, exec, run, try_run, until_identified, until_reported, volumes};

#[test]
fn edits_arrive_after_a_restore_and_a_restore_undoes_an_overwrite() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", "services:\n  db: {image: web, init: true, volumes: [./conf:/conf]}\n");
    let deploy = |text: &str, flags: &str| {
        project.write("conf/a", text);
        let deployed = project.run_ok(&lab, "m1", &format!("deploy --yes {flags}"));
        (deployed.err.contains("--overwrite conf"), exec(&lab, "m1", "app-db", "cat /conf/a"))
    };
    deploy("1", "");
    lab.create_hosts_target("m1", MANUAL);
    run(&lab, "volume backup app_conf.folder");
    deploy("2", "");
    run(&lab, "volume restore --yes app_conf.folder");
    assert_eq!(deploy("3", ""), (false, "3".to_owned()));

    exec(&lab, "m1", "app-db", "printf written >/conf/a");
    assert_eq!(deploy("4", ""), (true, "written".to_owned()));
    run(&lab, "volume backup app_conf.folder");
    assert!(project.try_run(&lab, "m1", "deploy --yes --overwrite other").err.contains("name one of these: conf"));
    assert_eq!(deploy("4", "--overwrite ./conf/"), (false, "4".to_owned()));
    run(&lab, "volume restore --yes app_conf.folder");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /conf/a"), "written");

    // Data that was set aside before a request to overwrite is not affected by it.
    let replaced = || Vec::from_iter(volumes(&lab, "m1").into_iter().map(|(name, _)| name).filter(|name| name.contains("-replaced-")));
    exec(&lab, "m1", "app-db", "printf unsaved >/conf/a");
    let before = replaced();
    run(&lab, "volume restore --yes app_conf.folder");
    let kept = replaced().into_iter().find(|name| !before.contains(name)).unwrap();
    assert_eq!(deploy("5", "--overwrite conf").1, "5");
    run(&lab, &format!("volume restore --yes --from {kept} app_conf.folder"));
    assert_eq!(exec(&lab, "m1", "app-db", "cat /conf/a"), "unsaved");

    project.write("compose.yaml", "services:\n  db: {image: web, init: true, volumes: [./renamed:/conf]}\n");
    assert!(project.run_ok(&lab, "m1", "deploy --yes").err.contains("stays in volume app_conf.folder"));
}

#[test]
fn a_changed_file_and_a_volume_are_swapped_back_together_and_restored_together_after_their_removal() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let project = Project::new(&lab, "app");
    let db =
        "{image: web, init: true, volumes: [data:/data, log:/log, ./rows:/rows], deploy: {placement: {constraints: [node.role==worker]}}}";
    project.write("compose.yaml", &format!("services:\n  db: {db}\nvolumes: {{data: , log: }}\n"));
    project.write("rows", "");
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.create_hosts_target("m1", MANUAL);
    let write = |lab: &Lab, text: &str| exec(lab, "m1", "app-db", &format!("printf {text} | tee /data/a /log/a /rows"));
    write(&lab, "1");
    lab.until("the copy is backed up", || (lab.try_run("m1", &["volume", "backup", "app_rows.copy"]).code == 0).then_some(()));
    write(&lab, "2");
    let host = lab.running("m1", "app-db")[0]["Node"].as_str().unwrap().to_owned();
    lab.power_off(&host);
    until_reported(&lab, &format!("volume app_data is on {host}, which is down"));
    run(&lab, "volume restore --yes app_data");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /data/a /log/a /rows"), "111");

    lab.power_on(&host);
    let kept = volumes(&lab, "m1").into_iter().map(|(name, _)| name).find(|name| name.starts_with("app_data-replaced-")).unwrap();
    let swap = ["volume", "restore", "--yes", "--from", &kept, "app_data"];
    lab.until("the data is set aside", || {
        let listed = lab.shell(&host, "ls /var/lib/cluster/volumes").out;
        (listed.lines().all(|name| name.contains("-replaced-")) && lab.try_run("m1", &swap).code == 0).then_some(())
    });
    assert_eq!(exec(&lab, "m1", "app-db", "cat /data/a /log/a /rows"), "222");

    run(&lab, "volume backup app_data");
    assert!(run(&lab, "volume restore --yes app_data").err.contains("app_rows.copy is written together with app_data"));
    project.run_ok(&lab, "m1", "down --yes --volumes");
    run(&lab, &format!("volume restore --yes --node {host} app_data"));
    project.run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /data/a /log/a /rows"), "222");
}

/// Deploys a service with a writable file, changes that file in the container, and backs it up.
fn cluster_with_changed_file() -> (Lab, Project) {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", "services:\n  db: {image: web, init: true, volumes: [./rows:/rows]}\n");
    project.write("rows", "");
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.create_hosts_target("m1", MANUAL);
    exec(&lab, "m1", "app-db", "echo written >/rows");
    lab.until("the copy is backed up", || (lab.try_run("m1", &["volume", "backup", "app_rows.copy"]).code == 0).then_some(()));
    (lab, project)
}

#[test]
fn the_backups_of_a_changed_file_are_found_by_its_name_after_it_was_removed() {
    let (lab, project) = cluster_with_changed_file();
    let node = lab.running("m1", "app-db")[0]["Node"].as_str().unwrap().to_owned();
    project.run_ok(&lab, "m1", "down --yes --volumes");
    assert_eq!(backups(&lab, "m1", "app_rows.copy").len(), 1);

    run(&lab, &format!("node update --availability pause {node}"));
    assert!(project.run_ok(&lab, "m1", "deploy --yes").err.contains("a removed volume with that name has backups"));
    run(&lab, "volume restore --yes app_rows.copy");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), "written\n");
}

#[test]
fn a_stopped_service_follows_data_that_was_imported_or_restored_into_an_unchanged_copy() {
    let (lab, project) = cluster_with_changed_file();
    project.run_ok(&lab, "m1", "volume export -o rows.tar app_rows.copy");
    for fill in ["volume restore --yes app_rows.copy", "volume import --replace --yes app_rows.copy rows.tar"] {
        for words in ["down --yes --volumes", "deploy --yes", "service scale app-db=0"] {
            project.run_ok(&lab, "m1", words);
        }
        project.run_ok(&lab, "m1", fill);
        let node = volumes(&lab, "m1").into_iter().find(|(name, _)| name == "app_rows.copy").unwrap().1;
        run(&lab, &format!("node update --availability pause {node}"));
        assert_fails(&try_run(&lab, "service scale app-db=1"), &format!("app_rows.copy is on {node}"));
        run(&lab, &format!("node update --availability active {node}"));
        assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), "written\n", "{fill}");
    }
}

#[test]
fn a_rollback_and_a_restore_keep_writes_that_were_copied_into_the_project() {
    let (lab, project) = cluster_with_changed_file();
    project.write("rows", "written\n");
    project.run_ok(&lab, "m1", "deploy --yes");
    run(&lab, "volume backup app_rows.copy");
    let rolled_back = run(&lab, "stack rollback --yes app");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), "written\n");
    assert!(rolled_back.err.contains("rows was not rolled back"), "{rolled_back:?}");
    exec(&lab, "m1", "app-db", "echo later >/rows");
    project.write("rows", "later\n");
    project.run_ok(&lab, "m1", "deploy --yes");
    run(&lab, "volume restore --yes app_rows.copy");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), "written\n");
    assert!(run(&lab, "service rollback app-db").err.contains("rows was not rolled back"));
}

#[test]
fn an_import_into_the_volume_of_a_file_takes_one_file_of_any_name() {
    let (lab, _project) = cluster_with_changed_file();
    let script = "cd /run; echo imported | tee a.db b.db; tar cf one.tar a.db; tar cf two.tar a.db b.db";
    assert_eq!(lab.shell("m1", script).code, 0);
    for (archive, words, expected) in [("two", "holds one uploaded file", "written\n"), ("one", "imported the data", "imported\n")] {
        run(&lab, "service scale app-db=0");
        let import = format!("volume import --replace --yes app_rows.copy /run/{archive}.tar");
        assert!(try_run(&lab, &import).err.contains(words));
        run(&lab, "service scale app-db=1");
        assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), expected);
    }
}

#[test]
fn a_deploy_uses_a_changed_file_that_was_restored_while_its_stack_was_down() {
    let (lab, project) = cluster_with_changed_file();
    let id = backups(&lab, "m1", "app_rows.copy")[0]["ID"].as_str().unwrap().to_owned();
    // The scheduler would choose at most one of these hosts by itself.
    for host in ["m1", "w1"] {
        project.run_ok(&lab, "m1", "down --yes");
        lab.until("the volume is removed", || (lab.try_run("m1", &["volume", "rm", "--yes", "app_rows.copy"]).code == 0).then_some(()));
        run(&lab, &format!("volume restore --yes --node {host} app_rows.copy"));
        project.run_ok(&lab, "m1", "deploy --yes");
        assert_eq!(exec(&lab, "m1", "app-db", "cat /rows; echo later >/rows"), "written\n");
    }
    run(&lab, "volume backup app_rows.copy");
    run(&lab, &format!("volume restore --yes --at {id} app_rows.copy"));
    assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), "written\n");
}

#[test]
fn a_restore_test_reads_the_files_of_its_host_but_reaches_no_socket() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let (project, shared) = (Project::new(&lab, "app"), lab.directory().join("shared"));
    std::fs::create_dir(&shared).and_then(|()| std::fs::write(shared.join("file"), "text")).unwrap();
    let _listener = UnixListener::bind(shared.join("agent")).unwrap();
    // A FIFO is reached through its inode, as a socket is, and the image has a program that can write to one.
    assert_eq!(lab.shell("m1", &format!("mkfifo {}/pipe", shared.display())).code, 0);
    let _reader = std::fs::File::options().read(true).write(true).open(shared.join("pipe")).unwrap();
    let (source, write) = (shared.display(), "timeout 2 sh -c 'echo request >/host/pipe'");
    let check = format!("grep -q text /host/file && grep -q text /file && test ! -S /agent && ! {write}");
    let mounts = format!("data:/data, {source}:/host:ro, {source}/file:/file:ro, {source}/agent:/agent:ro");
    let volumes = format!("volumes:\n  data: {{x-backup: {{verify_command: \"{check}\"}}}}\n");
    project.write("compose.yaml", &format!("services:\n  db: {{image: web, init: true, volumes: [{mounts}]}}\n{volumes}"));
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.create_hosts_target("m1", MANUAL);
    exec(&lab, "m1", "app-db", &format!("test -S /agent; {write}"));
    until_identified(&lab, "app_data");
    run(&lab, "volume backup app_data");
    let verified = run(&lab, "volume verify app_data");
    assert!(format!("{verified:?}").contains("`verify_command` succeeded"), "{verified:?}");
}

#[test]
fn the_advice_for_a_changed_file_on_a_drained_node_moves_it() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let directory = lab.directory().join("app");
    std::fs::create_dir(&directory).unwrap();
    std::fs::write(directory.join("rows"), "uploaded\n").unwrap();
    std::fs::write(directory.join("compose.yaml"), "services: {db: {image: web, volumes: ['./rows:/rows']}}").unwrap();
    lab.create_hosts_target("m1", MANUAL);
    run(&lab, "node update --availability drain m1");
    run(&lab, &format!("deploy -f {}/compose.yaml", directory.display()));
    exec(&lab, "m1", "app-db", "echo changed >/rows");
    until_reported(&lab, "has no backup");
    for words in ["node update --availability active m1", "node update --availability drain w1", "service scale app-db=0"] {
        run(&lab, words);
    }
    let advice = until_reported(&lab, "which is drained");
    run(&lab, "volume backup app_rows.copy");
    run(&lab, &format!("{} --yes", advice.rsplit_once(": cluster ").unwrap().1.trim_end_matches(')').replace("NODE", "m1")));
    run(&lab, "service scale app-db=1");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), "changed\n");
}

#[test]
fn a_changed_file_is_restored_again_before_it_has_a_backup_on_its_new_node() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", "services:\n  db: {image: web, init: true, volumes: [./rows:/rows]}\n");
    project.write("rows", "");
    run(&lab, "node update --availability pause m1");
    project.run_ok(&lab, "m1", "deploy --yes");
    run(&lab, "node update --availability active m1");
    lab.create_hosts_target("m1", MANUAL);
    exec(&lab, "m1", "app-db", "printf kept >/rows");
    lab.until("the copy is backed up", || (lab.try_run("m1", &["volume", "backup", "app_rows.copy"]).code == 0).then_some(()));
    let hosts = if volumes(&lab, "m1")[0].1 == "w1" { ["w1", "w2", "m1"] } else { ["w2", "w1", "m1"] };
    for pair in hosts.windows(2) {
        lab.power_off(pair[0]);
        let advice = until_reported(&lab, &format!("volume app_rows.copy@{0} is on {0}, which is down", pair[0]));
        assert!(advice.contains("cluster volume restore"), "{advice}");
        run(&lab, &format!("volume restore --yes --node {} app_rows.copy@{}", pair[1], pair[0]));
        assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), "kept");
    }
}

#[test]
fn a_changed_file_on_a_host_that_has_joined_again_is_swapped_back_with_its_volume() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", "services:\n  db: {image: web, init: true, volumes: [data:/data, ./rows:/rows]}\nvolumes: {data: }\n");
    project.write("rows", "");
    run(&lab, "volume create --node w1 app_data");
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.create_hosts_target("m1", MANUAL);
    exec(&lab, "m1", "app-db", "printf 1 | tee /data/a /rows");
    lab.until("the copy is backed up", || (lab.try_run("m1", &["volume", "backup", "app_rows.copy"]).code == 0).then_some(()));
    exec(&lab, "m1", "app-db", "printf 2 | tee /data/a /rows; sync");
    lab.power_off("w1");
    run(&lab, "node rm --force w1");
    run(&lab, "volume restore --yes app_data");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /data/a /rows"), "11");

    lab.power_on("w1");
    lab.run_ok("w1", &["leave", "--force"]);
    lab.join("m1", "worker", &["w1"]);
    until_reported(&lab, "keeps other data of volume app_rows.copy");
    let found = volumes(&lab, "m1").into_iter().find(|(name, _)| name.starts_with("app_data-replaced-")).unwrap().0;
    let swap = ["volume", "restore", "--yes", "--from", &found, "app_data"];
    lab.until("the data is swapped back", || (lab.try_run("m1", &swap).code == 0).then_some(()));
    assert_eq!(exec(&lab, "m1", "app-db", "cat /data/a /rows"), "22");
    assert!(!lab.try_run("m1", &["status"]).out.contains("out of reach"));
}

#[test]
fn a_changed_file_that_was_given_up_is_found_and_can_replace_an_unchanged_copy_on_another_host() {
    let (mut lab, project) = cluster_with_changed_file();
    for words in ["volume restore --yes --node w1 app_rows.copy", "service scale app-db=0"] {
        run(&lab, words);
    }
    let set_aside = |lab: &Lab| volumes(lab, "m1").into_iter().map(|(name, _)| name).find(|name| name.contains("-replaced-"));
    lab.until("the replaced data is removed", || (try_run(&lab, &format!("volume rm --yes {}", set_aside(&lab)?)).code == 0).then_some(()));
    lab.power_off("w1");
    for words in ["node update --availability pause w1", "volume rm --force app_rows.copy", "service scale app-db=1"] {
        run(&lab, words);
    }
    lab.power_on("w1");
    run(&lab, "node update --availability active w1");
    let swap = format!("volume restore --yes --from {} app_rows.copy", lab.until("the data is found", || set_aside(&lab)));
    lab.until("the data is back", || (try_run(&lab, &swap).code == 0).then_some(()));
    assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), "written\n");

    project.run_ok(&lab, "m1", "down --yes");
    project.write("compose.yaml", "services:\n  db: {image: web, init: true, volumes: [./moved:/rows]}\n");
    assert!(project.run_ok(&lab, "m1", "deploy --yes").err.contains("earlier data, which stays in volume app_rows.copy"));
}
