//! The value of a secret appears in no message, whether a container prints it or an earlier spec has it.

use cluster_lab::dashboard::Dashboard;
use cluster_lab::{Lab, Project};

use crate::diagnosis::cluster;

/// All secrets in these tests contain this text.
const MARKER: &str = "hunter";

/// Returns both outputs of some commands, which may fail.
fn outputs(lab: &Lab, project: &Project, commands: &[&str]) -> String {
    commands.iter().map(|command| project.try_run(lab, "m1", command)).map(|output| output.out + &output.err).collect()
}

#[track_caller]
fn assert_masked(text: &str, expected: &[&str]) {
    assert_eq!(Vec::from_iter(text.lines().filter(|line| line.contains(MARKER))), [""; 0]);
    expected.iter().for_each(|part| assert!(text.contains(part), "no `{part}` in:\n{text}"));
}

/// Returns what the commands say about the stack `shop`, and what the daemons have logged.
fn reports(lab: &Lab, project: &Project) -> String {
    let commands = ["why shop-site", "ps", "service ps shop-site", "service ps --format json shop-site", "status --format json"];
    outputs(lab, project, &commands) + &outputs(lab, project, &["history 1", "events --since 1h --until 0s"]) + &lab.logs()
}

fn project_with_password(lab: &Lab, site: &str) -> Project {
    let project = Project::new(lab, "shop");
    write_site(&project, site);
    project.run_ok(lab, "m1", "env set PW=hunter2-pw");
    project
}

fn write_site(project: &Project, site: &str) {
    project.write("compose.yaml", &format!("services:\n  site: {{image: web, stop_grace_period: 1s, {site}}}"));
}

#[test]
fn the_output_of_a_failed_hook_is_masked_and_is_no_part_of_the_error() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = project_with_password(&lab, r#"post_start: [{command: [ls, "/no/${PW}"]}]"#);
    assert_masked(&outputs(&lab, &project, &["deploy"]), &["the post_start hook `ls` failed: exit code 1", "ls: /no/***"]);
    assert_masked(&reports(&lab, &project), &["ls: /no/***"]);
    assert!(!outputs(&lab, &project, &["history --format '{{.Reason}}'", "events --since 1h --until 0s"]).contains("/no/"));
    let stored =
        lab.shell("m1", &format!("grep -rlsa {MARKER} /var/lib/cluster/history /var/lib/cluster/agent; ls /var/lib/cluster/agent"));
    assert!(stored.out.contains("ledger") && !stored.out.contains('/'), "{stored:?}");
}

#[test]
fn the_last_output_of_a_container_is_masked_but_its_log_is_not() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = project_with_password(&lab, "");
    project.write("key", "hunter-line-1\nhunter-line-2\n");
    let site = r#"{image: web, secrets: [key], command: [sh, -c, "cat /run/secrets/key; echo refused ${PW}; exit 3"]}"#;
    project.write("compose.yaml", &format!("services: {{site: {site}}}\nsecrets: {{key: {{file: key}}}}"));
    assert_masked(&outputs(&lab, &project, &["deploy"]), &["refused ***"]);
    assert_masked(&reports(&lab, &project), &["refused ***"]);
    assert!(cluster(&lab, "logs shop-site").contains("refused hunter2-pw"));
}

#[test]
fn the_log_of_a_service_that_an_undoing_has_removed_is_masked_in_the_error() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = project_with_password(&lab, "");
    project.run_ok(&lab, "m1", "deploy");
    let added = r#"{image: web, stop_grace_period: 1s, command: [sh, -c, "echo using ${PW}; exec serve"], healthcheck: {test: "sleep 1; false", interval: 200ms, retries: 1}}"#;
    project.write("compose.yaml", &format!("services: {{site: {{image: web, stop_grace_period: 1s}}, added: {added}}}"));
    assert_masked(&outputs(&lab, &project, &["deploy"]), &["using ***"]);
}

#[test]
fn checks_dumps_and_quoted_logs_are_masked_after_the_daemon_has_restarted() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let project = project_with_password(&lab, "");
    let file = r#"
services:
  site:
    image: web
    stop_grace_period: 1s
    command: [sh, -c, "echo using ${PW}; exec serve"]
    healthcheck: {test: "! ls /sick 2>/dev/null || ! echo check ${PW}", interval: 200ms, retries: 1}
    environment: {PW: "${PW}"}
    volumes: [data:/data]
    deploy: {placement: {constraints: [node.hostname==w1]}}
volumes:
  data: {x-backup: {dump: {command: "echo dump $$PW >&2; exit 1", restore: cat}}}
"#;
    project.write("compose.yaml", file);
    project.run_ok(&lab, "m1", "deploy");
    lab.create_hosts_target("m1", "--schedule never --verify never");
    lab.kill_daemon("w1", "KILL");
    lab.start("w1");
    lab.until("the node is back", || (project.try_run(&lab, "m1", "exec site true").code == 0).then_some(()));
    assert_masked(&outputs(&lab, &project, &["volume backup shop_data"]), &["dump ***"]);
    cluster(&lab, "exec shop-site touch /sick");
    lab.until("the check fails", || outputs(&lab, &project, &["why shop-site"]).contains("Output of the check").then_some(()));
    assert_masked(&reports(&lab, &project), &["check ***", "using ***"]);
}

#[test]
fn a_variable_that_moves_into_the_cluster_is_neither_shown_nor_restored_in_clear() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let write = |level: u8| {
        let environment = format!(r#"{{LEVEL: "{level}", LICENSE: "${{LICENSE}}", URL: "db{level}/${{LICENSE}}"}}"#);
        write_site(&project, &format!(r#"environment: {environment}, command: [sh, -c, exec serve, "--id=${{ID}}"]"#));
    };
    project.write(".env", "LICENSE=hunter2-license\nID=hunter2-id\n");
    for level in [1, 2] {
        write(level);
        project.run_ok(&lab, "m1", "deploy");
    }
    project.run_ok(&lab, "m1", "env import .env");
    write(3);
    assert_masked(&outputs(&lab, &project, &["plan", "deploy"]), &["LEVEL=2", "LICENSE=***", "LICENSE=${stored:LICENSE}"]);
    assert_masked(&outputs(&lab, &project, &["history 2", "history 3", "history 1 2", "history 3 1"]), &["LEVEL=1", "URL=db1/***"]);
    let dashboard = Dashboard::start(&lab, "m1");
    let revisions = dashboard.request(&lab, "revisions/shop-site", None);
    assert_masked(&format!("{revisions}\n{}", dashboard.request(&lab, "changes/shop?from=1&to=3", None)), &["--id=${stored:ID}"]);
    let id = cluster(&lab, "service inspect --format '{{.ID}}' shop-site");
    let first = format!("service inspect {}@{}", id.trim(), revisions["Revisions"][2]["SpecVersion"]);
    assert_masked(&cluster(&lab, &first), &["URL=db1/${stored:LICENSE}"]);

    for (rollback, level) in [("rollback --yes", 2), ("service rollback --to 1 shop-site", 1)] {
        let shown = format!("{:?}\n{}", project.run_ok(&lab, "m1", rollback), cluster(&lab, "service inspect shop-site"));
        assert_masked(&shown, &["LICENSE=${stored:LICENSE}", "--id=${stored:ID}"]);
        assert_eq!(cluster(&lab, "exec shop-site sh -c 'echo $LEVEL $URL'"), format!("{level} db{level}/hunter2-license\n"));
    }
}

#[test]
fn a_value_from_an_env_file_is_masked_whatever_replaces_it() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    project.write(".env", "STORED=hunter2\nINLINE=hunter3\n");
    write_site(&project, "env_file: .env");
    project.run_ok(&lab, "m1", "deploy");
    project.write(".env", "");
    project.run_ok(&lab, "m1", "env set STORED=another");
    write_site(&project, "env_file: .env, environment: {INLINE: none}");
    assert_masked(&outputs(&lab, &project, &["plan", "deploy", "history 2"]), &["INLINE=***", "STORED=***"]);
}
