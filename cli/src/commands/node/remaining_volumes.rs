//! Tells the user which volumes stay on a node that is drained or removed. No task can start on them
//! there, which the node's tasks do not show if their services have stopped.

use cluster_client::{Client, VolumeView};
use cluster_types::NodeId;
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::compose::upload::{COPY_CHANGED, COPY_LABEL};

use crate::print;

/// Prints a warning if a node has volumes whose data is nowhere else.
pub(super) async fn warn(client: &Client, node: NodeId, hostname: &str, advice: &str) {
    let is_unique = |view: &&VolumeView| {
        let is_changed_copy = view.named.labels.get(COPY_LABEL).is_some_and(|state| state == COPY_CHANGED);
        view.volume.node == Some(node) && !view.named.labels.contains_key(SCRATCH_LABEL) && (!view.volume.each_node || is_changed_copy)
    };
    // The command has succeeded, and `cluster status` reports these volumes too.
    let volumes = client.all::<VolumeView>().await.unwrap_or_default();
    let names: Vec<&str> = volumes.iter().filter(is_unique).map(|view| view.named.name.as_str()).collect();
    if !names.is_empty() {
        print::status(&format!("warning: these volumes remain on {hostname}: {}; {advice}", names.join(", ")));
    }
}
