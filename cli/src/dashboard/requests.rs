//! Searches the archived requests of a service.

use axum::Json;
use axum::extract::{Path, Query};
use cluster_api::pb;
use cluster_client::requests::{self, FoundRequests};
use serde::Deserialize;
use serde_json::json;

use super::User;
use super::error::JsonResult;

const MAX_ROWS: u32 = 200;

/// The query string of a search. Times are in milliseconds.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Search {
    since: u64,
    until: Option<u64>,
    /// A status, or the first digit of a class.
    status: Option<u32>,
    slower: u64,
    path: String,
    group: String,
}

pub(super) async fn search(user: User, Path(service): Path<String>, Query(search): Query<Search>) -> JsonResult {
    let search = pb::RequestSearch {
        service,
        since_ms: search.since,
        until_ms: search.until,
        statuses: Vec::from_iter(search.status),
        slower_than_us: search.slower.saturating_mul(1_000),
        path_prefix: search.path,
        group_by: search.group,
        limit: MAX_ROWS,
    };
    let FoundRequests { report, gaps } = requests::search(&user.reader(), search).await?;
    let seconds = |micros: u64| micros as f64 / 1e6;
    let request = |it: &pb::ArchivedRequest| {
        json!({
            "Time": it.at_ms, "Status": it.status, "Seconds": seconds(it.duration_us), "Method": it.method, "Host": it.host,
            "Path": it.path, "Client": it.client, "Replica": it.replica,
        })
    };
    let group = |it: &pb::RequestGroup| {
        json!({
            "Key": it.key, "Requests": it.requests, "Errors": it.errors,
            "AverageSeconds": seconds(it.total_us / it.requests.max(1)), "SlowestSeconds": seconds(it.max_us),
        })
    };
    Ok(Json(json!({
        "Requests": Vec::from_iter(report.requests.iter().rev().map(request)),
        "Groups": Vec::from_iter(report.groups.iter().map(group)),
        "Matched": report.matched,
        "Missed": report.missed,
        "Gaps": gaps,
    })))
}
