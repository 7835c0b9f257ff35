//! Requests the diagnosis of one subject, and adds the containers' last lines and the failing paths.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_api::pb::logs_response::Item;
use cluster_api::{ApiError, pb};
use cluster_diagnosis::phrases::list;
use cluster_diagnosis::{Finding, FindingKind, Focus, Severity};
use cluster_types::{TaskId, Timestamp};
use futures::future::join_all;

use super::address;
use super::findings::from_message;
use crate::{Client, Exit, Failure, ServiceView, UsagePoller, UsageSample, requests};

/// The number of findings for which logs are read, and the number of lines from each.
const MAX_LOGS: usize = 5;
const LOG_LINES: u64 = 10;
/// How long to wait for optional information from the nodes.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// Everything that was found out about a service, task or address.
#[derive(Debug, Clone, PartialEq)]
pub struct Investigation {
    /// The part of the service that the reference named.
    pub focus: Focus,
    /// The findings, the most important first. There is at least one.
    pub findings: Vec<Finding>,
    /// The scheduler's verdict on each node, and the status of each route.
    pub explained: pb::ExplainResponse,
    /// Whether the service runs one task on each node.
    pub is_global: bool,
}

/// Diagnoses what `reference` names: a service, a task, or a URL or host name that a service serves.
pub async fn investigate(client: &Client, reference: &str, now: Timestamp) -> Result<Investigation, Failure> {
    let services = client.all::<ServiceView>().await?;
    let (mut explained, focus, unmatched) = resolve(client, &services, reference).await?;
    let service = services.iter().find(|service| service.service.id.to_string() == explained.service).cloned();
    let service = service.ok_or_else(|| ApiError::not_found("service", &explained.service_name))?;
    // Without a leader, the nodes cannot be asked.
    let has_leader = client.exit() == Exit::Done;
    let ejections = if has_leader { read_ejections(client, &service).await } else { BTreeSet::new() };
    let mut findings = Vec::from_iter(explained.findings.drain(..).map(from_message));
    findings.splice(..0, unmatched);
    explained
        .routes
        .extend(ejections.iter().map(|(host, replica)| format!("on {host}: the router avoids {replica} because recent requests failed")));
    if has_leader {
        join_all(findings.iter_mut().take(MAX_LOGS).map(|finding| add_output(client, finding))).await;
        if let Some(finding) = findings.iter_mut().find(|finding| finding.kind == FindingKind::RequestsFailing) {
            finding.evidence.extend(failing_paths(client, service.name(), now).await);
        }
    }
    Ok(Investigation { focus, findings, explained, is_global: service.spec().mode.is_global() })
}

/// Returns the leader's findings about a service.
pub(crate) async fn findings_of(client: &Client, service: &str) -> Result<Vec<Finding>, Failure> {
    Ok(explain_part(client, service.to_owned(), &Focus::Service).await?.findings.into_iter().map(from_message).collect())
}

/// Resolves a reference. Text with a dot is a task if there is one with that name, and otherwise a
/// host name. The finding is present if no route matches the address.
async fn resolve(
    client: &Client,
    services: &[ServiceView],
    reference: &str,
) -> Result<(pb::ExplainResponse, Focus, Option<Finding>), Failure> {
    let explain = |reference: String| explain_part(client, reference, &Focus::Service);
    let is_url = reference.contains(['/', ':']);
    let is_service = services.iter().any(|service| service.name() == reference || service.service.id.to_string().starts_with(reference));
    if !is_url && !is_service && !reference.is_empty() {
        match client.tasks(pb::ListTasksRequest { reference: reference.to_owned(), ..Default::default() }).await {
            Ok(tasks) if tasks.len() == 1 => {
                return Ok((explain(tasks[0].task.id.to_string()).await?, Focus::Task(tasks[0].task.id), None));
            }
            Err(failure) if failure.exit == Exit::Unavailable => return Err(failure),
            Ok(_) | Err(_) => {}
        }
    }
    let is_task_name = reference.rsplit_once('.').is_some_and(|(name, slot)| slot.parse::<u64>().is_ok() && !name.contains('.'));
    if is_url || reference.contains('.') && !is_service && !is_task_name {
        return match address::find(services, reference) {
            Ok((service, focus)) => Ok((explain_part(client, service.service.id.to_string(), &focus).await?, focus, None)),
            // The manager accepts any address on the host of a route, and selects the closest route.
            Err(unmatched) => {
                let Ok(explained) = explain(reference.to_owned()).await else { return Err(unmatched) };
                let finding = unrouted(&explained.service_name, &unmatched);
                Ok((explained, Focus::Service, Some(finding)))
            }
        };
    }
    match explain(reference.to_owned()).await {
        Ok(explained) => Ok((explained, Focus::Service, None)),
        Err(failure) => Err(client.suggest::<ServiceView>(reference, failure).await),
    }
}

async fn explain_part(client: &Client, reference: String, focus: &Focus) -> Result<pb::ExplainResponse, Failure> {
    let route = if let Focus::Route(route) = focus { route.name() } else { String::new() };
    let port = if let Focus::Port(port) = focus { Some(port.published.into()) } else { None };
    client.read(client.control().explain(pb::ExplainRequest { reference, route, port })).await
}

/// Reports an address on the host of one of a service's routes that no route matches.
fn unrouted(service: &str, unmatched: &Failure) -> Finding {
    let summary = format!("The host has a route to {service}, but {}.", unmatched.what);
    Finding::new(FindingKind::RouteBlocked, Severity::Failing, service, summary).with_step("check the routes", "cluster route ls")
}

/// Returns the hosts whose routers have ejected a replica, each with that replica.
async fn read_ejections(client: &Client, service: &ServiceView) -> BTreeSet<(String, String)> {
    let mut sample = UsageSample::default();
    if !service.spec().routes.is_empty() {
        let request = UsagePoller::sample_routes(client, vec![service.name().to_owned()]);
        sample = tokio::time::timeout(NODE_TIMEOUT, request).await.unwrap_or_default();
    }
    let traffic = sample.nodes.iter().flat_map(|(node, _)| node.routes.iter().map(move |traffic| (&node.node_hostname, traffic)));
    traffic.flat_map(|(host, traffic)| traffic.ejected.iter().map(move |replica| (host.clone(), replica.clone()))).collect()
}

/// Names the paths of a service that have had the most server errors lately.
async fn failing_paths(client: &Client, service: &str, now: Timestamp) -> Option<String> {
    let (service, group_by, since_ms) = (service.to_owned(), "path".to_owned(), now.0.saturating_sub(5 * 60_000));
    let search = pb::RequestSearch { service, since_ms, statuses: vec![5], group_by, limit: 3, ..Default::default() };
    let groups = tokio::time::timeout(NODE_TIMEOUT, requests::search(client, search)).await.ok()?.ok()?.report.groups;
    let paths = list(groups.iter().map(|group| format!("{} ({})", group.key, group.requests)));
    (!groups.is_empty()).then(|| format!("The most server errors in the last 5 minutes were for {paths}."))
}

/// Fills in the last lines for a finding, or for its root cause, unless the task's status had them.
async fn add_output(client: &Client, finding: &mut Finding) {
    let finding = match finding {
        Finding { root_cause: Some(root), .. } => &mut **root,
        finding => finding,
    };
    if let Some(task) = finding.log_task.filter(|_| finding.output.is_empty()) {
        finding.output = tokio::time::timeout(NODE_TIMEOUT, read_last_lines(client, task)).await.ok().flatten().unwrap_or_default();
    }
}

async fn read_last_lines(client: &Client, task: TaskId) -> Option<String> {
    let request = pb::LogsRequest { reference: task.to_string(), tail: Some(LOG_LINES), masks_secrets: true, ..Default::default() };
    let mut responses = client.control().logs(request).await.ok()?.into_inner();
    let mut output = Vec::new();
    while let Some(response) = responses.message().await.ok()? {
        if let Some(Item::Line(line)) = response.item {
            output.extend_from_slice(&line.text);
            output.extend((!line.partial).then_some(b'\n'));
        }
    }
    Some(String::from_utf8_lossy(&output).into_owned())
}
