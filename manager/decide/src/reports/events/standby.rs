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

fn succession(set: &StandbySet, succession: Succession, names: &NameCache) -> EventDetails {
    let to = names.node(set.pair.owner);
    let words = succession.describe(&names.node(succession.from), &to);
    let event = EventDetails::new("update", words).with("node", to).with("node.id", set.pair.owner);
    succession.lost_seconds().into_iter().fold(event, |event, seconds| event.with("lost_seconds", seconds))
}
