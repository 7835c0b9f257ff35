//! Flags for task placement: constraints, preferences, affinities, platforms and generic resources.

use clap::Args;
use cluster_client::Failure;
use cluster_client::spec::value;
use cluster_types::{Affinity, Constraint, GenericRequests, NodeLossPolicy, Placement, Platform, Ranking, TaskSpec};

use super::removals::{remove_items, remove_keys};
use super::resources::set;

/// The single-valued placement flags, shared by `create` and `update`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Placement")]
pub(crate) struct PlacementFlags {
    /// Maximum number of tasks per node (0: unlimited)
    #[arg(long, value_name = "N")]
    replicas_max_per_node: Option<u64>,
    /// How to rank otherwise equal nodes: spread (least loaded first) or binpack (most loaded
    /// first)
    #[arg(long, value_name = "RANKING", value_parser = ranking)]
    placement_ranking: Option<Ranking>,
    /// Move running tasks to nodes that join or come back, until the tasks are evenly spread
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    auto_rebalance: Option<bool>,
    /// Action when a node is lost: keep (wait for the node), replace (move tasks that have no
    /// volume on that node), restore (move all tasks, restoring their volumes from the newest
    /// backups) or fresh (move all tasks, giving them new, EMPTY volumes). Add a delay to wait
    /// first, such as replace=5m
    #[arg(long, value_name = "RULE", value_parser = value::node_loss)]
    on_node_lost: Option<NodeLossPolicy>,
}

/// The placement flags of `service create`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Placement")]
pub(crate) struct PlacementCreateFlags {
    /// Run only on nodes that match a constraint, such as node.labels.zone==a
    #[arg(long, value_name = "EXPRESSION", value_parser = value::constraint)]
    constraint: Vec<Constraint>,
    /// Spread tasks evenly over the values of a label, such as spread=node.labels.zone; if
    /// repeated, the first has priority
    #[arg(long, value_name = "PREFERENCE", value_parser = preference)]
    placement_pref: Vec<String>,
    /// Prefer nodes that run a service (service==db), do not run it (service!=db), or match a
    /// constraint; append :WEIGHT (1 to 100) to set the strength
    #[arg(long, value_name = "AFFINITY", value_parser = affinity)]
    affinity: Vec<Affinity>,
    /// Run only on nodes of this platform, such as linux/amd64
    #[arg(long, value_name = "OS/ARCH", value_parser = platform)]
    platform: Vec<Platform>,
    /// Reserve a generic resource for each task, such as gpu=2
    #[arg(long, value_name = "KIND=N", value_parser = generic)]
    generic_resource: Vec<(String, u64)>,
}

/// The placement flags of `service update`. An added entry replaces a matching existing one.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Placement")]
pub(crate) struct PlacementUpdateFlags {
    /// Add a placement constraint
    #[arg(long, value_name = "EXPRESSION", value_parser = value::constraint)]
    constraint_add: Vec<Constraint>,
    /// Remove a placement constraint
    #[arg(long, value_name = "EXPRESSION", value_parser = value::constraint)]
    constraint_rm: Vec<Constraint>,
    /// Add a placement preference, such as spread=node.labels.zone
    #[arg(long, value_name = "PREFERENCE", value_parser = preference)]
    placement_pref_add: Vec<String>,
    /// Remove a placement preference
    #[arg(long, value_name = "PREFERENCE", value_parser = preference)]
    placement_pref_rm: Vec<String>,
    /// Add an affinity, such as service==db:50
    #[arg(long, value_name = "AFFINITY", value_parser = affinity)]
    affinity_add: Vec<Affinity>,
    /// Remove an affinity, regardless of its weight
    #[arg(long, value_name = "AFFINITY", value_parser = affinity)]
    affinity_rm: Vec<Affinity>,
    /// Add an allowed platform
    #[arg(long, value_name = "OS/ARCH", value_parser = platform)]
    platform_add: Vec<Platform>,
    /// Remove an allowed platform
    #[arg(long, value_name = "OS/ARCH", value_parser = platform)]
    platform_rm: Vec<Platform>,
    /// Add or update a generic resource reservation, such as gpu=2
    #[arg(long, value_name = "KIND=N", value_parser = generic)]
    generic_resource_add: Vec<(String, u64)>,
    /// Remove a generic resource reservation
    #[arg(long, value_name = "KIND")]
    generic_resource_rm: Vec<String>,
}

impl PlacementFlags {
    /// Applies the flags that were given.
    pub(crate) fn apply(&self, task: &mut TaskSpec) {
        set(&mut task.placement.max_per_node, self.replicas_max_per_node);
        set(&mut task.placement.ranking, self.placement_ranking);
        set(&mut task.placement.auto_rebalance, self.auto_rebalance);
        set(&mut task.on_node_lost, self.on_node_lost);
    }
}

impl PlacementCreateFlags {
    /// Returns the placement rules and the requested generic resources.
    pub(crate) fn into_parts(self) -> (Placement, GenericRequests) {
        let placement = Placement {
            constraints: self.constraint,
            preferences: self.placement_pref,
            affinities: self.affinity,
            platforms: self.platform,
            ..Placement::default()
        };
        (placement, self.generic_resource.into_iter().collect())
    }
}

impl PlacementUpdateFlags {
    /// Applies the removals, then the additions.
    pub(crate) fn apply(&self, task: &mut TaskSpec) -> Result<(), Failure> {
        let placement = &mut task.placement;
        remove_items(&mut placement.constraints, "constraint-rm", &self.constraint_rm, |gone, old| gone == old, ToString::to_string)?;
        upsert(&mut placement.constraints, &self.constraint_add, |a, b| a == b);
        remove_items(&mut placement.preferences, "placement-pref-rm", &self.placement_pref_rm, |gone, old| gone == old, String::clone)?;
        upsert(&mut placement.preferences, &self.placement_pref_add, |a, b| a == b);
        remove_items(
            &mut placement.affinities,
            "affinity-rm",
            &self.affinity_rm,
            |gone, old| gone.target == old.target,
            ToString::to_string,
        )?;
        upsert(&mut placement.affinities, &self.affinity_add, |a, b| a.target == b.target);
        let gone: Vec<String> = self.platform_rm.iter().map(format_platform).collect();
        remove_items(&mut placement.platforms, "platform-rm", &gone, |gone, old| *gone == format_platform(old), format_platform)?;
        upsert(&mut placement.platforms, &self.platform_add, |a, b| a == b);
        remove_keys(&mut task.generic, "generic-resource-rm", &self.generic_resource_rm)?;
        task.generic.extend(self.generic_resource_add.iter().cloned());
        Ok(())
    }
}

fn format_platform(platform: &Platform) -> String {
    format!("{}/{}", platform.os, platform.arch)
}

/// Adds each item of `new`, replacing a matching item or else appending it.
fn upsert<T: Clone>(list: &mut Vec<T>, new: &[T], same: impl Fn(&T, &T) -> bool) {
    for item in new {
        match list.iter_mut().find(|old| same(old, item)) {
            Some(old) => *old = item.clone(),
            None => list.push(item.clone()),
        }
    }
}

/// Parses `spread=LABEL`, Docker's only strategy, and returns the label.
fn preference(text: &str) -> Result<String, String> {
    match text.split_once('=').map(|(strategy, label)| (strategy.trim(), label.trim())) {
        Some(("spread", label)) if !label.is_empty() => Ok(label.to_owned()),
        _ => Err(format!("invalid placement preference `{text}`: use a value such as spread=node.labels.zone")),
    }
}

fn affinity(text: &str) -> Result<Affinity, String> {
    text.parse().map_err(|error| format!("{error}: use a value such as service==db, service!=web:80 or node.labels.disk==ssd:20"))
}

fn ranking(text: &str) -> Result<Ranking, String> {
    match text {
        "spread" => Ok(Ranking::Spread),
        "binpack" => Ok(Ranking::Binpack),
        other => Err(format!("invalid ranking `{other}`: use spread or binpack")),
    }
}

fn platform(text: &str) -> Result<Platform, String> {
    match text.split_once('/') {
        Some((os, arch)) if !os.is_empty() && !arch.is_empty() => Ok(Platform { os: os.to_owned(), arch: arch.to_owned() }),
        _ => Err(format!("invalid platform `{text}`: use a value such as linux/amd64")),
    }
}

fn generic(text: &str) -> Result<(String, u64), String> {
    let wrong = || format!("invalid generic resource `{text}`: use a value such as gpu=2");
    let (kind, count) = text.split_once('=').filter(|(kind, _)| !kind.trim().is_empty()).ok_or_else(wrong)?;
    let count = count.trim().parse().ok().filter(|count| *count > 0).ok_or_else(wrong)?;
    Ok((kind.trim().to_owned(), count))
}
