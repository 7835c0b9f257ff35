//! Lists a container's processes using the host's `ps`.

use std::sync::Arc;

use serde_json::{Value, json};
use tokio::process::Command;

use super::find_container;
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, reply};

pub(super) async fn top(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    if !container.state.phase.has_process() {
        container.ensure_running()?;
    }
    let options = Some(call.param("ps_args")).filter(|options| !options.is_empty()).unwrap_or("-ef");
    let ps = Command::new("ps").args(options.split_whitespace()).kill_on_drop(true).output().await;
    let ps = ps.map_err(|error| ApiError::internal(format!("ps: {error}: install the package procps")))?;
    if !ps.status.success() {
        return Err(ApiError::internal(format!("ps: {}", String::from_utf8_lossy(&ps.stderr).lines().next().unwrap_or_default())));
    }
    let own = plain.runtime().processes(container.task).map_err(ApiError::internal)?;
    reply::json(
        &table(&String::from_utf8_lossy(&ps.stdout), &own).ok_or_else(|| ApiError::internal("Couldn't find PID field in ps output"))?,
    )
}

/// Extracts the rows for these process IDs from `ps` output. The last column may contain spaces.
fn table(text: &str, own: &[i32]) -> Option<Value> {
    let mut lines = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let titles = lines.next()?;
    let (pid, last) = (titles.iter().position(|title| *title == "PID")?, titles.len() - 1);
    let is_own = |words: &Vec<&str>| words.len() > last && words[pid].parse().is_ok_and(|pid| own.contains(&pid));
    let row = |words: Vec<&str>| json!([&words[..last], &[words[last..].join(" ").as_str()]].concat());
    Some(json!({ "Titles": titles, "Processes": lines.filter(is_own).map(row).collect::<Vec<_>>() }))
}
