//! Imports of archives, together with scaling, deploys and restores.

use cluster_lab::{Lab, Project};

use super::{MANUAL, assert_fails, exec, run, try_run};

/// Returns a cluster with the archive `/run/rows.tar`, and a project whose service has the given settings.
fn cluster_with_archive(settings: &str) -> (Lab, Project) {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", &format!("services:\n  db: {{image: web, {settings}}}\nvolumes: {{data: {{}}}}\n"));
    project.write("rows", "seed\n");
    assert_eq!(lab.shell("m1", "cd /run; echo imported >rows; tar cf rows.tar rows").code, 0);
    (lab, project)
}

/// Returns a script that imports `/run/rows.tar` on m1, and runs another command halfway through.
fn paused_import(arguments: &str, meanwhile: &str) -> String {
    format!(
        "(head -c 512 /run/rows.tar
          for i in $(seq 300); do find /var/lib/cluster -name '.comes-app_data-*' | grep -q . && break; sleep 0.1; done
          {0} {meanwhile} >&2
          tail -c +513 /run/rows.tar) | {0} volume import {arguments}",
        cluster_lab::binary().display()
    )
}

#[test]
fn a_failed_first_import_removes_its_volume_only_if_that_has_no_data() {
    let (lab, project) = cluster_with_archive("init: true, volumes: [data:/data]");
    assert_ne!(try_run(&lab, "volume import app_data /run/rows").code, 0);
    assert!(!try_run(&lab, "volume ls").out.contains("app_data"));
    assert_fails(&lab.shell("m1", &paused_import("--node m1 app_data", "volume import app_data /run/rows.tar")), "already has data");
    project.run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /data/rows"), "imported\n");
}

#[test]
fn a_database_does_not_start_during_its_import() {
    let (lab, _) = cluster_with_archive("init: true");
    let create = "service create --name db --mount type=volume,source=app_data,target=/data web";
    let import = lab.shell("m1", &paused_import("--node m1 app_data", create));
    assert!(import.code == 0 && import.err.contains("an import into volume `app_data` is in progress"), "{import:?}");
    run(&lab, "service restart db");
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "imported\n");
}

#[test]
fn scaling_to_zero_waits_for_a_slow_database_but_not_for_a_lost_host() {
    let (mut lab, project) = cluster_with_archive(
        "command: sleep 999, stop_grace_period: 5s, volumes: [data:/data], deploy: {placement: {constraints: [node.hostname==w1]}}",
    );
    project.run_ok(&lab, "m1", "deploy --yes");
    for words in ["service scale app-db=0", "volume import --replace --yes app_data /run/rows.tar", "service scale app-db=1"] {
        run(&lab, words);
    }
    assert_eq!(exec(&lab, "m1", "app-db", "cat /data/rows"), "imported\n");
    lab.power_off("w1");
    run(&lab, "service scale app-db=0");
}

#[test]
fn a_file_that_was_imported_before_the_first_deploy_is_mounted() {
    let (lab, project) = cluster_with_archive("init: true, volumes: [./rows:/rows]");
    run(&lab, "volume import app_rows.copy /run/rows.tar");
    project.run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), "imported\n");
}

#[test]
fn an_import_into_a_copy_that_no_task_would_use_is_refused() {
    let (lab, project) = cluster_with_archive("init: true, volumes: [./rows:/rows], deploy: {replicas: 2}");
    project.run_ok(&lab, "m1", "deploy --yes");
    run(&lab, "service scale app-db=0");
    run(&lab, "volume import --replace --yes app_rows.copy@w1 /run/rows.tar");
    assert_fails(&try_run(&lab, "volume import --replace --yes app_rows.copy@m1 /run/rows.tar"), "import into app_rows.copy@w1");
    run(&lab, "service scale app-db=1");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /rows"), "imported\n");
}

#[test]
fn an_old_checkout_does_not_replace_imported_data_that_equals_the_last_upload() {
    let (lab, project) = cluster_with_archive("init: true, volumes: [./db:/db]");
    let fills: [&[&str]; 3] = [
        &["volume import app_db.folder /run/rows.tar"],
        &["deploy --yes", "service scale app-db=0", "volume import --replace --yes app_db.folder /run/rows.tar"],
        &["deploy --yes", "volume import other /run/rows.tar", "volume restore --yes --from other app_db.folder"],
    ];
    for fill in fills {
        project.write("db/rows", "imported\n");
        for words in fill.iter().chain(&["deploy --yes", "service scale app-db=1"]) {
            project.run_ok(&lab, "m1", words);
        }
        project.write("db/rows", "seed\n");
        assert!(project.run_ok(&lab, "m1", "deploy --yes").err.contains("db/rows was not applied"), "{fill:?}");
        assert_eq!(exec(&lab, "m1", "app-db", "cat /db/rows"), "imported\n");
        run(&lab, "service scale app-db=0");
        project.run_ok(&lab, "m1", "down --yes");
        run(&lab, "volume rm --yes app_db.folder");
    }
}

#[test]
fn bad_archives_change_nothing_and_an_import_is_reported_until_it_is_backed_up() {
    let (lab, project) = cluster_with_archive("init: true, volumes: [data:/data]");
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.create_hosts_target("m1", MANUAL);
    for words in ["volume backup app_data", "service scale app-db=0", "volume import --replace --yes app_data /run/rows.tar"] {
        run(&lab, words);
    }
    let is_reported = || try_run(&lab, "status").out.contains("no backup from after its last import");
    assert!(is_reported());
    assert_eq!(lab.shell("m1", "cd /run; mkdir none; tar cf none.tar -C none .; head -c 512 rows.tar >cut.tar").code, 0);
    assert_fails(&try_run(&lab, "volume import --replace --yes app_data /run/none.tar"), "the archive has no files");
    let cut = try_run(&lab, "volume import --replace --yes app_data /run/cut.tar");
    assert!(cut.code != 0 && !cut.err.contains("disconnected"), "{cut:?}");
    run(&lab, "volume backup app_data");
    assert!(!is_reported());
    for words in ["service scale app-db=1", "volume restore --yes app_data"] {
        run(&lab, words);
    }
    assert_eq!(exec(&lab, "m1", "app-db", "cat /data/rows"), "imported\n");
}

#[test]
fn an_import_fails_if_a_restore_overtakes_it_and_is_reported_after_a_swap() {
    let (lab, project) = cluster_with_archive("init: true, volumes: [data:/data]");
    lab.create_hosts_target("m1", MANUAL);
    run(&lab, "volume import --node m1 app_data /run/rows.tar");
    run(&lab, "volume backup app_data");
    assert_fails(
        &lab.shell("m1", &paused_import("--replace --yes app_data", "volume restore --yes app_data")),
        "was restored or removed during the import",
    );

    for words in ["deploy --yes", "volume backup app_data", "volume import new /run/rows.tar", "volume restore --yes --from new app_data"] {
        project.run_ok(&lab, "m1", words);
    }
    assert!(try_run(&lab, "status").out.contains("app_data has no backup from after its last import"));
}

#[test]
fn scaling_up_offers_the_backups_of_a_removed_volume_even_if_an_empty_one_has_its_name() {
    let (lab, project) = cluster_with_archive("init: true, volumes: [data:/data]");
    lab.create_hosts_target("m1", MANUAL);
    project.run_ok(&lab, "m1", "deploy --yes");
    exec(&lab, "m1", "app-db", "echo written >/data/rows");
    run(&lab, "volume backup app_data");
    let (remove, place) = ("volume rm --yes app_data", "volume create --node w1 app_data");
    for commands in [&[remove][..], &[remove, "volume create app_data"], &[remove, place], &[remove, place, "volume backup app_data"], &[]]
    {
        for words in ["service scale app-db=0"].iter().chain(commands) {
            run(&lab, words);
        }
        let scaled = project.run_ok(&lab, "m1", "service scale app-db=1");
        assert_eq!(scaled.err.contains("a removed volume with that name has backups"), !commands.is_empty(), "{commands:?}: {scaled:?}");
    }
}
