//! A deploy token has no way to influence a service with host access, and keeps all other rights.

use cluster_lab::{Lab, Project, binary};

const OPERATORS_FILE: &str = r#"
services:
  agent: {image: web, init: true, command: sh /start.sh, pid: "service:web", volumes: ["./start.sh:/start.sh", "data:/data", "/usr:/host:ro"]}
  web: {image: web, init: true}
  plain: {image: web, init: true, volumes: ["own:/data"]}
volumes: {data: , own: }
"#;

/// Returns a Compose file with a job that mounts an existing volume.
fn job_with(volume: &str) -> String {
    let job = r#"{image: web, restart: "no", command: "true", volumes: ["other:/other"]}"#;
    format!("services: {{job: {job}}}\nvolumes: {{other: {{name: {volume}, external: true}}}}\n")
}

#[test]
fn a_deploy_token_cannot_influence_a_service_with_host_access() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", OPERATORS_FILE);
    project.write("start.sh", "exec sleep 9999\n");
    project.write("upload.yaml", &job_with("app_start.sh.copy"));
    project.write("named.yaml", &job_with("app_data"));
    project.write("own.yaml", &job_with("app_own"));
    project.write("pruned.yaml", "services: {plain: {image: web, init: true}}\n");
    project.run_ok(&lab, "m1", "deploy --yes");
    let manual = ["--passphrase-file", &lab.passphrase_file(), "--schedule", "never", "--verify", "never"];
    lab.run_ok("m1", &[&["backup-target", "create", "peers", "hosts"], &manual[..]].concat());
    lab.run_ok("m1", &["volume", "backup", "app_data"]);
    lab.run_ok("m1", &["alerts", "silence", "w1"]);
    project.write("Dockerfile", "FROM web\nCMD sleep 9999\n");
    lab.run_ok("m1", &["image", "tag", "web", "monitor:1"]);
    let unpinned = ["--name", "monitor", "--no-resolve-image", "--mount", "type=bind,source=/usr,target=/host,readonly", "monitor:1"];
    lab.run_ok("m1", &[&["service", "create", "--detach"], &unpinned[..]].concat());
    let token = lab.run_ok("m1", &["token", "create", "--role", "deploy", "ci"]).out;
    let client = format!(
        "cd {}/app && CLUSTER_HOST={} CLUSTER_TOKEN={} {}",
        lab.directory().display(),
        lab.ip("m1"),
        token.trim(),
        binary().display()
    );
    let run = |arguments: &str| lab.shell("m1", &format!("{client} {arguments} </dev/null"));

    let allowed = ["exec app-plain true", "deploy --yes -p ci -f own.yaml", "volume backup app_data", "alerts silence app-plain"];
    for arguments in allowed.into_iter().chain([
        "image build -t monitor:2 .",
        "alerts unsilence app-plain",
        "service scale app-agent=1",
        "service rm app-plain",
    ]) {
        let answer = run(arguments);
        assert_eq!(answer.code, 0, "{arguments}: {answer:?}");
    }
    let refused = [
        "deploy --yes -p one -f upload.yaml",
        "deploy --yes -p two -f named.yaml",
        "service create --detach --network service:app-web web sleep 9",
        "exec app-web true",
        "service update --detach --env-add A=1 app-web",
        "rollout resume app-agent",
        "volume import --replace --yes app_data",
        "volume restore --yes app_data",
        "volume move --to m1 app_data",
        "volume update --backup=false app_data",
        "volume rm --force app_data",
        "image build -t monitor:1 .",
        "alerts unsilence w1",
        "service rm app-agent",
        "deploy --yes -f pruned.yaml",
        "stack rm app",
    ];
    let is_refused = |answer: &cluster_lab::CommandOutput| answer.code != 0 && answer.err.contains("requires the operator role");
    let accepted: Vec<_> = refused.iter().map(|arguments| (arguments, run(arguments))).filter(|(_, answer)| !is_refused(answer)).collect();
    assert!(accepted.is_empty(), "{accepted:#?}");
    assert_eq!((lab.running("m1", "app-agent").len(), lab.list("m1", &["alerts", "silences"]).len()), (1, 1));
}
