//! Formats errors: `error[E0501]: message`, followed by the causes and the suggested fixes.

use cluster_client::{Cause, Failure};

use super::color::Colors;
use super::sanitize::sanitize;
use crate::spec::field::flag;

/// Formats a failure as newline-terminated lines.
pub(crate) fn error(failure: &Failure, paint: Colors) -> String {
    let label = failure.code.as_ref().map_or_else(|| "error".to_owned(), |code| format!("error[{code}]"));
    let (what, causes) = message_and_causes(failure);
    let mut what = what.lines();
    let mut text = format!("{}: {}\n", paint.error(&label), sanitize(what.next().unwrap_or_default()));
    what.for_each(|line| text.push_str(&format!("  {}\n", sanitize(line))));
    push_section(&mut text, "cause:", &causes);
    push_section(&mut text, "fix:", &failure.fixes);
    for line in failure.note.iter().flat_map(|note| note.lines()) {
        text.push_str(&format!("  {}\n", sanitize(line)));
    }
    text
}

/// Returns the message and the causes. Each invalid spec field is shown as the flag that sets it.
/// If the only cause is one invalid field, that cause becomes the message.
pub(crate) fn message_and_causes(failure: &Failure) -> (String, Vec<String>) {
    let words = |cause: &Cause| match cause {
        Cause::Message(words) | Cause::Present(words) => words.clone(),
        Cause::Field(problem) => format!("{}: {}", flag(&problem.field), problem.reason),
    };
    let mut causes: Vec<String> = failure.causes.iter().map(words).collect();
    match failure.causes.as_slice() {
        [Cause::Field(_)] => (causes.remove(0), causes),
        [Cause::Field(_), ..] => (format!("{} settings are invalid", causes.len()), causes),
        _ => (failure.what.clone(), causes),
    }
}

fn push_section(text: &mut String, label: &str, lines: &[String]) {
    let label = std::iter::once(label).chain(std::iter::repeat(""));
    for (label, line) in label.zip(lines.iter().flat_map(|line| line.lines())) {
        text.push_str(&format!("  {label:<6} {}\n", sanitize(line)));
    }
}
