//! Validates health and readiness checks: their command and their durations.

use std::time::Duration;

use cluster_types::{ContainerSpec, HealthSpec, HealthTest};

use super::syntax;
use super::{Problems, duration};

/// The minimum interval and timeout. Docker allows 1 ms, which cannot be met in practice.
const MIN_DURATION: Duration = Duration::from_millis(10);
/// The maximum number of retries.
const MAX_RETRIES: u32 = 1_000;

pub(super) fn check(problems: &mut Problems, container: &ContainerSpec) {
    problems.within("health", |problems| spec(problems, &container.health));
    if let Some(readiness) = &container.readiness {
        problems.within("readiness", |problems| {
            spec(problems, readiness);
            if matches!(readiness.test, HealthTest::Inherit | HealthTest::None) {
                problems.add("test", "a command is required, because a readiness check cannot be inherited from the image");
            }
        });
    }
}

fn spec(problems: &mut Problems, spec: &HealthSpec) {
    match &spec.test {
        HealthTest::Inherit | HealthTest::None => {}
        HealthTest::Cmd(command) if command.first().is_none_or(String::is_empty) => problems.add("test", "a command is required"),
        HealthTest::CmdShell(line) if line.trim().is_empty() => {
            problems.add("test", "must not be empty: specify a command, or remove the check")
        }
        HealthTest::Cmd(words) if words.iter().any(|word| syntax::has_nul(word)) => problems.add("test", NUL_MESSAGE),
        HealthTest::CmdShell(line) if syntax::has_nul(line) => problems.add("test", NUL_MESSAGE),
        HealthTest::Cmd(_) | HealthTest::CmdShell(_) => {}
    }
    let times = [
        ("interval", spec.interval),
        ("timeout", spec.timeout),
        ("start_period", spec.start_period),
        ("start_interval", spec.start_interval),
    ];
    for (field, time) in times.into_iter().filter_map(|(field, time)| Some((field, time?))) {
        duration(problems, field, time);
        if !time.is_zero() && time < MIN_DURATION {
            problems.add(field, format!("must be at least {} ms, or 0 for the default", MIN_DURATION.as_millis()));
        }
    }
    if spec.retries.is_some_and(|retries| retries > MAX_RETRIES) {
        problems.add("retries", format!("must be at most {MAX_RETRIES}, or 0 for the default"));
    }
}

const NUL_MESSAGE: &str = "must not contain a NUL character";

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(container: &ContainerSpec) -> Vec<String> {
        let mut problems = Problems::default();
        check(&mut problems, container);
        problems.list.iter().map(ToString::to_string).collect()
    }

    fn shell(line: &str) -> HealthSpec {
        HealthSpec { test: HealthTest::CmdShell(line.to_owned()), ..HealthSpec::default() }
    }

    #[test]
    fn valid_health_checks_are_accepted() {
        let health = HealthSpec { interval: Some(Duration::from_millis(10)), timeout: Some(Duration::ZERO), ..shell("true") };
        assert_eq!(problems(&ContainerSpec { health, readiness: Some(shell("true")), ..ContainerSpec::default() }), [] as [&str; 0]);
    }

    #[test]
    fn each_problem_names_its_field() {
        let health = HealthSpec { test: HealthTest::Cmd(Vec::new()), interval: Some(Duration::from_millis(1)), ..HealthSpec::default() };
        let readiness = Some(HealthSpec { retries: Some(1_001), ..HealthSpec::default() });
        let found = problems(&ContainerSpec { health, readiness, ..ContainerSpec::default() });
        let fields: Vec<_> = found.iter().map(|problem| problem.split(':').next().unwrap()).collect();
        assert_eq!(fields, ["health.test", "health.interval", "readiness.retries", "readiness.test"]);
        assert!(
            problems(&ContainerSpec { health: shell(" "), ..ContainerSpec::default() })[0].starts_with("health.test: must not be empty")
        );
        assert_eq!(problems(&ContainerSpec { health: shell("a\0b"), ..ContainerSpec::default() }).len(), 1);
    }
}
