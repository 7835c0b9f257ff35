//! Commands in `x-backup` that hang.

use std::time::Duration;

use cluster_lab::project::Project;
use cluster_lab::{Lab, binary};

use super::{MANUAL, backups};

#[test]
fn a_command_that_hangs_is_a_problem_until_a_deploy_corrects_it() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "app");
    let deploy = |command: &str| {
        let dumped = format!("{{x-backup: {{schedule: 10s, dump: {{command: 'echo rows; {command}', restore: 'cat >/data/text'}}}}}}");
        let tested = format!("{{x-backup: {{schedule: 10s, verify: weekly, verify_command: '{command}'}}}}");
        let endless = dumped.replace("echo no response", "head -c 99999 /dev/zero");
        let services = ["dumped", "tested", "endless"].map(|name| format!("  {name}: {{image: web, volumes: [{name}:/data]}}\n")).concat();
        project
            .write("compose.yaml", &format!("services:\n{services}volumes:\n  dumped: {dumped}\n  tested: {tested}\n  endless: {endless}"));
        project.run_ok(&lab, "m1", "deploy");
    };
    let status = || lab.run_ok("m1", &["status"]).out;
    deploy("false");
    lab.create_hosts_target("m1", MANUAL);
    lab.until("an earlier failure is listed", || status().contains("the last backup of volume app_dumped").then_some(()));
    deploy("while sleep 1; do echo no response; done");
    for words in [
        "`dump.command` of volume app_dumped has shown no progress",
        "`verify_command` of volume app_tested has shown no progress",
        "`dump.command` of volume app_endless has been running",
    ] {
        lab.until_after(Duration::from_secs(120), words, || status().contains(words).then_some(()));
    }
    let mut queued = lab.spawn_program("m1", &binary().to_string_lossy(), &["volume", "backup", "app_dumped"]);
    deploy("true");
    assert!(lab.until("the queued backup ends", || queued.try_wait().unwrap()).success());
    lab.until_after(Duration::from_secs(120), "all operations succeed", || {
        let is_tested = backups(&lab, "m1", "app_tested").iter().any(|backup| backup["VerifiedAt"].is_string());
        (is_tested && ["app_dumped", "app_endless"].iter().all(|volume| !backups(&lab, "m1", volume).is_empty())).then_some(())
    });
    assert!(!status().contains("has shown no progress"), "{}", status());
}
