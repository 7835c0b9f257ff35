//! Answers the questions with which the leader collects evidence about a release.

use cluster_runtime::Runtime;
use cluster_types::evidence::{Quality, Question, Reply};

use crate::data_path::DataPath;
use crate::worker::last_lines;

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
            if runtime.activity(task).await.is_some_and(|activity| activity.is_asleep) {
                return Reply::Unavailable;
            }
            let Some(answer) = data_path.probe(address, &request).await else { return Reply::Unavailable };
            if answer.quality() <= Quality::ServerError && runtime.is_disk_full() {
                return Reply::Excused;
            }
            let output = if answer.quality() == Quality::Good { None } else { last_lines(runtime, task).await };
            Reply::Answer { answer, output: output.unwrap_or_default() }
        }
        Question::Traffic(queries) => Reply::Traffic(data_path.report_traffic(queries).await),
        Question::Changes { volumes, paths, since } => Reply::Changes(runtime.have_changed(&volumes, &paths, since).await),
    }
}
