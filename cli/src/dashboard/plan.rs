//! Plans and differences as the pages show them: in the words of a Compose file, and without the values of variables.

use cluster_api::pb;
use cluster_api::pb::stack_step::Deed;
use cluster_client::Failure;
use cluster_types::variable;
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
        let action = match step.deed() {
            Deed::Create => "create",
            Deed::Update => "update",
            Deed::Remove => "remove",
        };
        json!({ "Action": action, "Kind": step.noun, "Name": step.name, "Changes": fields(&step.fields) })
    };
    steps.iter().map(describe).collect()
}

pub(super) fn fields(changes: &[pb::FieldChange]) -> Value {
    let describe = |change: &pb::FieldChange| {
        let key = compose_key(&change.field);
        let [before, after] = [&change.before, &change.after].map(|text| text.as_deref().map(|text| shown(&key, text)));
        let after = after.map(|after| if before.as_ref() == Some(&after) { after + " (changed)" } else { after });
        json!({ "Field": key, "Before": before, "After": after })
    };
    changes.iter().filter(|change| !BOOKKEEPING.iter().any(|label| change.field.contains(label))).map(describe).collect()
}

/// The managers reveal the values that a Compose file has in plain text, but the browser gets none.
fn shown(key: &str, text: &str) -> String {
    let mask = |entry: &str| {
        let (name, value) = entry.split_once('=').filter(|(name, _)| !name.contains(char::is_whitespace))?;
        let is_stored = variable::names_in(value).next().is_some_and(|stored| variable::placeholder(stored) == value);
        Some(if is_stored || value.starts_with("***") && value.len() <= "*** (changed)".len() {
            entry.to_owned()
        } else {
            format!("{name}=***")
        })
    };
    match key {
        "image" => short_pin(text),
        "environment" if text.contains('=') => Vec::from_iter(text.split(", ").filter_map(mask)).join(", "),
        "post_start" | "pre_stop" => text.split_once("env=").map_or_else(|| text.to_owned(), |(start, _)| format!("{start}env=***")),
        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_value_is_masked_too_and_bookkeeping_is_left_out() {
        let change = |field: &str, before: &str, after: &str| pb::FieldChange {
            field: field.to_owned(),
            before: Some(before.to_owned()),
            after: Some(after.to_owned()),
        };
        let changes = [
            change("task.container.env", "A=red, green, B=${stored:B}", "A=blue, B=${stored:B}"),
            change("labels[cluster.stack.deploy]", "1", "2"),
        ];
        let masked = "A=***, B=${stored:B}";
        assert_eq!(fields(&changes), json!([{ "Field": "environment", "Before": masked, "After": format!("{masked} (changed)") }]));
    }
}
