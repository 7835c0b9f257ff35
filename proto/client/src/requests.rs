//! Searches the archives of requests on all nodes, and merges the results.

use std::collections::BTreeMap;

use cluster_api::pb;

use crate::{Client, Failure, call_with_timeout};

/// What all nodes have found.
#[derive(Debug, Default)]
pub struct FoundRequests {
    /// The sum of their reports. The requests are ordered by time, and the largest group is first.
    pub report: pb::RequestReport,
    /// For each node whose part is missing or incomplete, its host name and the reason.
    pub gaps: Vec<String>,
}

/// Runs a search. Its limit applies to the groups too.
pub async fn search(client: &Client, search: pb::RequestSearch) -> Result<FoundRequests, Failure> {
    let (limit, request) = (search.limit as usize, pb::UsageRequest { requests: Some(search), ..Default::default() });
    let mut responses = call_with_timeout(client.control().usage(request)).await?;
    let (mut sum, mut gaps, mut groups) = (pb::RequestReport::default(), Vec::new(), BTreeMap::new());
    while let Some(pb::UsageResponse { node_hostname: host, silent, requests, .. }) = responses.message().await? {
        let Some(report) = requests else {
            gaps.push(format!("{host} {silent}"));
            continue;
        };
        gaps.extend((!report.error.is_empty()).then(|| format!("{host}: {}", report.error)));
        sum.has_archive |= report.has_archive;
        (sum.matched, sum.missed) = (sum.matched.saturating_add(report.matched), sum.missed.saturating_add(report.missed));
        sum.requests.extend(report.requests);
        report.groups.into_iter().for_each(|group| add(groups.entry(group.key.clone()).or_default(), group));
    }
    sum.requests.sort_by_key(|request| request.at_ms);
    sum.requests.drain(..sum.requests.len().saturating_sub(limit));
    sum.groups.extend(groups.into_values());
    sum.groups.sort_by_key(|group| std::cmp::Reverse(group.requests));
    sum.groups.truncate(limit);
    Ok(FoundRequests { report: sum, gaps })
}

fn add(sum: &mut pb::RequestGroup, group: pb::RequestGroup) {
    *sum = pb::RequestGroup {
        key: group.key,
        requests: sum.requests.saturating_add(group.requests),
        errors: sum.errors.saturating_add(group.errors),
        total_us: sum.total_us.saturating_add(group.total_us),
        max_us: sum.max_us.max(group.max_us),
    };
}
