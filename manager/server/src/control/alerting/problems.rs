//! Lists the current problems and the alerts.

use std::cell::LazyCell;

use cluster_api::{ApiError, pb};
use cluster_decide::reports::alerts;
use cluster_types::NamedKind;

use crate::control::named;
use crate::core::{Core, Freshness};
use crate::watchdog;

/// The number of problems that certainly fit in a response.
const MAX_PROBLEMS: usize = 100;
/// The number of services that one problem lists.
const MAX_AFFECTED: usize = 100;

pub(super) async fn list(core: &Core, _: pb::ListProblemsRequest) -> Result<(pb::ListProblemsResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let outage =
        if freshness == Freshness::Stale || core.raft.progress().disk_full { Some(watchdog::describe_outage(core).await) } else { None };
    let mut all = Vec::from_iter(outage.map(|outage| outage.problem().into()));
    all.extend(alerts::overview(&view, &core.readings(), core.clock.now()).into_iter().map(|(problem, affected)| {
        let affected = affected.into_iter().take(MAX_AFFECTED).map(|(service, cause)| (service, cause.as_str().to_owned())).collect();
        pb::Problem { affected, ..problem.into() }
    }));
    Ok((pb::ListProblemsResponse { total: all.len() as u64, problems: all.into_iter().take(MAX_PROBLEMS).collect() }, freshness))
}

/// A stored alert has the text of its last announcement. An open one is listed with the current cause and advice.
pub(super) async fn list_alerts(core: &Core, request: pb::ListNamedRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    let (mut page, freshness) = named::list(core, NamedKind::Alert, request).await?;
    let (view, now) = (core.raft.view(), core.clock.now());
    let current = LazyCell::new(|| alerts::overview(&view, &core.readings(), now));
    for item in &mut page.items {
        let stored = view.named_by_name(NamedKind::Alert, &item.name).and_then(|named| named.content.alert());
        if let (Some(pb::named::Content::Alert(alert)), Some(stored)) = (&mut item.content, stored) {
            alert.is_silenced = alerts::is_silenced(&view, &stored.problem, now);
            if stored.resolved.is_none() {
                alert.problem = Some(alerts::as_of_now(&stored.problem, &current).into());
            }
        }
    }
    Ok((page, freshness))
}
