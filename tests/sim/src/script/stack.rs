//! Stack commands for scripts. As on a real manager, all services of a deployment change in one
//! entry.

use cluster_decide::planning::stack::{self, Baseline, Plan, StackService, StackSpec, StepAction};
use cluster_types::{Author, EntryMode, STACK_LABEL};

use super::command::Options;
use super::options;
use super::scripted_cluster::ScriptedCluster;

/// A planned stack, and the state that the plan was based on.
pub(super) struct Planned {
    desired: StackSpec,
    seen: Baseline,
}

/// Builds a stack from service names and their images.
fn desired_stack(name: &str, images: &Options) -> StackSpec {
    let service = |(service, image): &(String, String)| {
        let mut spec = options::default_spec(&format!("{name}-{service}"));
        spec.labels = [(STACK_LABEL.to_owned(), name.to_owned())].into();
        spec.task.container.image.clone_from(image);
        StackService { spec, networks: Vec::new(), keeps_scale: true, image_volumes: None, ..StackService::default() }
    };
    StackSpec { name: name.to_owned(), services: images.iter().map(service).collect(), ..StackSpec::default() }
}

fn decide(stage: &ScriptedCluster, desired: &StackSpec) -> Result<Plan, String> {
    let view = stage.view();
    let plan = stack::plan(&view, desired, &Author::default(), u128::from(view.index().0));
    plan.map_err(|problems| problems.first().map_or_else(String::new, ToString::to_string))
}

/// Saves a plan for `apply`, and returns its steps.
pub(super) fn plan(stage: &mut ScriptedCluster, name: &str, images: &Options) -> Result<Vec<String>, String> {
    let (desired, seen) = (desired_stack(name, images), Baseline::of(&stage.view(), name));
    let plan = decide(stage, &desired)?;
    stage.planned = Some(Planned { desired, seen });
    let word = |action: &StepAction| match action {
        StepAction::Create => "create",
        StepAction::Update(_) => "update",
        StepAction::Remove => "remove",
    };
    Ok(plan.steps.iter().map(|step| format!("{} {} {}", word(&step.action), step.noun, step.name)).collect())
}

pub(super) fn deploy(stage: &mut ScriptedCluster, name: &str, images: &Options) -> Result<(), String> {
    plan_and_propose(stage, &desired_stack(name, images))
}

/// Deploys the last plan, unless the stack has changed since it was made.
pub(super) fn apply(stage: &mut ScriptedCluster) -> Result<(), String> {
    let Planned { desired, seen } = stage.planned.take().ok_or("nothing is planned")?;
    match seen.changed_services(&stage.view(), &desired.name).as_slice() {
        [] => plan_and_propose(stage, &desired),
        changed => Err(format!("somebody else has changed {} since the plan was made", changed.join(", "))),
    }
}

fn plan_and_propose(stage: &mut ScriptedCluster, desired: &StackSpec) -> Result<(), String> {
    let plan = decide(stage, desired)?;
    stage.propose(plan.changes, EntryMode::Atomic)
}
