//! The events of releases, previews and adoptions. They have the name of their stack.

use cluster_types::adoption::Adoption;
use cluster_types::release::{Preview, ReleaseState};
use cluster_types::{Named, Version};

use super::{EventDetails, reason_suffix};

pub(super) fn describe(named: &Named, before: Option<&Named>, is_gone: bool) -> Option<EventDetails> {
    let (release, before) = (named.content.release()?, before.and_then(|named| named.content.release()));
    let (number, result) = (release.number, &release.result);
    // A release is complete once its specs have been recorded, later in the log entry that creates it.
    let told = match before.map(|before| before.decided).unwrap_or_default() {
        decided if is_gone || decided == release.decided => return None,
        decided if decided == Version::default() => {
            let commit = if release.commit.is_empty() { String::new() } else { format!(" of {:.12}", release.commit) };
            EventDetails::new("create", format!("{number} started: {}{commit}{}", release.origin, reason_suffix(&named.author.message)))
                .with("by", &named.author.by)
        }
        _ if result.state == ReleaseState::Succeeded => EventDetails::new("complete", format!("{number} succeeded")),
        _ => {
            let state = if result.state == ReleaseState::Undoing { "is being undone" } else { result.state.outcome().word() };
            let action = if matches!(result.state, ReleaseState::Undone | ReleaseState::Superseded) { "update" } else { "fail" };
            EventDetails::new(action, format!("{number} {state}{}", reason_suffix(&result.reason)))
        }
    };
    Some(told.with("release", number).with("state", result.state.outcome().word()))
}

pub(super) fn describe_preview(preview: &Preview, before: Option<&Preview>, is_gone: bool) -> Option<EventDetails> {
    match before {
        _ if is_gone => Some(EventDetails::new("remove", "removed with its data")),
        None => Some(EventDetails::new("create", format!("created for {}", preview.project))),
        Some(before) => (preview.is_closing && !before.is_closing).then(|| EventDetails::new("update", "is being removed")),
    }
}

/// The reasons for failures are left out. They may quote Docker's settings, which only operators may see.
pub(super) fn describe_adoption(adoption: &Adoption, before: Option<&Adoption>) -> Option<EventDetails> {
    let step = adoption.step.word();
    before
        .is_none_or(|before| before.step != adoption.step)
        .then(|| EventDetails::new("update", format!("reached {step}")).with("step", step))
}
