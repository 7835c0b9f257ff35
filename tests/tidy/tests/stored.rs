//! What is stored outlives a version (`docs/decisions/0014`): a field that this one does not know is an error, not a loss.

use cluster_tidy::sources;

/// What nodes say of themselves: an older manager may leave out what it does not know, for the node says it again.
const SAID_BY_NODES: [&str; 8] =
    ["ContainerStatus", "NodeDescription", "NodeNetwork", "NodeStatus", "Platform", "PortBinding", "TaskHealth", "TaskStatus"];
/// What only goes between managers and nodes, or is kept by one node.
const NOT_OF_THE_STATE: [&str; 8] = ["assignment", "constraint", "container", "delivery", "edition", "image", "network_view", "traffic"];

#[test]
fn an_unknown_field_of_the_state_is_refused() {
    let mut seen = 0;
    for source in sources().into_iter().filter(|source| source.path.starts_with("proto/types/src/")) {
        if NOT_OF_THE_STATE.iter().any(|file| source.path.ends_with(&format!("/{file}.rs"))) {
            continue;
        }
        let mut attributes = String::new();
        for line in source.text.lines() {
            match line.strip_prefix("pub struct ").and_then(|rest| rest.strip_suffix(" {")) {
                Some(name) if attributes.contains("Deserialize") && !SAID_BY_NODES.contains(&name) => {
                    assert!(attributes.contains("deny_unknown_fields"), "{}: {name} drops fields that it does not know", source.path);
                    seen += 1;
                }
                _ => {}
            }
            if line.starts_with("#[") { attributes.push_str(line) } else { attributes.clear() }
        }
    }
    assert!(seen > 30, "only {seen} types were looked at");
}
