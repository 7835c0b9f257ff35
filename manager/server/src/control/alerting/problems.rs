//! Lists the current problems and the alerts.

use std::cell::LazyCell;

use cluster_api::{ApiError, pb};
use cluster_decide::reports::alerts;
use cluster_types::NamedKind;
use cluster_types::alert::Problem;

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
    let own = crate::scope::of(&view);
    let mut all = Vec::from_iter(outage.map(|outage| outage.problem().into()));
    all.extend(alerts::overview(&view, &core.readings(), core.clock.now()).into_iter().filter_map(|(mut problem, mut affected)| {
        affected.retain(|service, _| own.has_service(service));
        if !own.has_object(&problem.kind, &problem.name) {
            // The cause is outside the caller's stacks, and its description may name others that it affects.
            let service = affected.keys().next()?;
            let summary =
                if problem.kind == "node" { problem.summary } else { format!("{service} is affected by a problem of another stack") };
            let (kind, name) = ("service".to_owned(), service.clone());
            let (key, next) = (format!("service/{name}"), format!("cluster why {name}"));
            problem = Problem { key, kind, name, summary, details: Vec::new(), output: String::new(), next, ..problem };
        }
        let affected = affected.into_iter().take(MAX_AFFECTED).map(|(service, cause)| (service, cause.as_str().to_owned())).collect();
        Some(pb::Problem { affected, ..problem.into() })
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
