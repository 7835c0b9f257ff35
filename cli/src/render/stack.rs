//! Formats the deployment plan of a stack.

use cluster_api::pb;
use cluster_api::pb::stack_step::Deed;

use super::row::short_pin;
use super::sanitize::sanitize;

/// Lists the resources that would change, with their changed fields.
pub(crate) fn plan(name: &str, planned: &pb::DeployStackResponse) -> String {
    if planned.steps.is_empty() {
        return format!("plan  {name}: no changes\n");
    }
    let count = |action: Deed| planned.steps.iter().filter(|step| step.deed() == action).count();
    let counts = [("to create", Deed::Create), ("to update", Deed::Update), ("to remove", Deed::Remove)];
    let counts: Vec<String> = counts
        .into_iter()
        .map(|(what, action)| (count(action), what))
        .filter(|(count, _)| *count > 0)
        .map(|(n, what)| format!("{n} {what}"))
        .collect();
    let mut lines = vec![format!("plan  {name}: {}", counts.join(", "))];
    for step in &planned.steps {
        let sign = match step.deed() {
            Deed::Create => '+',
            Deed::Update => '~',
            Deed::Remove => '-',
        };
        lines.push(format!("  {sign} {} {}", step.noun, step.name));
        lines.extend(step.fields.iter().map(field));
    }
    lines.iter().map(|line| format!("{}\n", sanitize(line).trim_end())).collect()
}

fn field(change: &pb::FieldChange) -> String {
    let side = |text: &Option<String>| text.as_deref().map_or_else(|| "(unset)".to_owned(), short_pin);
    format!("      {}: {} -> {}", change.field, side(&change.before), side(&change.after))
}
