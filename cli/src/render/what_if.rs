//! Formats a prediction.

use std::collections::BTreeSet;

use cluster_api::pb;
use serde_json::{Value, json};

use super::sanitize::sanitize;
use super::table::table;

/// The number of hosts that a row names.
const MAX_HOSTS: usize = 8;

pub(crate) fn text(prediction: &pb::WhatIfResponse) -> String {
    let pb::WhatIfResponse { lost, like, loses_quorum, services, volumes, takeovers, rebalanced, settles } = prediction;
    let mut notes = Vec::from_iter((!lost.is_empty()).then(|| format!("Lost nodes: {}.", lost.join(", "))));
    notes.extend(
        (!like.is_empty())
            .then(|| format!("The new workers resemble {like}. `cluster rebalance` would move {rebalanced} more of the tasks to them.")),
    );
    notes.extend(loses_quorum.then(|| {
        "The managers would lose their quorum. The other hosts would keep their containers, but nothing could move or change.".to_owned()
    }));
    for service in services {
        notes.extend(
            service
                .waiting
                .iter()
                .map(|(reason, count)| format!("{} would have {count} pending: {}", service.name, reason.replace('\n', "; "))),
        );
    }
    notes.extend(
        takeovers.iter().map(|(name, host)| format!("The standby on {host} would take over the volume {name}, without its last writes.")),
    );
    notes.extend(volumes.iter().map(|volume| format!("The volume {} on {} would be unreachable.", volume.name, volume.hostname)));
    notes.extend((!settles).then(|| "The simulation did not reach a stable state, so this prediction is incomplete.".to_owned()));
    notes.push("Nothing was changed.".to_owned());
    let rows: Vec<_> = services.iter().map(row).collect();
    let moves = if rows.is_empty() {
        "No task would move.\n".to_owned()
    } else {
        table(&["SERVICE", "REPLICAS", "PENDING", "MOVES"], &rows) + "\n"
    };
    notes.iter().fold(moves, |text, note| format!("{text}{}\n", sanitize(note)))
}

fn row(pb::ServiceOutcome { name, before, after, waiting }: &pb::ServiceOutcome) -> Vec<String> {
    let hosts: BTreeSet<&String> = before.keys().chain(after.keys()).filter(|host| before.get(*host) != after.get(*host)).collect();
    let change = |host: &&String| {
        let [old, new] = [before, after].map(|counts| i128::from(counts.get(*host).copied().unwrap_or(0)));
        format!("{host} {:+}", new - old)
    };
    let more = (hosts.len() > MAX_HOSTS).then(|| format!("and {} more", hosts.len() - MAX_HOSTS));
    let moves: Vec<String> = hosts.iter().take(MAX_HOSTS).map(change).chain(more).collect();
    let [old, new, pending] = [before, after, waiting].map(|counts| counts.values().sum::<u64>());
    vec![name.clone(), format!("{old} -> {new}"), pending.to_string(), moves.join(", ")]
}

pub(crate) fn object(prediction: &pb::WhatIfResponse) -> Value {
    let service = |it: &pb::ServiceOutcome| json!({ "Name": it.name, "Before": it.before, "After": it.after, "Pending": it.waiting });
    let volume = |it: &pb::UnreachableVolume| json!({ "Name": it.name, "Node": it.hostname });
    json!({
        "Lost": prediction.lost,
        "Like": prediction.like,
        "LosesQuorum": prediction.loses_quorum,
        "Services": prediction.services.iter().map(service).collect::<Vec<_>>(),
        "UnreachableVolumes": prediction.volumes.iter().map(volume).collect::<Vec<_>>(),
        "Takeovers": prediction.takeovers,
        "Rebalanced": prediction.rebalanced,
        "Settles": prediction.settles,
    })
}
