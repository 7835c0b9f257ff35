//! Stack commands for scripts. As on a real manager, all services of a deployment change in one
//! entry.

use cluster_decide::stack::{self, Deed, Plan, ServiceWish, Wish};
use cluster_types::{Author, EntryMode, STACK_LABEL, Version};

use super::command::Options;
use super::options;
use super::stage::Stage;

/// A planned stack, and the index of the state that the plan was based on.
pub(super) struct Planned {
    wish: Wish,
    seen: Version,
}

/// Builds a stack from service names and their images.
fn wish(name: &str, images: &Options) -> Wish {
    let service = |(service, image): &(String, String)| {
        let mut spec = options::blank(&format!("{name}-{service}"));
        spec.labels = [(STACK_LABEL.to_owned(), name.to_owned())].into();
        spec.task.container.image.clone_from(image);
        ServiceWish { spec, networks: Vec::new(), keeps_scale: true, image_volumes: None }
    };
    Wish { name: name.to_owned(), services: images.iter().map(service).collect(), ..Wish::default() }
}

fn decide(stage: &Stage, wish: &Wish) -> Result<Plan, String> {
    let view = stage.view();
    let plan = stack::plan(&view, wish, &Author::default(), u128::from(view.index().0));
    plan.map_err(|problems| problems.first().map_or_else(String::new, ToString::to_string))
}

/// Saves a plan for `apply`, and returns its steps.
pub(super) fn plan(stage: &mut Stage, name: &str, images: &Options) -> Result<Vec<String>, String> {
    let (wish, seen) = (wish(name, images), stage.view().index());
    let plan = decide(stage, &wish)?;
    stage.planned = Some(Planned { wish, seen });
    let word = |deed: &Deed| match deed {
        Deed::Create => "create",
        Deed::Update(_) => "update",
        Deed::Remove => "remove",
    };
    Ok(plan.steps.iter().map(|step| format!("{} {} {}", word(&step.deed), step.noun, step.name)).collect())
}

pub(super) fn deploy(stage: &mut Stage, name: &str, images: &Options) -> Result<(), String> {
    carry_out(stage, &wish(name, images))
}

/// Deploys the last plan, unless the stack has changed since it was made.
pub(super) fn apply(stage: &mut Stage) -> Result<(), String> {
    let Planned { wish, seen } = stage.planned.take().ok_or("nothing is planned")?;
    match stack::changed_since(&stage.view(), &wish.name, seen).as_slice() {
        [] => carry_out(stage, &wish),
        changed => Err(format!("somebody else has changed {} since the plan was made", changed.join(", "))),
    }
}

fn carry_out(stage: &mut Stage, wish: &Wish) -> Result<(), String> {
    let plan = decide(stage, wish)?;
    stage.propose(plan.changes, EntryMode::Atomic)
}
