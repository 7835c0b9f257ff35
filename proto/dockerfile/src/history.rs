//! What stands in an image's history for each instruction, in the words of docker's builder: tools read them.

use crate::instruction::Transfer;
use crate::settings::Healthcheck;

/// Values of arguments with such names are not for everybody who has the image.
const PRIVATE: [&str; 5] = ["TOKEN", "PASSWORD", "PASSWD", "SECRET", "KEY"];

/// `A=1 B=2` behind the name of an instruction.
pub(crate) fn pairs<'a>(name: &str, pairs: impl IntoIterator<Item = &'a (String, String)>) -> String {
    pairs.into_iter().fold(name.to_owned(), |text, (key, value)| format!("{text} {key}={value}"))
}

/// Arguments as they are known from here on.
pub(crate) fn arguments(arguments: &[(String, Option<String>)]) -> String {
    let shown = |(name, value): &(String, Option<String>)| match value {
        Some(value) => format!(" {name}={}", masked(name, value)),
        None => format!(" {name}"),
    };
    format!("ARG{}", arguments.iter().map(shown).collect::<String>())
}

/// A command that ran, with the arguments that it knew.
pub(crate) fn run(arguments: &[(String, String)], command: &[String]) -> String {
    let known = arguments.iter().map(|(name, value)| format!("{name}={} ", masked(name, value))).collect::<String>();
    let known = if arguments.is_empty() { known } else { format!("|{} {known}", arguments.len()) };
    format!("RUN {known}{} # buildkit", command.join(" "))
}

fn masked<'a>(name: &str, value: &'a str) -> &'a str {
    let name = name.to_ascii_uppercase();
    if PRIVATE.iter().any(|word| name.contains(word)) { "***" } else { value }
}

/// `CMD ["a" "b c"]`.
pub(crate) fn quoted(name: &str, words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(|word| format!("{word:?}").replace("\\'", "'")).collect();
    format!("{name} [{}]", words.join(" "))
}

/// `EXPOSE [80/tcp]`.
pub(crate) fn listed<'a>(name: &str, words: impl IntoIterator<Item = &'a String>) -> String {
    format!("{name} [{}]", words.into_iter().cloned().collect::<Vec<_>>().join(" "))
}

/// `sources` and `target` with their variables replaced.
pub(crate) fn transfer(transfer: &Transfer, owner: Option<&String>, mode: Option<&String>, sources: &[String], target: &str) -> String {
    let mut text = if transfer.is_add { "ADD" } else { "COPY" }.to_owned();
    let parents = transfer.flags.iter().any(|(name, value)| name == "parents" && value == "true").then(String::new);
    for (flag, value) in [("--chown=", owner), ("--chmod=", mode), ("--parents", parents.as_ref())] {
        text.extend(value.map(|value| format!(" {flag}{value}")));
    }
    format!("{text} {} {target} # buildkit", sources.join(" "))
}

/// `HEALTHCHECK {Test:[CMD a] Interval:5s …}`.
pub(crate) fn healthcheck(check: &Healthcheck) -> String {
    let Healthcheck { test, interval, timeout, start_period, start_interval, retries } = check;
    let [interval, timeout, period, start] = [interval, timeout, start_period, start_interval].map(|time| duration(*time));
    let test = test.join(" ");
    format!(
        "HEALTHCHECK {{Test:[{test}] Interval:{interval} Timeout:{timeout} StartPeriod:{period} StartInterval:{start} Retries:{retries}}}"
    )
}

/// Nanoseconds as Go writes them: `1m0s`, `500ms`.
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
