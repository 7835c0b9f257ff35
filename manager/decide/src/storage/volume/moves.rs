//! Checks whether volumes, and the tasks that use them, can move to a node. Called before anything
//! is stopped. The managers' I/O layer copies the data.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::host_use::{tying_path, untying_command};
use cluster_types::{Named, NamedContent, NamedId, Node, NodeId, NodeState, ServiceSpec, Task, Timestamp, Volume};

use crate::base::constraint::is_eligible;
use crate::queries::users::{bound_volumes, is_awaiting_start, services_using};
use crate::queries::volumes::hostname;
use crate::queries::{file_copies, host_ties};
use crate::schedule::{FilterFailure, failure_after_volume_move, wait_after_stop};

/// The reason why a move is impossible, and a remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MoveBlocker {
    /// The reason.
    pub why: String,
    /// The remedy.
    pub fix: String,
}

/// Returns the first reason why the volumes cannot move to `to`.
#[must_use]
pub fn find_blocker(view: &View, now: Timestamp, volumes: &[Arc<Named>], to: &Node) -> Option<MoveBlocker> {
    let names: Vec<&str> = volumes.iter().map(|named| named.name.as_str()).collect();
    let closed = (to.status.state != NodeState::Ready).then(|| MoveBlocker {
        why: format!("{} is {}", hostname(view, to.id), state(to.status.state)),
        fix: "check the nodes: cluster node ls".to_owned(),
    });
    let stays = || volumes.iter().find_map(|named| volume_blocker(view, named, to.id));
    let of_tasks = || tasks_using(view, volumes).find_map(|task| task_blocker(view, now, task, &names, to.id));
    let idle = || names.iter().flat_map(|name| services_using(view, name)).filter(|service| is_awaiting_start(service));
    closed.or_else(stays).or_else(of_tasks).or_else(|| idle().find_map(|service| idle_blocker(view, &service.spec, &names, to)))
}

/// Returns the tasks that currently use any of the volumes.
pub fn tasks_using<'v>(view: &'v View, volumes: &[Arc<Named>]) -> impl Iterator<Item = &'v Arc<Task>> {
    let ids: Vec<NamedId> = volumes.iter().map(|named| named.id).collect();
    let uses = move |task: &&Arc<Task>| task.volumes.iter().any(|volume| ids.contains(volume));
    view.tasks().filter(uses).filter(|task| task.should_run() && task.holds_resources())
}

/// Returns why a volume cannot move.
fn volume_blocker(view: &View, named: &Named, to: NodeId) -> Option<MoveBlocker> {
    let NamedContent::Volume(Volume { node, each_node, options, moving, pending, is_missing, .. }) = &named.content else { return None };
    let name = &named.name;
    let obstacle = |why: String, fix: String| Some(MoveBlocker { why: format!("volume {name} {why}"), fix });
    if *each_node {
        let fix = if file_copies::can_change_node(view, named) {
            format!("stop the service, back the volume up, and run: cluster volume restore --node {} {name}", hostname(view, to))
        } else {
            format!(
                "when both nodes have the volume, copy it: cluster volume export {name}@NODE | cluster volume import --replace --yes {name}@NODE"
            )
        };
        return obstacle("has a separate copy on each node".to_owned(), fix);
    }
    if !options.is_empty() {
        return obstacle(
            "has driver options, so the cluster does not manage its data".to_owned(),
            format!("show the options: cluster volume inspect {name}"),
        );
    }
    if pending.is_some() {
        return obstacle("is being restored".to_owned(), "wait for the restore to finish".to_owned());
    }
    if let Some(moving) = moving {
        return obstacle(format!("is already moving to {}", hostname(view, moving.to)), "wait for that move to finish".to_owned());
    }
    let Some(from) = *node else {
        return obstacle("has no data yet".to_owned(), "it will be created on the node of the first task that uses it".to_owned());
    };
    if *is_missing {
        return obstacle(format!("is missing on {}", hostname(view, from)), "see what to do: cluster status".to_owned());
    }
    if from == to {
        return obstacle(
            format!("is already on {}", hostname(view, to)),
            format!("choose another node: cluster volume move {name} --to NODE"),
        );
    }
    match view.node(from).map(|node| node.status.state) {
        Some(NodeState::Ready) => None,
        other => {
            let why = format!("is on {}, which is {}", hostname(view, from), other.map_or("gone", state));
            obstacle(why, "try again when that node is back online".to_owned())
        }
    }
}

/// Returns why a task could not follow its volumes.
fn task_blocker(view: &View, now: Timestamp, task: &Task, names: &[&str], to: NodeId) -> Option<MoveBlocker> {
    let spec = view.spec_of(task)?;
    let (name, host) = (task.name(&spec.name), hostname(view, to));
    if spec.mode.is_global() {
        let why = format!(
            "the volume is used by {name}, a global task that must stay on {}",
            task.node.map(|node| hostname(view, node)).unwrap_or_default()
        );
        return Some(MoveBlocker { why, fix: format!("remove the service first: cluster service rm {}", spec.name) });
    }
    if let Some(wait) = wait_after_stop(view, now, task) {
        return Some(MoveBlocker {
            why: format!("{name} uses the volume, and would not start again after the move: its replacement {wait}"),
            fix: format!("end that wait first, or roll back an update that is waiting: cluster why {}", spec.name),
        });
    }
    Some(match failure_after_volume_move(view, now, task, names, to)? {
        FilterFailure::Volume { volume, place } => MoveBlocker {
            why: format!("{name} also uses volume {volume}, which is on {place}"),
            fix: if view.volumes_named(&volume).any(|other| file_copies::is_changed(other)) {
                format!(
                    "stop the service, back that volume up, run `cluster volume restore --only --node {host} {volume}`, and repeat the move"
                )
            } else {
                format!("move them together: cluster volume move {} {volume} --to {host}", names.join(" "))
            },
        },
        FilterFailure::HostPath { path, place } => host_path_blocker(spec, &path, &place),
        refusal => MoveBlocker {
            why: format!("{name} uses the volume and cannot move with it: {host} {refusal}"),
            fix: format!("see which nodes could run it: cluster why {name}"),
        },
    })
}

/// Returns why a service that has no task now could not start after the move.
fn idle_blocker(view: &View, spec: &ServiceSpec, names: &[&str], to: &Node) -> Option<MoveBlocker> {
    let (name, host) = (&spec.name, &to.description.hostname);
    if !is_eligible(to, &spec.task.placement) {
        return Some(MoveBlocker {
            why: format!("{name} uses the volume and could no longer start: {host} does not satisfy its placement constraints"),
            fix: format!("choose another node, or change the constraints first: cluster service inspect --pretty {name}"),
        });
    }
    if let Some((path, node)) = tying_path(spec).zip(host_ties::own_node(view, spec, 1))
        && node != to.id
        && spec.settings.standbys.is_empty()
    {
        return Some(host_path_blocker(spec, path, &hostname(view, node)));
    }
    let (other, _, node) = bound_volumes(view, spec).find(|(other, _, node)| node.id != to.id && !names.contains(&other.name.as_str()))?;
    Some(MoveBlocker {
        why: format!("{name} also uses volume {}, which is on {}", other.name, node.description.hostname),
        fix: format!("move them together: cluster volume move {} {} --to {host}", names.join(" "), other.name),
    })
}

fn host_path_blocker(spec: &ServiceSpec, path: &str, place: &str) -> MoveBlocker {
    let name = &spec.name;
    MoveBlocker {
        why: format!("{name} also has data in {path} on {place}, which would stay behind"),
        fix: format!("scale {name} to 0, copy that path to the other host, run `{}`, and repeat the move", untying_command(name)),
    }
}

fn state(state: NodeState) -> &'static str {
    match state {
        NodeState::Unknown => "not connected yet",
        NodeState::Ready => "ready",
        NodeState::Disconnected => "disconnected",
        NodeState::Down => "down",
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::*;

    use super::*;
    use crate::testbed::{Testbed, node_id, spec, with_volume};

    #[test]
    fn blockers_of_a_volume_move_are_reported_before_any_task_stops() {
        let mut bed = Testbed::new(3);
        let mount = |name: &str| {
            let kind = MountKind::Volume(VolumeMount { name: name.to_owned(), ..VolumeMount::default() });
            Mount { kind, target: format!("/{name}"), read_only: false, sharing: Default::default() }
        };
        let mut spec = spec("db", 1);
        spec.task.container.mounts = vec![mount("data"), mount("logs")];
        let db = bed.create(1, spec);
        bed.settle();
        let home = bed.wanted(db)[0].node.unwrap();
        let to = node_id(home.bits() % 3 + 1);
        let why = |bed: &Testbed, names: &[&str], to: NodeId| {
            let view = bed.view();
            let volumes: Vec<Arc<Named>> = names.iter().flat_map(|name| view.volumes_named(name).cloned()).collect();
            find_blocker(&view, bed.now, &volumes, view.node(to).unwrap()).map(|found| found.why)
        };
        let (here, there) = (format!("node-{}", home.bits()), format!("node-{}", to.bits()));
        assert_eq!(why(&bed, &["data", "logs"], to), None);
        assert_eq!(why(&bed, &["data"], to), Some(format!("db.1 also uses volume logs, which is on {here}")));
        assert_eq!(why(&bed, &["data", "logs"], home), Some(format!("volume data is already on {here}")));
        bed.update(db, |spec| spec.task.placement.constraints = vec![format!("node.hostname=={here}").parse().unwrap()]);
        bed.settle();
        let refused =
            format!("db.1 uses the volume and cannot move with it: {there} does not satisfy the constraint node.hostname == {here}");
        assert_eq!(why(&bed, &["data", "logs"], to), Some(refused));
        bed.set_node(to.bits(), NodeState::Down);
        assert_eq!(why(&bed, &["data", "logs"], to), Some(format!("{there} is down")));
    }

    #[test]
    fn a_move_must_not_strand_a_scheduled_job_between_its_runs() {
        let mut bed = Testbed::new(3);
        let mut spec = with_volume("report", "data");
        spec.task.container.mounts.push(Mount { target: "/logs".to_owned(), ..with_volume("", "logs").task.container.mounts[0].clone() });
        spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
        spec.schedule = Some(Schedule { cron: "0 23 * * *".to_owned(), time_zone: "UTC".to_owned(), overlap: OverlapPolicy::Forbid });
        spec.task.placement.constraints = vec!["node.hostname!=node-3".parse().unwrap()];
        bed.create(1, spec);
        bed.create_volume(1, "data", 1);
        bed.create_volume(2, "logs", 1);
        bed.settle();
        let why = |names: &[&str], to| {
            let view = bed.view();
            let volumes: Vec<Arc<Named>> = names.iter().flat_map(|name| view.volumes_named(name).cloned()).collect();
            find_blocker(&view, bed.now, &volumes, view.node(node_id(to)).unwrap()).map(|found| found.why).unwrap_or_default()
        };
        assert_eq!([why(&["data", "logs"], 2), why(&["data"], 2)], ["", "report also uses volume logs, which is on node-1"]);
        assert!(why(&["data", "logs"], 3).ends_with("node-3 does not satisfy its placement constraints"));
    }

    #[test]
    fn a_move_must_not_stop_a_task_whose_replacement_waits_for_a_job() {
        let mut bed = Testbed::new(2);
        bed.create_volume(1, "data", 1);
        let app = bed.create(1, with_volume("app", "data"));
        bed.settle();
        let why = |bed: &Testbed| {
            let view = bed.view();
            find_blocker(&view, bed.now, &Vec::from_iter(view.volumes_named("data").cloned()), view.node(node_id(2)).unwrap())
                .map(|it| it.why)
        };
        assert_eq!(why(&bed), None);
        bed.update(app, |spec| {
            spec.task.container.image = "web:2".to_owned();
            spec.depends_on = vec![Dependency { service: "migrate".to_owned(), condition: DependencyCondition::Completed }];
        });
        bed.pass();
        assert!(why(&bed).unwrap().starts_with("app.1 uses the volume, and would not start again after the move"), "{:?}", why(&bed));
    }
}
