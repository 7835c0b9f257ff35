//! Formats archived requests and their groups.

use cluster_api::pb;
use cluster_client::rfc3339;
use cluster_types::Timestamp;
use serde_json::{Value, json};

use super::output::Format;
use super::table::table;

/// Formats the requests of a report, or its groups by a field.
pub(crate) fn text(report: &pb::RequestReport, field: Option<&str>, format: Format) -> String {
    let (requests, groups) = (report.requests.iter(), report.groups.iter());
    match (format, field) {
        (Format::Json, _) => requests.map(request_json).chain(groups.map(group_json)).map(|object| format!("{object}\n")).collect(),
        (Format::Table, None) => {
            table(&["TIME", "STATUS", "DURATION", "CLIENT", "REPLICA", "REQUEST"], &Vec::from_iter(requests.map(request_row)))
        }
        (Format::Table, Some(field)) => {
            table(&["REQUESTS", "ERRORS", "AVERAGE", "SLOWEST", &field.to_uppercase()], &Vec::from_iter(groups.map(group_row)))
        }
    }
}

/// Says what the output leaves out.
pub(crate) fn notes(report: &pb::RequestReport) -> Vec<String> {
    let pb::RequestReport { matched, missed, .. } = *report;
    let shown = report.groups.iter().fold(report.requests.len() as u64, |sum, group| sum.saturating_add(group.requests));
    let rest =
        (shown < matched).then(|| format!("note: this shows {shown} of {matched} matching requests; narrow the search, or raise --limit"));
    let gap = (missed > 0).then(|| format!("warning: {missed} requests of that time were not archived, because of a flood or a full disk"));
    rest.into_iter().chain(gap).collect()
}

fn millis(micros: u64) -> f64 {
    micros as f64 / 1e3
}

fn duration(micros: u64) -> String {
    if micros < 1_000_000 { format!("{:.1} ms", millis(micros)) } else { format!("{:.2} s", millis(micros) / 1e3) }
}

fn request_row(request: &pb::ArchivedRequest) -> Vec<String> {
    let pb::ArchivedRequest { at_ms, status, duration_us, method, host, path, client, replica, .. } = request.clone();
    vec![rfc3339(Timestamp(at_ms)), status.to_string(), duration(duration_us), client, replica, format!("{method} {host}{path}")]
}

fn request_json(request: &pb::ArchivedRequest) -> Value {
    json!({
        "Time": rfc3339(Timestamp(request.at_ms)), "Status": request.status, "DurationMs": millis(request.duration_us),
        "FirstByteMs": millis(request.first_byte_us), "Method": request.method, "Host": request.host, "Path": request.path,
        "ID": request.id, "Client": request.client, "Replica": request.replica, "Revision": request.revision,
        "Bytes": request.bytes, "Tries": request.tries,
    })
}

fn group_row(group: &pb::RequestGroup) -> Vec<String> {
    let pb::RequestGroup { key, requests, errors, total_us, max_us } = group.clone();
    vec![requests.to_string(), errors.to_string(), duration(total_us / requests.max(1)), duration(max_us), key]
}

fn group_json(group: &pb::RequestGroup) -> Value {
    json!({
        "Key": group.key, "Requests": group.requests, "Errors": group.errors,
        "AverageMs": millis(group.total_us / group.requests.max(1)), "SlowestMs": millis(group.max_us),
    })
}
