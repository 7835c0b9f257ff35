//! Validates the values of `EXPOSE`, `HEALTHCHECK` and `STOPSIGNAL` by Docker's rules.

use std::ops::RangeInclusive;
use std::time::Duration;

use cluster_types::duration;

use crate::image_config::Healthcheck;
use crate::instruction::Command;

/// The names of the Linux signals, without `SIG`.
const SIGNALS: [&str; 36] = [
    "ABRT", "ALRM", "BUS", "CHLD", "CLD", "CONT", "FPE", "HUP", "ILL", "INT", "IO", "IOT", "KILL", "PIPE", "POLL", "PROF", "PWR", "QUIT",
    "RTMAX", "RTMIN", "SEGV", "STKFLT", "STOP", "SYS", "TERM", "TRAP", "TSTP", "TTIN", "TTOU", "URG", "USR1", "USR2", "VTALRM", "WINCH",
    "XCPU", "XFSZ",
];

/// Accepts forms such as `SIGTERM`, `term`, `15` and `SIGRTMIN+3`.
pub(crate) fn check_signal(text: &str) -> Result<(), String> {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let is_up_to = |digits: &str, last: u8| digits.parse::<u8>().is_ok_and(|number| (1..=last).contains(&number));
    let offset = name.strip_prefix("RTMIN+").or_else(|| name.strip_prefix("RTMAX-"));
    if SIGNALS.contains(&name) || is_up_to(text, 64) || offset.is_some_and(|offset| is_up_to(offset, 15)) {
        return Ok(());
    }
    Err(format!("invalid signal: {text}: use a name such as SIGTERM, or a number from 1 to 64"))
}

/// Parses one word of `EXPOSE` into ports and their protocol. As in Docker, a host address and port
/// may precede the container's port, and have no effect.
pub(crate) fn ports(word: &str) -> Result<(RangeInclusive<u16>, String), String> {
    let container = word.rsplit(':').next().unwrap_or(word);
    let (range, protocol) = container.split_once('/').unwrap_or((container, ""));
    let protocol = if protocol.is_empty() { "tcp".to_owned() } else { protocol.to_ascii_lowercase() };
    if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
        return Err(format!("invalid protocol in {word}: expected tcp, udp or sctp"));
    }
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    match (first.parse::<u16>(), last.parse::<u16>()) {
        (Ok(first), Ok(last)) if first <= last => Ok((first..=last, protocol)),
        _ => Err(format!("invalid port {word}: expected a form such as 80, 80/udp or 8000-8010")),
    }
}

/// Builds a health check from the flags and the command of its instruction.
pub(crate) fn healthcheck(flags: &[(String, String)], command: Option<&Command>) -> Result<Healthcheck, String> {
    let test = match command {
        None => vec!["NONE".to_owned()],
        Some(Command::Exec(words)) => [&["CMD".to_owned()], words.as_slice()].concat(),
        Some(Command::Shell(text)) => vec!["CMD-SHELL".to_owned(), text.clone()],
    };
    let mut check = Healthcheck { test, ..Healthcheck::default() };
    for (flag, value) in flags {
        let time = || {
            let time = duration::parse(value).map_err(|error| format!("--{flag}: {error}"))?;
            if !time.is_zero() && time < Duration::from_millis(1) {
                return Err(format!("--{flag} cannot be less than 1ms"));
            }
            i64::try_from(time.as_nanos()).map_err(|_| format!("--{flag}: {value} is too long"))
        };
        let count = || value.parse::<u32>().map(i64::from).map_err(|_| format!("--{flag}: {value} is not a number of 0 or more"));
        match flag.as_str() {
            "interval" => check.interval = time()?,
            "timeout" => check.timeout = time()?,
            "start-period" => check.start_period = time()?,
            "start-interval" => check.start_interval = time()?,
            "retries" => check.retries = count()?,
            other => return Err(format!("unknown flag for HEALTHCHECK: --{other}")),
        }
    }
    Ok(check)
}
