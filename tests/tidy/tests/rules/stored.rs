//! Checks that the types of the replicated state reject unknown fields. Otherwise an older version
//! would silently drop data that a newer one stored.

use cluster_tidy::sources;

/// Types that nodes report. An older manager may drop unknown fields, because nodes report again.
const REPORTED_BY_NODES: [&str; 9] = [
    "ContainerStatus",
    "NodeDescription",
    "NodeNetwork",
    "NodeStatus",
    "Platform",
    "PortBinding",
    "RouterLoad",
    "TaskHealth",
    "TaskStatus",
];
/// Modules whose types are only sent between managers and nodes, or stored on a single node.
const NOT_REPLICATED: [&str; 11] =
    ["assignment", "constraint", "container", "evidence", "image", "network_view", "order", "paths", "state_version", "sync", "traffic"];

#[test]
fn replicated_types_reject_unknown_fields() {
    let mut seen = 0;
    for source in sources().into_iter().filter(|source| source.path.starts_with("proto/types/src/")) {
        if NOT_REPLICATED.iter().any(|file| source.path.ends_with(&format!("/{file}.rs"))) {
            continue;
        }
        let mut attributes = String::new();
        for line in source.text.lines() {
            match line.strip_prefix("pub struct ").and_then(|rest| rest.strip_suffix(" {")) {
                Some(name) if attributes.contains("Deserialize") && !REPORTED_BY_NODES.contains(&name) => {
                    assert!(attributes.contains("deny_unknown_fields"), "{}: {name} needs #[serde(deny_unknown_fields)]", source.path);
                    seen += 1;
                }
                _ => {}
            }
            if line.starts_with("#[") { attributes.push_str(line) } else { attributes.clear() }
        }
    }
    assert!(seen > 30, "only {seen} types were checked");
}
