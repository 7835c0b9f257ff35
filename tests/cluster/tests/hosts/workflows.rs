//! The workflows of `cluster ci init` pass their linters, and their steps take a pull request to production.
#![expect(clippy::unwrap_used, reason = "a test should panic on any unexpected result")]

use std::collections::BTreeMap;
use std::process::Command;

use cluster_lab::lab::root;
use cluster_lab::{Lab, Project};
use serde_json::Value;

const FILE: &str = "services: {site: {build: ., stop_grace_period: 1s, x-route: 'http://${COMPOSE_PROJECT_NAME}.test'}}";
const TO_JSON: &str = "python -c 'import json, sys, ruamel.yaml; json.dump(ruamel.yaml.YAML().load(sys.stdin), sys.stdout)'";

/// Runs a command of the linters in the project's directory, and returns its output.
fn lint(project: &Project, command: &str) -> String {
    let script = format!("PATH=$({}):$PATH && {command}", root().join("tests/workflow-linters").display());
    let output = Command::new("sh").args(["-c", &script]).current_dir(project.path()).output().unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the variables and the commands of a job, as a shell script.
fn script_of(workflow: &Value, job: &str, secrets: &BTreeMap<&str, &str>) -> String {
    let export = |variables: &Value| -> String {
        variables.as_object().into_iter().flatten().map(|(name, value)| format!("export {name}={value}\n")).collect()
    };
    let texts = |list: &Value, pointer: &str| -> String {
        list.as_array().unwrap().iter().filter_map(|step| Some(format!("{}\n", step.pointer(pointer)?.as_str()?))).collect()
    };
    if let Some(job) = workflow["jobs"].get(job) {
        let script = export(&workflow["env"]) + &export(&job["env"]) + &texts(&job["steps"], "/run");
        let contexts = [("github.event.number".to_owned(), "7"), ("vars.CLUSTER_RELEASE_URL".to_owned(), "$CLUSTER_RELEASE_URL")];
        let contexts = contexts.into_iter().chain(secrets.iter().map(|(name, value)| (format!("secrets.{name}"), *value)));
        return contexts.fold(script, |script, (name, value)| script.replace(&format!("${{{{ {name} }}}}"), value));
    }
    let secrets: String = secrets.iter().map(|(name, value)| format!("export {name}={value}\n")).collect();
    secrets + &export(&workflow["variables"]) + &texts(&workflow[".cluster"]["before_script"], "") + &texts(&workflow[job]["script"], "")
}

/// Serves the part of a release on the runner that installs the client.
fn serve_client(lab: &Lab) {
    let (deploy, site) = (root().join("deploy"), lab.directory().join("site"));
    let packaged = Command::new(deploy.join("package")).args([&crate::release::client_binary(), &site]).output().unwrap();
    assert!(packaged.status.success(), "{packaged:?}");
    let script = format!("cd {} && mkdir ../home && cp {}/install.sh . && cat *.sha256 >SHA256SUMS", site.display(), deploy.display());
    assert_eq!(lab.shell("runner", &format!("{script} && busybox httpd -p 80")).code, 0);
}

fn take_a_pull_request_to_production(provider: &str, path: &str, linter: &str) {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1", "m2", "m3"], &[], &["runner"]);
    let project = Project::new(&lab, "shop");
    project.write("compose.yaml", FILE);
    serve_client(&lab);
    let tokens = project.run_ok(&lab, "m1", &format!("ci init {provider} --domain preview.test")).out;
    let secrets = tokens.lines().filter_map(|line| line.split_once('=')).collect();
    lint(&project, &format!("{linter} {path}"));
    let workflow: Value = serde_json::from_str(&lint(&project, &format!("{TO_JSON} <{path}"))).unwrap();
    let run = |lab: &Lab, job: &str, version: &str| {
        project.write("Dockerfile", &format!("FROM web\nRUN echo -n {version} >/www/version\n"));
        project.write("../job.sh", &script_of(&workflow, job, &secrets));
        let home = lab.directory().join("home").display().to_string();
        let runner = format!("HOME={home} RUNNER_TEMP={home} PATH=$PATH:{home}/bin GITHUB_PATH=/dev/null GITHUB_STEP_SUMMARY=preview-urls");
        let inputs = "CI_MERGE_REQUEST_IID=7 CLUSTER_RELEASE_URL=http://127.0.0.1 no_proxy='*'";
        let output = lab.shell("runner", &format!("cd {} && {runner} {inputs} bash -e ../job.sh </dev/null", project.path().display()));
        assert_eq!(output.code, 0, "{job}: {output:?}");
    };
    let served = |lab: &Lab| {
        let get = |host| lab.shell("runner", &format!("curl -sf --noproxy '*' -H 'Host: {host}' http://{}/version", lab.ip("m2"))).out;
        ["shop-pr-7.preview.test", "shop-staging.test", "shop.test"].map(get)
    };
    run(&lab, "preview", "opened");
    assert_eq!(std::fs::read_to_string(project.path().join("preview-urls")).unwrap(), "http://shop-pr-7.preview.test\n");
    run(&lab, "preview", "updated");
    assert_eq!(served(&lab), ["updated", "", ""]);
    run(&lab, "staging", "merged");
    lab.kill_daemon("m1", "KILL");
    run(&lab, "production", "untested");
    lab.start("m1");
    assert_eq!(served(&lab), ["updated", "merged", "merged"]);
    run(&lab, "close", "untested");
    lab.until("the preview is gone", || (served(&lab) == ["", "merged", "merged"]).then_some(()));
    // A pull request may be closed after its preview has expired.
    run(&lab, "close", "untested");
}

#[test]
fn the_workflow_for_github_takes_a_pull_request_to_production() {
    take_a_pull_request_to_production("github", ".github/workflows/cluster.yml", "actionlint");
}

#[test]
fn the_workflow_for_gitlab_takes_a_merge_request_to_production() {
    take_a_pull_request_to_production(
        "gitlab",
        ".gitlab-ci.yml",
        "check-jsonschema --builtin-schema vendor.gitlab-ci --data-transform gitlab-ci",
    );
}

#[test]
fn the_token_for_pull_requests_creates_only_previews_under_their_own_host_names() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let file =
        "services: {site: {build: ., stop_grace_period: 1s, x-route: 'http://www.shop.test', volumes: ['data:/data'], secrets: [key]}}";
    project.write("compose.yaml", &format!("{file}\nvolumes: {{data: }}\nsecrets: {{key: {{file: Dockerfile}}}}"));
    project.write("Dockerfile", "FROM web\n");
    let tokens = project.run_ok(&lab, "m1", "ci init github").out;
    let token = tokens.lines().find_map(|line| line.strip_prefix("CLUSTER_PREVIEW_TOKEN=")).unwrap();
    let client = format!("CLUSTER_HOST={} CLUSTER_TOKEN={token} {}", lab.ip("m1"), cluster_lab::binary().display());
    let run = |arguments: &str| lab.shell("m1", &format!("cd {} && {client} {arguments} </dev/null", project.path().display()));

    let deployed = run("deploy --yes -p shop --preview shop-pr-1");
    assert_eq!(deployed.out, "http://shop-pr-1.www.shop.test\n", "{deployed:?}");
    let refused = [
        ("deploy --yes -p shop-pr-7", "only previews"),
        ("deploy --yes -p shop-previews", "only previews"),
        ("run -p shop-pr-8 site true", "only previews"),
        ("volume create shop-pr-9_data", "only previews"),
        ("env set -p shop-pr-9 A=1", "only previews"),
        ("service update --detach --label-add com.docker.stack.namespace=shop-pr-9 shop-pr-1-site", "only previews"),
        ("service update --detach --route-add http://api.shop.test shop-pr-1-site", "is in the preview"),
        ("service update --detach --publish-add 8080:80 shop-pr-1-site", "is in the preview"),
    ];
    let outputs = refused.map(|(command, reason)| (command, reason, run(command)));
    let accepted = Vec::from_iter(outputs.iter().filter(|(_, reason, output)| output.code == 0 || !output.err.contains(reason)));
    assert!(accepted.is_empty(), "{accepted:#?}");
    for command in ["env set --previews A=1", "run -p shop-pr-1 site true", "deploy --yes --preview shop-pr-1", "down --preview shop-pr-1"]
    {
        let output = run(command);
        assert_eq!(output.code, 0, "{command}: {output:?}");
    }
    assert!(lab.run_ok("m1", &["token", "ls"]).out.contains("shop-previews (previews only)"));
}
