//! Plans and differences as the pages show them: in the words of a Compose file. The callers mask all variables.

use cluster_api::pb;
use cluster_api::pb::stack_step::Action;
use cluster_client::Failure;
use serde_json::{Value, json};

use super::socket::Output;
use crate::render::row::short_pin;
use crate::render::stack::compose_key;

/// The starts of the labels that a deploy sets for itself.
const BOOKKEEPING: [&str; 2] = ["cluster.stack.", "com.docker.stack."];

/// Returns whether a plan may be applied. Without an `approved` plan, it sends the plan to the page instead.
pub(super) async fn is_approved(planned: &pb::DeployStackResponse, approved: Option<Value>, output: &Output) -> Result<bool, Failure> {
    let plan = json!({ "Origin": planned.origin, "Steps": steps(&planned.steps), "Notes": planned.notes, "Warnings": planned.warnings });
    let Some(approved) = approved else {
        output.json(json!({ "Plan": plan })).await;
        return Ok(false);
    };
    if ["Origin", "Steps"].iter().any(|key| approved[key] != plan[key]) {
        return Err(Failure::usage("the plan has changed since you saw it, so nothing was deployed").fix("show the plan again"));
    }
    Ok(true)
}

pub(super) fn steps(steps: &[pb::StackStep]) -> Value {
    let describe = |step: &pb::StackStep| {
        let action = match step.action() {
            Action::Create => "create",
            Action::Update => "update",
            Action::Remove => "remove",
        };
        json!({ "Action": action, "Kind": step.noun, "Name": step.name, "Changes": fields(&step.fields), "Safety": step.safety })
    };
    steps.iter().map(describe).collect()
}

pub(super) fn fields(changes: &[pb::FieldChange]) -> Value {
    let describe = |change: &pb::FieldChange| {
        let key = compose_key(&change.field);
        let shown = |text: &String| if key == "image" { short_pin(text) } else { text.clone() };
        let (before, after) = (change.before.as_ref().map(shown), change.after.as_ref().map(shown));
        json!({ "Field": key, "Before": before, "After": after })
    };
    changes.iter().filter(|change| !BOOKKEEPING.iter().any(|label| change.field.contains(label))).map(describe).collect()
}
