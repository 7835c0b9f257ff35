//! Converts a service's health check.

use cluster_types::{HealthSpec, HealthTest};

use crate::model::Healthcheck;

pub(super) fn health(check: Option<&Healthcheck>) -> HealthSpec {
    let Some(check) = check else { return HealthSpec::default() };
    let period = |period: Option<crate::ComposeDuration>| period.map(|period| period.0);
    HealthSpec {
        test: if check.disable { HealthTest::None } else { test(&check.test) },
        interval: period(check.interval),
        timeout: period(check.timeout),
        retries: check.retries.and_then(|retries| u32::try_from(retries).ok()),
        start_period: period(check.start_period),
        start_interval: period(check.start_interval),
    }
}

fn test(words: &[String]) -> HealthTest {
    match words.split_first() {
        None => HealthTest::Inherit,
        Some((kind, _)) if kind == "NONE" => HealthTest::None,
        Some((kind, rest)) if kind == "CMD-SHELL" => HealthTest::CmdShell(rest.join(" ")),
        Some((_, rest)) => HealthTest::Cmd(rest.to_vec()),
    }
}
