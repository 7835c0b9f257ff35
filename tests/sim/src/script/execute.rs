//! Executes script commands and formats their outcomes.

use std::sync::Arc;

use cluster_decide::planning::revision;
use cluster_decide::services::rebalance;
use cluster_decide::validate;
use cluster_state::View;
use cluster_types::{
    Author, Change, EntryMode, FileKind, Node, NodeSpec, NodeStatus, NodeStep, Object, RequestId, Service, ServiceId, ServiceSpec,
    ServiceStep, TaskState,
};

use super::command::Command;
use super::scripted_cluster::ScriptedCluster;
use super::{agents, options, stack, summary};
use crate::client::FileAction;
use crate::leader::{resolved, value_changes};

/// Executes a command. A rejection by the cluster is an outcome, not an error.
pub(super) fn execute(stage: &mut ScriptedCluster, command: Command) -> Result<Vec<String>, String> {
    match command {
        Command::Tick(turns) => stage.tick(turns).map(or_nothing),
        Command::Settle => stage.settle().map(or_nothing),
        Command::Wait(time) => stage.wait(time).map(or_nothing),
        Command::Nodes(count, labels) => stage.join(count, &labels).map(|()| Vec::new()),
        Command::Tasks(name) => Ok(summary::tasks(&stage.view(), &*stage.service(&name)?)),
        Command::Rebalance => run_rebalance(stage).map(or_nothing),
        Command::Plan(name, images) => stack::plan(stage, &name, &images).map(or_nothing),
        Command::Deploy(name, images) => stack::deploy(stage, &name, &images).map_or_else(refused, |()| Ok(stage.changed_lines())),
        Command::Apply => stack::apply(stage).map_or_else(refused, |()| Ok(stage.changed_lines())),
        Command::File(kind, name, text) => write(stage, (kind, &name), text).map_or_else(refused, |()| Ok(stage.changed_lines())),
        other => {
            let change = change(stage, other)?;
            let refusal = validate_change(&change).and_then(|()| stage.propose(vec![change], EntryMode::Atomic)).err();
            refusal.map_or_else(|| Ok(stage.changed_lines()), refused)
        }
    }
}

fn refused(reason: String) -> Result<Vec<String>, String> {
    Ok(vec![format!("refused: {reason}")])
}

/// Creates a secret or config, or adds a version and updates the services that use it.
fn write(stage: &mut ScriptedCluster, value: (FileKind, &str), text: String) -> Result<(), String> {
    let is_new = stage.view().named_by_name(value.0.into(), value.1).is_none();
    let actions = if is_new { vec![FileAction::Create(text)] } else { vec![FileAction::Write(text, true), FileAction::Renew] };
    actions.iter().try_for_each(|action| {
        let view = stage.view();
        stage.propose(value_changes(&view, value, action, RequestId::from_bits(u128::from(view.index().0) << 64))?, EntryMode::Atomic)
    })
}

/// Replaces an empty outcome with a placeholder line.
fn or_nothing(story: Vec<String>) -> Vec<String> {
    if story.is_empty() { vec!["(nothing moves)".to_owned()] } else { story }
}

/// Returns the change that the control API would propose.
fn change(stage: &ScriptedCluster, command: Command) -> Result<Change, String> {
    match command {
        Command::Create(name, said) => {
            let id = ServiceId::from_bits(1 + stage.view().service_count() as u128);
            let mut spec = options::default_spec(&name);
            options::apply_all(&mut spec, &said)?;
            let spec = resolved(&stage.view(), &spec)?;
            Ok(Change::Create(Object::Service(Arc::new(Service::new(id, spec, Author::default())))))
        }
        Command::Update(name, said) => update_spec(&*stage.service(&name)?, |spec| {
            options::apply_all(spec, &said)?;
            *spec = resolved(&stage.view(), spec)?;
            Ok(())
        }),
        Command::Scale(name, count) => update_spec(&*stage.service(&name)?, |spec| scale(spec, count)),
        Command::Rollback(name) => roll_back(&stage.view(), &*stage.service(&name)?),
        Command::ControlUpdate(name, rollout_action) => {
            let service = stage.service(&name)?;
            Ok(Change::Service(service.id, ServiceStep::Control(service.spec_version, rollout_action)))
        }
        Command::Availability(name, availability) => {
            let mut node = Node::clone(&*stage.node(&name)?);
            node.spec = NodeSpec { availability, ..node.spec };
            Ok(Change::Update { expect: node.meta.version, object: Object::Node(Arc::new(node)) })
        }
        Command::Node(name, state) => {
            let status = NodeStatus { state, since: stage.now, ..NodeStatus::default() };
            Ok(Change::Node(stage.node(&name)?.id, NodeStep::Status(status)))
        }
        Command::Fail(name, slot) => fail(stage, &name, slot),
        told => Err(format!("{told:?} does not correspond to a single change")),
    }
}

/// Validates the service spec in a change.
fn validate_change(change: &Change) -> Result<(), String> {
    let (Change::Create(Object::Service(service)) | Change::Update { object: Object::Service(service), .. }) = change else {
        return Ok(());
    };
    validate::service(&service.spec).first().map_or(Ok(()), |problem| Err(problem.to_string()))
}

fn update_spec(service: &Service, change: impl FnOnce(&mut ServiceSpec) -> Result<(), String>) -> Result<Change, String> {
    let mut spec = ServiceSpec::clone(&service.spec);
    change(&mut spec)?;
    let object = Object::Service(Arc::new(Service { spec: Arc::new(spec), ..service.clone() }));
    Ok(Change::Update { object, expect: service.meta.version })
}

fn scale(spec: &mut ServiceSpec, count: u64) -> Result<(), String> {
    spec.mode = spec.mode.scaled(count).ok_or("a global service cannot be scaled")?;
    Ok(())
}

fn roll_back(view: &View, service: &Service) -> Result<Change, String> {
    let to = revision::find(view, service, 0).ok_or("there is no earlier revision")?;
    let step = ServiceStep::RollBack { from: service.spec_version, to, author: Author::default() };
    Ok(Change::Service(service.id, step))
}

fn fail(stage: &ScriptedCluster, name: &str, slot: u64) -> Result<Change, String> {
    let (view, service) = (stage.view(), stage.service(name)?);
    let task = view.tasks_of_slot(service.id, slot).find(|task| task.should_run() && task.status.state == TaskState::Running);
    let report = task.and_then(|task| agents::report(task, TaskState::Failed, stage.now));
    report.ok_or_else(|| format!("task {name}.{slot} is not running"))
}

fn run_rebalance(stage: &mut ScriptedCluster) -> Result<Vec<String>, String> {
    let view = stage.view();
    let moves = rebalance::plan(&view, stage.now, None);
    let host = |id| view.node(id).map_or("?", |node| node.description.hostname.as_str());
    let describe = |step: &rebalance::Move| {
        let (service, task) = (view.service(step.service)?, view.task(step.task)?);
        Some(format!("{} is to move from {} to {}", task.name(&service.spec.name), host(step.from), host(step.to)))
    };
    let told = moves.iter().filter_map(describe).collect();
    stage.propose(moves.iter().map(rebalance::Move::change).collect(), EntryMode::Each)?;
    Ok(told)
}
