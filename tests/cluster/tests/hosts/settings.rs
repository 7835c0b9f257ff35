//! A setting gives the same spec whether it comes from a flag, a Compose file or the Docker API.

use cluster_lab::Lab;
use cluster_lab::project::Project;
use serde_json::Value;

use crate::diagnosis::cluster;
use crate::docker::docker;

/// The mode of a service, and a setting: its flag, its Compose key, its label for Docker, and a value.
const SETTINGS: [[&str; 5]; 9] = [
    ["replicated", "autoscale", "x-autoscale", "--label cluster.scaling", "1..3"],
    ["replicated", "sleep-after", "x-sleep-after", "--container-label cluster.sleep-after", "10m"],
    ["replicated", "readiness-cmd", "x-readiness", "--label cluster.readiness-cmd", "ls"],
    ["replicated", "on-node-lost", "x-on-node-lost", "--label cluster.on-node-lost", "keep"],
    ["replicated", "affinity", "x-affinity", "--label cluster.affinity", "service!=other"],
    ["replicated", "endpoint-affinity", "x-endpoint-affinity", "--label cluster.endpoint-affinity", "client-ip"],
    ["replicated", "update-progress-deadline", "x-update-progress-deadline", "--label cluster.update-progress-deadline", "7m"],
    ["replicated-job", "schedule", "x-schedule", "--label cluster.schedule", "0 3 1 1 *"],
    ["replicated-job", "run-timeout", "x-run-timeout", "--label cluster.run-timeout", "90s"],
];

/// Returns the JSON pointers of the values in `new` that differ from those in `old`.
fn differences(old: &Value, new: &Value) -> Vec<String> {
    let Some(fields) = new.as_object() else { return Vec::from_iter((old != new).then(String::new)) };
    fields.iter().flat_map(|(key, value)| differences(&old[key], value).into_iter().map(move |rest| format!("/{key}{rest}"))).collect()
}

#[test]
fn flags_compose_and_the_docker_api_set_the_same_fields() {
    let (lab, mut file) = (Lab::cluster(&["m1"], &[]), "services:\n".to_owned());
    let spec = |name: &str| serde_json::from_str::<Value>(&cluster(&lab, &format!("service inspect {name}"))).unwrap()[0]["Spec"].take();
    // No node matches, so that no container starts.
    let create = |name: &str, mode: &str, flag: &str| {
        format!("service create -d --name {name} --mode {mode} --constraint node.role==worker {flag} web")
    };
    for [mode, flag, key, label, value] in SETTINGS {
        cluster(&lab, &create(&format!("plain-{flag}"), mode, ""));
        cluster(&lab, &create(flag, mode, &format!("--{flag} '{value}'")));
        docker(&lab, "m1", &create(&format!("docker-{flag}"), mode, &format!("{label}='{value}'")));
        file += &format!(
            "  {flag}: {{image: web, {key}: '{value}', deploy: {{mode: {mode}, placement: {{constraints: [node.role==worker]}}}}}}\n"
        );
    }
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", &file);
    project.run_ok(&lab, "m1", "deploy --detach");
    for [_, flag, ..] in SETTINGS {
        let [plain, flagged, others @ ..] = ["plain-", "", "docker-", "app-"].map(|prefix| spec(&format!("{prefix}{flag}")));
        let fields = Vec::from_iter(differences(&plain, &flagged).into_iter().filter(|field| field != "/Name"));
        assert!(!fields.is_empty(), "--{flag} changes nothing in {plain}");
        for (field, other) in fields.iter().flat_map(|field| others.iter().map(move |other| (field, other))) {
            assert_eq!(other.pointer(field), flagged.pointer(field), "{field} of {}", other["Name"]);
        }
    }
}
