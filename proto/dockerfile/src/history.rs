//! Formats the image history entry of each instruction. The text matches BuildKit's, because tools
//! parse it.

use crate::image_config::Healthcheck;
use crate::instruction::CopyInstruction;
use crate::quote::redact_credentials;

/// The value of a build argument is masked if its name contains one of these words, because anyone
/// with the image can read its history.
const SENSITIVE_NAME_PARTS: [&str; 5] = ["TOKEN", "PASSWORD", "PASSWD", "SECRET", "KEY"];

/// Formats an instruction with key-value pairs, such as `ENV A=1 B=2`.
pub(crate) fn pairs<'a>(name: &str, pairs: impl IntoIterator<Item = &'a (String, String)>) -> String {
    pairs.into_iter().fold(name.to_owned(), |text, (key, value)| text + " " + key + "=" + value)
}

/// Formats an `ARG` instruction with the effective values.
pub(crate) fn arguments(arguments: &[(String, Option<String>)]) -> String {
    let shown = |(name, value): &(String, Option<String>)| match value {
        Some(value) => format!(" {name}={}", masked(name, value)),
        None => format!(" {name}"),
    };
    format!("ARG{}", arguments.iter().map(shown).collect::<String>())
}

/// Formats a `RUN` instruction with the build arguments in scope.
pub(crate) fn run(arguments: &[(String, String)], command: &[String]) -> String {
    let known = arguments.iter().map(|(name, value)| format!("{name}={} ", masked(name, value))).collect::<String>();
    let known = if arguments.is_empty() { known } else { format!("|{} {known}", arguments.len()) };
    format!("RUN {known}{} # buildkit", command.join(" "))
}

fn masked<'a>(name: &str, value: &'a str) -> &'a str {
    let name = name.to_ascii_uppercase();
    if SENSITIVE_NAME_PARTS.iter().any(|word| name.contains(word)) { "***" } else { value }
}

/// Formats an instruction with a quoted list, such as `CMD ["a" "b c"]`.
pub(crate) fn quoted(name: &str, words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(|word| format!("{word:?}").replace("\\'", "'")).collect();
    format!("{name} [{}]", words.join(" "))
}

/// Formats an instruction with an unquoted list, such as `EXPOSE [80/tcp]`.
pub(crate) fn listed<'a>(name: &str, words: impl IntoIterator<Item = &'a String>) -> String {
    format!("{name} [{}]", words.into_iter().cloned().collect::<Vec<_>>().join(" "))
}

/// Formats a `COPY` or `ADD` instruction. Variables in `sources` and `target` must already be
/// expanded.
pub(crate) fn transfer(
    transfer: &CopyInstruction,
    owner: Option<&String>,
    mode: Option<&String>,
    sources: &[String],
    target: &str,
) -> String {
    let mut text = if transfer.is_add { "ADD" } else { "COPY" }.to_owned();
    let parents = transfer.flags.iter().any(|(name, value)| name == "parents" && value == "true").then(String::new);
    for (flag, value) in [("--chown=", owner), ("--chmod=", mode), ("--parents", parents.as_ref())] {
        text.extend(value.map(|value| format!(" {flag}{value}")));
    }
    format!("{text} {} {target} # buildkit", redact_credentials(&sources.join(" ")))
}

/// Formats a health check, such as `HEALTHCHECK {Test:[CMD a] Interval:5s …}`.
pub(crate) fn healthcheck(check: &Healthcheck) -> String {
    let Healthcheck { test, interval, timeout, start_period, start_interval, retries } = check;
    let [interval, timeout, period, start] = [interval, timeout, start_period, start_interval].map(|time| duration(*time));
    let test = test.join(" ");
    format!(
        "HEALTHCHECK {{Test:[{test}] Interval:{interval} Timeout:{timeout} StartPeriod:{period} StartInterval:{start} Retries:{retries}}}"
    )
}

/// Formats nanoseconds like Go's `time.Duration`, such as `1m0s` or `500ms`.
fn duration(nanoseconds: i64) -> String {
    let part = |whole: i64, unit: i64| {
        let digits = format!("{}.{:09}", whole / unit, whole % unit * (1_000_000_000 / unit));
        digits.trim_end_matches('0').trim_end_matches('.').to_owned()
    };
    match nanoseconds {
        0 => "0s".to_owned(),
        small if small < 1_000 => format!("{small}ns"),
        small if small < 1_000_000 => format!("{}µs", part(small, 1_000)),
        small if small < 1_000_000_000 => format!("{}ms", part(small, 1_000_000)),
        long => {
            let (minutes, rest) = (long / 60_000_000_000, long % 60_000_000_000);
            let seconds = part(rest, 1_000_000_000);
            match (minutes / 60, minutes % 60) {
                (0, 0) => format!("{seconds}s"),
                (0, minutes) => format!("{minutes}m{seconds}s"),
                (hours, minutes) => format!("{hours}h{minutes}m{seconds}s"),
            }
        }
    }
}
