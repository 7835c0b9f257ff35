//! Answers the questions with which the leader collects evidence about a release.

use std::net::SocketAddr;

use cluster_runtime::Runtime;
use cluster_types::Protocol;
use cluster_types::activity::Listeners;
use cluster_types::evidence::{Answer, ProbeRequest, Quality, Question, Reply};
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;

use crate::data_path::DataPath;
use crate::worker::last_lines;

/// The most ports that one probe tries if its own is 0.
const MAX_PROBED_PORTS: usize = 4;

/// Returns the reply to a question. Both are JSON, and a question that this version does not know has no answer.
pub(crate) async fn reply(runtime: &dyn Runtime, data_path: &dyn DataPath, question: &str) -> String {
    let reply = match serde_json::from_str(question) {
        Ok(question) => answer(runtime, data_path, question).await,
        Err(_) => Reply::Unavailable,
    };
    serde_json::to_string(&reply).unwrap_or_default()
}

async fn answer(runtime: &dyn Runtime, data_path: &dyn DataPath, question: Question) -> Reply {
    match question {
        Question::Probe { task, address, request } => {
            // A probe would wake the container, and keep it from ever sleeping.
            let activity = runtime.activity(task).await;
            if activity.as_ref().is_some_and(|activity| activity.is_asleep) {
                return Reply::Unavailable;
            }
            let answer = match address.port() {
                0 => probe_any_port(data_path, address, &request, activity.and_then(|it| it.listeners).unwrap_or_default()).await,
                _ => data_path.probe(address, &request).await,
            };
            let Some(answer) = answer else { return Reply::Unavailable };
            if answer.quality() <= Quality::ServerError && runtime.is_disk_full(task).await {
                return Reply::Excused;
            }
            let output = if answer.quality() == Quality::Good { None } else { last_lines(runtime, task).await };
            Reply::Answer { answer, output: output.unwrap_or_default() }
        }
        Question::Output(task) => Reply::Output(last_lines(runtime, task).await.unwrap_or_default()),
        Question::Traffic(queries) => Reply::Traffic(data_path.report_traffic(queries).await),
        Question::Changes { volumes, paths, since } => Reply::Changes(runtime.have_changed(&volumes, &paths, since).await),
    }
}

/// Probes a container whose spec names no port. The lowest of its ports that speaks HTTP gives the answer.
async fn probe_any_port(data_path: &dyn DataPath, address: SocketAddr, request: &ProbeRequest, listeners: Listeners) -> Option<Answer> {
    let ports = listeners.open.into_iter().filter(|(_, protocol)| *protocol == Protocol::Tcp).take(MAX_PROBED_PORTS);
    let mut probes = FuturesOrdered::from_iter(ports.map(|(port, _)| data_path.probe(SocketAddr::new(address.ip(), port), request)));
    let mut first = None;
    while let Some(answer) = probes.next().await {
        if let Answer::Status(_) = answer? {
            return answer;
        }
        first = first.or(answer);
    }
    first.or(Some(Answer::Refused))
}
