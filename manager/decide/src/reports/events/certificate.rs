//! Certificate events: issued, failed and removed.

use cluster_types::Certificate;

use super::EventDetails;

pub(super) fn describe(certificate: &Certificate, before: Option<&Certificate>, is_gone: bool) -> Option<EventDetails> {
    let (had, failed) = (before.and_then(|it| it.issued.as_ref()), before.and_then(|it| it.backoff.as_ref()));
    match (&certificate.issued, &certificate.backoff) {
        _ if is_gone => Some(EventDetails::new("remove", "removed")),
        (Some(issued), _) if had.is_none_or(|had| had.bundle != issued.bundle) => {
            Some(EventDetails::new(if had.is_some() { "update" } else { "create" }, format!("issued by {}", issued.signer)))
        }
        (_, Some(backoff)) if failed.is_none_or(|failed| failed.why != backoff.why) => Some(EventDetails::new("failed", &backoff.why)),
        _ => None,
    }
}
