//! Stored variables reach the containers that use them, and no view shows their values.

use cluster_lab::{Lab, Project};

use crate::diagnosis::cluster;

const FILE: &str = r#"
services:
  site:
    image: web
    stop_grace_period: 1s
    x-route: http://${DOMAIN}
    command: sh -c '[ "$$URL" != db://u:wr0ng@db ] && exec serve'
    environment: {URL: "db://u:${PASSWORD}@db"}
  other: {image: web, stop_grace_period: 1s}
"#;

#[test]
fn a_deploy_needs_no_local_file_and_a_new_value_updates_only_its_users() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "shop");
    project.write("compose.yaml", FILE);
    project.write("values", "PASSWORD='hunter2 $x'\nDOMAIN=shop.test\n");
    let mut shown = Vec::from(["env import --plain DOMAIN values", "plan", "deploy"].map(|command| project.run_ok(&lab, "m1", command)));
    let (url, other) = (|| cluster(&lab, "exec shop-site sh -c 'echo \"$URL\"'"), cluster(&lab, "service ps -q shop-other"));
    assert_eq!(url(), "db://u:hunter2 $x@db\n");
    shown.push(project.run_ok(&lab, "m1", "env set PASSWORD=hunter3"));
    assert_eq!((url().as_str(), cluster(&lab, "service ps -q shop-other")), ("db://u:hunter3@db\n", other));
    assert_eq!(project.run_ok(&lab, "m1", "run --rm site sh -c 'echo $URL'").out, "db://u:hunter3@db\n");

    let views =
        ["env ls", "env ls --format json", "service inspect shop-site", "history 2", "history 1 2", "plan", "config", "ps", "secret ls"];
    shown.extend(
        views.into_iter().chain(["events --since 1h --until 0s", "service history shop-site"]).map(|it| project.run_ok(&lab, "m1", it)),
    );
    assert_eq!(Vec::from_iter(shown.iter().filter(|it| format!("{it:?}").contains("hunter")).map(|it| format!("{it:?}"))), [""; 0]);
    assert!(!lab.logs().contains("hunter"));

    let failed = project.try_run(&lab, "m1", "env set PASSWORD=wr0ng");
    assert!(failed.code == 8 && failed.err.contains("stays stored"), "{failed:?}");
    assert_eq!(url(), "db://u:hunter3@db\n");
    assert!(project.try_run(&lab, "m1", "env rm PASSWORD").err.contains("is used by shop-site"));

    project.write("compose.yaml", "services: {site: {image: web, command: 'KEY=$PASSWORD serve'}}");
    let failed = project.try_run(&lab, "m1", "deploy --yes");
    assert!(failed.err.contains("executable file not found") && !(failed.err + &lab.logs()).contains("wr0ng\":"));
}

#[test]
fn a_variable_for_previews_makes_a_release_of_each() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    project.write("compose.yaml", FILE);
    let commands = [
        "env set --previews --plain DOMAIN=shop.test",
        "env set --previews PASSWORD=one",
        "deploy --preview pr-1",
        "deploy --preview pr-2",
    ];
    for command in commands.into_iter().chain(["env set --previews PASSWORD=two"]) {
        project.run_ok(&lab, "m1", command);
    }
    assert_eq!(project.try_run(&lab, "m1", "env set --previews PASSWORD=wr0ng").code, 8);
    for preview in ["pr-1", "pr-2"] {
        assert_eq!(crate::stack_releases::results(&lab, "m1", preview), ["succeeded", "succeeded", "undone"]);
        assert_eq!(cluster(&lab, &format!("exec {preview}-site sh -c 'echo $URL'")), "db://u:two@db\n");
    }
    assert!(project.try_run(&lab, "m1", "env set -p pr-1 PASSWORD=own").err.contains("no variables of its own"));
}
