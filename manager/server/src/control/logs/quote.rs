//! Masks the log lines that a client quotes in a message. The managers do this, because a log outlives
//! its container, and with it the node's copy of the secrets.

use std::collections::{BTreeMap, BTreeSet};

use cluster_api::pb::{self, logs_response::Item};
use cluster_decide::queries::secret_values;
use cluster_state::View;
use cluster_trust::reason::{Cut, OutputMask};
use futures::StreamExt as _;

use crate::logs::{LogQuery, LogStream};

/// The rest of a longer line is left out.
const MAX_LINE_BYTES: usize = 1 << 20;

/// Returns the mask for the services whose logs a query reads.
pub(super) fn mask_for(view: &View, query: &LogQuery) -> OutputMask {
    let of_tasks = query.tasks.iter().filter_map(|task| view.spec_of(view.task(*task)?)).map(|spec| spec.name.as_str());
    let services = BTreeSet::from_iter(query.archives.iter().map(String::as_str).chain(of_tasks));
    OutputMask::new(secret_values::of_services(view, &services))
}

/// Masks the lines of a stream. The parts of a long line are joined first, because a secret may span two of them.
pub(super) fn masked(responses: LogStream, mask: OutputMask) -> LogStream {
    let mut unfinished = BTreeMap::<(String, bool), Vec<u8>>::new();
    let mut mask_line = move |line: pb::LogLine| {
        let source = (line.task.clone(), line.stderr);
        let mut text = unfinished.remove(&source).unwrap_or_default();
        text.extend(line.text.iter().take(MAX_LINE_BYTES.saturating_sub(text.len())));
        if line.partial {
            unfinished.insert(source, text);
            return None;
        }
        Some(pb::LogLine { text: mask.apply(&String::from_utf8_lossy(&text), Cut::Nowhere).into_bytes(), ..line })
    };
    let mask_response = move |response| {
        std::future::ready(match response {
            Ok(pb::LogsResponse { item: Some(Item::Line(line)) }) => {
                mask_line(line).map(|line| Ok(pb::LogsResponse { item: Some(Item::Line(line)) }))
            }
            other => Some(other),
        })
    };
    responses.filter_map(mask_response).boxed()
}
