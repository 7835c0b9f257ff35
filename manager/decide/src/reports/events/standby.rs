//! The events of a volume's standby: its placement, its lag, and the changes of the owner.

use cluster_types::Named;
use cluster_types::standby::{Phase, Stage, StandbySet, Succession};

use super::{EventDetails, NameCache};

/// Returns the name of the set's first volume, and the event.
pub(super) fn describe(set: &StandbySet, before: Option<&Named>, names: &NameCache) -> Option<(String, Option<EventDetails>)> {
    let before = before?.content.standby()?;
    let standby = set.pair.standby.map(|node| names.node(node)).unwrap_or_default();
    let words = match (set.stage, set.pair.phase) {
        (Stage::Promoting, _) if set.succession != before.succession => {
            return Some((set.volumes.keys().next()?.clone(), Some(succession(set, set.succession?, names))));
        }
        (Stage::Ended { .. }, _) if !before.has_ended() => "is no longer replicated".to_owned(),
        (Stage::Switching(_), _) if set.stage != before.stage => "is being converted, so its tasks are stopped".to_owned(),
        (Stage::Ready, _) if set.pair.standby.is_some() && set.pair.standby != before.pair.standby => {
            format!("gets a standby on {standby}")
        }
        (Stage::Ready, Phase::HandingOver) if before.pair.phase != Phase::HandingOver => format!("is being handed over to {standby}"),
        (Stage::Ready, Phase::Serving) if !before.pair.is_settled() => format!("stays on {}", names.node(set.pair.owner)),
        (Stage::Ready, _) if set.is_current() && !before.is_current() => format!("has a current standby on {standby}"),
        (Stage::Ready, _) if !set.is_current() && before.is_current() => format!("no longer has a current standby: it is {}", set.state()),
        _ => return None,
    };
    Some((set.volumes.keys().next()?.clone(), Some(EventDetails::new("update", words))))
}

fn succession(set: &StandbySet, Succession { from, is_handover, lag, .. }: Succession, names: &NameCache) -> EventDetails {
    let (from, to) = (names.node(from), names.node(set.pair.owner));
    // The owner reports its lag once per second.
    let seconds = if is_handover { Some(0) } else { lag.map(|lag| lag.as_secs() + 2) };
    let words = match seconds {
        Some(0) => format!("was handed over from {from} to {to} without a loss"),
        Some(seconds) => format!(
            "was taken over by {to}, which lacks up to {seconds} s of writes from before {from} fell silent, and any that {from} made \
             in the 10 s after that"
        ),
        None => format!("was taken over by {to}, which lacks the last writes on {from}; their span is unknown"),
    };
    let event = EventDetails::new("update", words).with("node", to).with("node.id", set.pair.owner);
    seconds.into_iter().fold(event, |event, seconds| event.with("lost_seconds", seconds))
}
