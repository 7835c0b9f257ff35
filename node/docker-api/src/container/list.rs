//! Lists containers for `docker ps`, and prunes stopped containers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_standalone::{Container, Phase, StandaloneEngine, State, now_ns};
use cluster_types::ImageRef;
use regex::{Regex, RegexBuilder};
use serde_json::{Value, json};

use super::inspect::{command_line, host_address, mounts, network_mode, ports};
use crate::engine::Engine;
use crate::network::endpoint;
use crate::wire::{ApiError, ApiResult, Call, Filters, go, reply};

const FILTERS: [&str; 14] = [
    "ancestor", "before", "expose", "exited", "health", "id", "is-task", "label", "name", "network", "publish", "since", "status", "volume",
];
const STATES: [&str; 7] = ["created", "restarting", "running", "removing", "paused", "exited", "dead"];
/// The time limit for computing the size of one container's files.
const SIZE_SCAN_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a compiled name pattern.
const MAX_REGEX_BYTES: usize = 256 << 10;

pub(super) async fn list(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, filters) = (engine.standalone()?, call.filters(&FILTERS)?);
    let limit = call.number::<i64>("limit")?.and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0);
    let is_all = call.flag("all") || limit.is_some() || !filters.values("status").is_empty();
    let choice = ContainerFilter::new(plain, filters).await?;
    let all = plain.list().await.into_iter().filter(|container| is_all || container.state.phase.is_up());
    let chosen: Vec<_> = all.filter(|container| choice.matches(plain, container)).take(limit.unwrap_or(usize::MAX)).collect();
    reply::json(&items(plain, &chosen, call.flag("size")).await)
}

pub(super) async fn prune(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let (plain, filters) = (engine.standalone()?, call.filters(&["label", "label!", "until"])?);
    let (until, mut deleted, mut bytes) = (filters.until(now_ns())?, Vec::new(), 0);
    for container in plain.list().await.iter().filter(|container| !container.is_task && !container.state.phase.is_up()) {
        if container.created_ns < until && filters.allows_labels(container.labels()) {
            let size = writable_layer_size(plain, container).await;
            // Skip the container if removal fails, which happens if it was started in the meantime.
            if plain.remove(container, false, false).await.is_ok() {
                deleted.push(container.id.clone());
                bytes += size;
            }
        }
    }
    reply::json(&json!({ "ContainersDeleted": deleted, "SpaceReclaimed": bytes }))
}

/// The list filters, with container references resolved.
struct ContainerFilter {
    filters: Filters,
    names: Vec<Regex>,
    made: std::ops::Range<u64>,
    is_task: Option<bool>,
}

impl ContainerFilter {
    async fn new(plain: &StandaloneEngine, filters: Filters) -> Result<Self, ApiError> {
        if let Some(wrong) = filters.values("status").iter().find(|word| !STATES.contains(&word.as_str())) {
            return Err(ApiError::bad_request(format!("invalid filter 'status={wrong}'")));
        }
        let mut made = 0..u64::MAX;
        for reference in filters.values("since") {
            made.start = plain.find(reference).await?.created_ns + 1;
        }
        for reference in filters.values("before") {
            made.end = plain.find(reference).await?.created_ns;
        }
        let names = filters
            .values("name")
            .iter()
            .filter_map(|pattern| RegexBuilder::new(pattern).size_limit(MAX_REGEX_BYTES).build().ok())
            .take(64)
            .collect();
        Ok(Self { is_task: filters.flag("is-task")?, filters, names, made })
    }

    fn matches(&self, plain: &StandaloneEngine, container: &Container) -> bool {
        let (filters, desired, state) = (&self.filters, &container.desired, &container.state);
        let is_named = |name: &Regex| name.is_match(&desired.name) || name.is_match(&format!("/{}", desired.name));
        let is_port = |wanted: &str, port: &str| port == wanted || port.strip_suffix("/tcp") == Some(wanted);
        let is_network = |wanted: &str| {
            endpoint::all(plain, container)
                .iter()
                .any(|(name, has)| name == wanted || has["NetworkID"].as_str().is_some_and(|id| id.starts_with(wanted)))
        };
        self.made.contains(&container.created_ns)
            && self.is_task.is_none_or(|is_task| is_task == container.is_task)
            && filters.allows_labels(container.labels())
            && filters.allows("name", |_| self.names.iter().any(is_named))
            && filters.allows("id", |id| container.id.starts_with(id))
            && filters.allows("status", |word| word == state.phase.as_str())
            && filters.allows("exited", |code| state.phase == Phase::Exited && code == state.code.to_string())
            && filters.allows("health", |word| word == state.health.as_ref().map_or("none", |health| health.as_str()))
            && filters.allows("ancestor", |image| uses_image(plain, container, image))
            && filters.allows("network", is_network)
            && filters
                .allows("volume", |name| container.uses(name) || desired.spec.container.mounts.iter().any(|mount| mount.target == name))
            && filters.allows("expose", |port| ports(container).iter().any(|(inside, _)| is_port(port, inside)))
            && filters.allows("publish", |port| {
                state.ports.iter().any(|open| is_port(port, &format!("{}/{}", open.published, open.protocol.as_str())))
            })
    }
}

fn uses_image(plain: &StandaloneEngine, container: &Container, image: &str) -> bool {
    let is_named = image.parse::<ImageRef>().is_ok_and(|named| container.desired.image.parse() == Ok(named));
    is_named || plain.image(image).is_some_and(|image| image.id == container.desired.image_id)
}

/// Formats containers as list items.
pub(crate) async fn items(plain: &StandaloneEngine, containers: &[Arc<Container>], with_sizes: bool) -> Value {
    let mut items = Vec::new();
    for container in containers {
        let sizes = if with_sizes { sizes(plain, container).await } else { Value::Null };
        items.push(go::overlaid(item(plain, container), &sizes));
    }
    Value::Array(items)
}

fn item(plain: &StandaloneEngine, container: &Container) -> Value {
    let quoted = |word: &&str| if word.contains(' ') { format!("'{word}'") } else { (*word).to_owned() };
    let command: Vec<String> = command_line(container).iter().map(quoted).collect();
    json!({
        "Id": container.id, "Names": [format!("/{}", container.desired.name)], "Image": container.desired.image, "ImageID": container.desired.image_id,
        "Command": command.join(" "), "Created": container.created_ns / 1_000_000_000, "Ports": port_items(container), "Labels": container.labels(),
        "State": container.state.phase.as_str(), "Status": status(&container.state, now_ns()), "HostConfig": { "NetworkMode": network_mode(container) },
        "NetworkSettings": { "Networks": endpoint::all(plain, container) }, "Mounts": mounts(plain, container),
    })
}

fn port_items(container: &Container) -> Vec<Value> {
    let mut items = Vec::new();
    for (inside, open) in ports(container) {
        let (port, protocol) = inside.split_once('/').unwrap_or_default();
        let item = json!({ "PrivatePort": port.parse::<u16>().unwrap_or_default(), "Type": protocol });
        items
            .extend(open.iter().map(|open| go::overlaid(item.clone(), &json!({ "IP": host_address(open), "PublicPort": open.published }))));
        items.extend(open.is_empty().then_some(item));
    }
    items
}

pub(super) async fn sizes(plain: &StandaloneEngine, container: &Container) -> Value {
    let (written, image) =
        (writable_layer_size(plain, container).await, plain.image(&container.desired.image_id).map_or(0, |image| image.size));
    json!({ "SizeRw": written, "SizeRootFs": written + image })
}

async fn writable_layer_size(plain: &StandaloneEngine, container: &Container) -> u64 {
    let directory = plain.runtime().upper_dir(container.task);
    cluster_async::spawn_blocking(move || cluster_runtime::disk::size(&directory, Instant::now() + SIZE_SCAN_TIMEOUT).bytes)
        .await
        .unwrap_or_default()
}

/// Formats the status exactly as Docker does, because Portainer parses it.
fn status(state: &State, now_ns: u64) -> String {
    let since = |ns: u64| age(now_ns.saturating_sub(ns) / 1_000_000_000);
    let (up, ended) = (since(state.started_ns), since(state.ended_ns));
    match (state.phase, state.health.as_ref().map(|health| health.as_str())) {
        (Phase::Created, _) => "Created".to_owned(),
        (Phase::Running, None) => format!("Up {up}"),
        (Phase::Running, Some("starting")) => format!("Up {up} (health: starting)"),
        (Phase::Running, Some(word)) => format!("Up {up} ({word})"),
        (Phase::Paused, _) => format!("Up {up} (Paused)"),
        (Phase::Restarting, _) => format!("Restarting ({}) {ended} ago", state.code),
        (Phase::Exited, _) => format!("Exited ({}) {ended} ago", state.code),
        (Phase::Removing | Phase::Removed, _) => "Removal In Progress".to_owned(),
    }
}

fn age(seconds: u64) -> String {
    let (minutes, hours) = (seconds / 60, (seconds + 1800) / 3600);
    match (seconds, minutes, hours) {
        (0, ..) => "Less than a second".to_owned(),
        (1, ..) => "1 second".to_owned(),
        (..60, ..) => format!("{seconds} seconds"),
        (_, 1, _) => "About a minute".to_owned(),
        (_, ..60, _) => format!("{minutes} minutes"),
        (.., 1) => "About an hour".to_owned(),
        (.., ..48) => format!("{hours} hours"),
        (.., ..336) => format!("{} days", hours / 24),
        (.., ..1440) => format!("{} weeks", hours / 168),
        (.., ..17_520) => format!("{} months", hours / 720),
        _ => format!("{} years", hours / 8760),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_text_matches_dockers_format() {
        let at = |phase, health, seconds: u64| status(&State { phase, code: 5, health, ..State::default() }, seconds * 1_000_000_000);
        assert_eq!(at(Phase::Running, Some(Default::default()), 200), "Up 3 minutes (health: starting)");
        assert_eq!(at(Phase::Exited, None, 7_000), "Exited (5) 2 hours ago");
        assert_eq!([0, 61, 3_700, 200_000].map(age), ["Less than a second", "About a minute", "About an hour", "2 days"]);
    }
}
