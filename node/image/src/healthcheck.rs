//! Parses the `Healthcheck` section of an image configuration, in Docker's format, when a container
//! is created from the image.

use std::time::Duration;

use cluster_types::{HealthSpec, HealthTest};
use serde::Deserialize;
use serde_json::Value;

/// The `Healthcheck` section. Docker omits unset fields or writes them as 0.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HealthcheckSection {
    #[serde(default)]
    test: Option<Vec<String>>,
    /// The interval in nanoseconds. The other durations use the same unit.
    #[serde(default)]
    interval: i64,
    #[serde(default)]
    timeout: i64,
    #[serde(default)]
    start_period: i64,
    #[serde(default)]
    start_interval: i64,
    #[serde(default)]
    retries: i64,
}

/// Parses the health check. Returns `None` if it is invalid, because a mistake there should not
/// prevent the image from running.
pub(crate) fn parse(section: &Value) -> Option<HealthSpec> {
    let section = HealthcheckSection::deserialize(section).ok()?;
    let time = |nanos: i64| u64::try_from(nanos).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos);
    Some(HealthSpec {
        test: parse_test(section.test.unwrap_or_default())?,
        interval: time(section.interval),
        timeout: time(section.timeout),
        retries: u32::try_from(section.retries).ok().filter(|retries| *retries > 0),
        start_period: time(section.start_period),
        start_interval: time(section.start_interval),
    })
}

fn parse_test(words: Vec<String>) -> Option<HealthTest> {
    let mut words = words.into_iter();
    let Some(kind) = words.next() else { return Some(HealthTest::Inherit) };
    match (kind.as_str(), words.collect::<Vec<_>>()) {
        ("NONE", _) => Some(HealthTest::None),
        ("CMD", command) if !command.is_empty() => Some(HealthTest::Cmd(command)),
        ("CMD-SHELL", line) if !line.is_empty() => Some(HealthTest::CmdShell(line.join(" "))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    #[test]
    fn docker_healthcheck_formats_are_parsed() {
        let full = json!({"Test": ["CMD", "/probe", "-q"], "Interval": 2_000_000_000_i64, "Timeout": 500_000_000, "Retries": 4,
                          "StartPeriod": 1_000_000_000, "StartInterval": 0});
        let read_full = parse(&full).unwrap();
        assert_eq!(read_full.test, HealthTest::Cmd(vec!["/probe".to_owned(), "-q".to_owned()]));
        assert_eq!((read_full.interval, read_full.timeout), (Some(Duration::from_secs(2)), Some(Duration::from_millis(500))));
        assert_eq!((read_full.retries, read_full.start_period, read_full.start_interval), (Some(4), Some(Duration::from_secs(1)), None));
        let test = |value| parse(&json!({ "Test": value })).map(|spec| spec.test);
        assert_eq!(
            test(json!(["CMD-SHELL", "curl -f localhost || exit 1"])),
            Some(HealthTest::CmdShell("curl -f localhost || exit 1".into()))
        );
        assert_eq!(
            (test(json!(["NONE"])), test(json!([])), test(json!(null))),
            (Some(HealthTest::None), Some(HealthTest::Inherit), Some(HealthTest::Inherit))
        );
    }

    #[test]
    fn a_malformed_healthcheck_is_ignored() {
        for section in
            [json!("x"), json!({"Test": ["CMD"]}), json!({"Test": ["WHAT", "x"]}), json!({"Test": "x"}), json!({"Interval": "5s"})]
        {
            assert_eq!(parse(&section), None, "{section}");
        }
        assert_eq!(parse(&json!({"Interval": -1, "Retries": -3})), Some(HealthSpec::default()));
    }

    proptest! {
        #[test]
        fn reading_never_panics(words: Vec<String>, nanos: i64, retries: i64) {
            let _ = parse(&json!({"Test": words, "Interval": nanos, "Timeout": nanos, "Retries": retries, "StartPeriod": nanos}));
        }
    }
}
