//! Flags of where tasks run: constraints, preferences, affinities, platforms, generic resources.

use clap::Args;
use cluster_client::Failure;
use cluster_client::spec::value;
use cluster_types::{Affinity, Constraint, GenericNeeds, NodeLoss, Placement, Platform, Ranking, TaskSpec};

use super::bounds::set;
use super::gone::{take, take_keys};

/// Where tasks run: what has one value. The same for `create` and `update`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Placement")]
pub(crate) struct Placing {
    /// Most tasks of the service on one node (0: no limit)
    #[arg(long, value_name = "N")]
    replicas_max_per_node: Option<u64>,
    /// How nodes that are otherwise equal are ranked: spread (the emptier first) or binpack (the fuller first)
    #[arg(long, value_name = "RANKING", value_parser = ranking)]
    placement_ranking: Option<Ranking>,
    /// Move running tasks to nodes that join or return, until they are spread evenly
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    auto_rebalance: Option<bool>,
    /// What happens to tasks whose node is lost: keep (wait for it), replace (but for those with a volume there), fresh (also those, with an
    /// empty one); with a time after a while, such as replace=5m
    #[arg(long, value_name = "RULE", value_parser = value::node_loss)]
    on_node_lost: Option<NodeLoss>,
}

/// Where the tasks of a new service run.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Placement")]
pub(crate) struct Places {
    /// Only nodes where this holds, such as node.labels.zone==a
    #[arg(long, value_name = "EXPRESSION", value_parser = value::constraint)]
    constraint: Vec<Constraint>,
    /// Spread the tasks over the values of a label, such as spread=node.labels.zone; the most important first
    #[arg(long, value_name = "PREFERENCE", value_parser = preference)]
    placement_pref: Vec<String>,
    /// Rather beside a service (service==db), away from it (service!=db) or where a constraint holds; with :WEIGHT from 1 to 100
    #[arg(long, value_name = "WISH", value_parser = affinity)]
    affinity: Vec<Affinity>,
    /// Only nodes of this platform, such as linux/amd64
    #[arg(long, value_name = "OS/ARCH", value_parser = platform)]
    platform: Vec<Platform>,
    /// Generic resource that each task is given, such as gpu=2
    #[arg(long, value_name = "KIND=N", value_parser = generic)]
    generic_resource: Vec<(String, u64)>,
}

/// Changes of where tasks run. What is added takes the place of what is of the same kind.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Placement")]
pub(crate) struct Replaces {
    /// Add a placement constraint
    #[arg(long, value_name = "EXPRESSION", value_parser = value::constraint)]
    constraint_add: Vec<Constraint>,
    /// Take a placement constraint away
    #[arg(long, value_name = "EXPRESSION", value_parser = value::constraint)]
    constraint_rm: Vec<Constraint>,
    /// Spread the tasks over the values of another label, such as spread=node.labels.zone
    #[arg(long, value_name = "PREFERENCE", value_parser = preference)]
    placement_pref_add: Vec<String>,
    /// Do not spread over this label
    #[arg(long, value_name = "PREFERENCE", value_parser = preference)]
    placement_pref_rm: Vec<String>,
    /// Add a wish, such as service==db:50
    #[arg(long, value_name = "WISH", value_parser = affinity)]
    affinity_add: Vec<Affinity>,
    /// Take a wish away, whatever its weight
    #[arg(long, value_name = "WISH", value_parser = affinity)]
    affinity_rm: Vec<Affinity>,
    /// Allow nodes of another platform
    #[arg(long, value_name = "OS/ARCH", value_parser = platform)]
    platform_add: Vec<Platform>,
    /// Do not name this platform any more
    #[arg(long, value_name = "OS/ARCH", value_parser = platform)]
    platform_rm: Vec<Platform>,
    /// Set how much of a generic resource each task is given
    #[arg(long, value_name = "KIND=N", value_parser = generic)]
    generic_resource_add: Vec<(String, u64)>,
    /// Give the tasks none of this generic resource
    #[arg(long, value_name = "KIND")]
    generic_resource_rm: Vec<String>,
}

impl Placing {
    /// Sets what was given.
    pub(crate) fn apply(&self, task: &mut TaskSpec) {
        set(&mut task.placement.max_per_node, self.replicas_max_per_node);
        set(&mut task.placement.ranking, self.placement_ranking);
        set(&mut task.placement.auto_rebalance, self.auto_rebalance);
        set(&mut task.on_node_lost, self.on_node_lost);
    }
}

impl Places {
    /// Where they run, and what they are given there.
    pub(crate) fn into_parts(self) -> (Placement, GenericNeeds) {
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

impl Replaces {
    /// Takes away, then adds.
    pub(crate) fn apply(&self, task: &mut TaskSpec) -> Result<(), Failure> {
        let placement = &mut task.placement;
        take(&mut placement.constraints, "constraint-rm", &self.constraint_rm, |gone, old| gone == old, ToString::to_string)?;
        add(&mut placement.constraints, &self.constraint_add, |a, b| a == b);
        take(&mut placement.preferences, "placement-pref-rm", &self.placement_pref_rm, |gone, old| gone == old, String::clone)?;
        add(&mut placement.preferences, &self.placement_pref_add, |a, b| a == b);
        take(&mut placement.affinities, "affinity-rm", &self.affinity_rm, |gone, old| gone.target == old.target, ToString::to_string)?;
        add(&mut placement.affinities, &self.affinity_add, |a, b| a.target == b.target);
        let gone: Vec<String> = self.platform_rm.iter().map(platform_word).collect();
        take(&mut placement.platforms, "platform-rm", &gone, |gone, old| *gone == platform_word(old), platform_word)?;
        add(&mut placement.platforms, &self.platform_add, |a, b| a == b);
        take_keys(&mut task.generic, "generic-resource-rm", &self.generic_resource_rm)?;
        task.generic.extend(self.generic_resource_add.iter().cloned());
        Ok(())
    }
}

fn platform_word(platform: &Platform) -> String {
    format!("{}/{}", platform.os, platform.arch)
}

/// Puts `new` in: in the place of the same one, else at the end.
fn add<T: Clone>(list: &mut Vec<T>, new: &[T], same: impl Fn(&T, &T) -> bool) {
    for item in new {
        match list.iter_mut().find(|old| same(old, item)) {
            Some(old) => *old = item.clone(),
            None => list.push(item.clone()),
        }
    }
}

/// The label of `spread=LABEL`: docker's only strategy.
fn preference(text: &str) -> Result<String, String> {
    match text.split_once('=').map(|(strategy, label)| (strategy.trim(), label.trim())) {
        Some(("spread", label)) if !label.is_empty() => Ok(label.to_owned()),
        _ => Err(format!("`{text}` is not a placement preference: write it like spread=node.labels.zone")),
    }
}

fn affinity(text: &str) -> Result<Affinity, String> {
    text.parse().map_err(|error| format!("{error}: write it like service==db, service!=web:80 or node.labels.disk==ssd:20"))
}

fn ranking(text: &str) -> Result<Ranking, String> {
    match text {
        "spread" => Ok(Ranking::Spread),
        "binpack" => Ok(Ranking::Binpack),
        other => Err(format!("`{other}` is no ranking: use spread or binpack")),
    }
}

fn platform(text: &str) -> Result<Platform, String> {
    match text.split_once('/') {
        Some((os, arch)) if !os.is_empty() && !arch.is_empty() => Ok(Platform { os: os.to_owned(), arch: arch.to_owned() }),
        _ => Err(format!("`{text}` is not a platform: write it like linux/amd64")),
    }
}

fn generic(text: &str) -> Result<(String, u64), String> {
    let wrong = || format!("`{text}` is not a generic resource: write it like gpu=2");
    let (kind, count) = text.split_once('=').filter(|(kind, _)| !kind.trim().is_empty()).ok_or_else(wrong)?;
    let count = count.trim().parse().ok().filter(|count| *count > 0).ok_or_else(wrong)?;
    Ok((kind.trim().to_owned(), count))
}
