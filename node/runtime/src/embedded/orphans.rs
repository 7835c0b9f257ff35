//! Kills the containers of runtimes that will never be reopened, such as the runtime of a build
//! that was running when the daemon was killed.

use std::collections::BTreeSet;

use cluster_async::compile_once;

use super::failed;
use super::remove::remove_group;
use crate::RuntimeError;
use crate::cgroup::{Layout, scope};

/// Kills every process of the runtimes whose tag is the prefix `front` followed by a number. None
/// of those runtimes may be open.
///
/// # Errors
/// Fails if cgroups are unavailable.
#[compile_once]
pub async fn kill_orphans(front: &str) -> Result<(), RuntimeError> {
    let layout = Layout::detect().map_err(failed("read /sys/fs/cgroup"))?;
    let front = format!("cluster-{front}");
    let is_left =
        |name: &str| name.strip_prefix(&front).is_some_and(|number| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()));
    let mut left = BTreeSet::new();
    for base in ["", scope::CGROUP] {
        let entries = layout.directories(base).into_iter().filter_map(|root| std::fs::read_dir(root).ok()).flatten().flatten();
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        left.extend(names.filter(|name| is_left(name)).map(|name| format!("{base}/{name}")));
    }
    for group in left {
        tracing::info!(group, "killing orphaned containers");
        layout.kill(&group);
        if let Err(error) = remove_group(&layout, &group).await {
            tracing::warn!(%error, group, "failed to remove the cgroup");
        }
    }
    Ok(())
}
