//! Converts `x-schedule`, which makes a service a recurring job, and `x-max-concurrent`.

use cluster_types::{OverlapPolicy, RestartCondition, Schedule, ServiceMode};

use super::Target;
use super::setting::{InvalidSetting, Setting, quote};
use crate::model::Dependency;

/// The reason why update settings have no effect on a job.
pub(super) const NO_UPDATES: &str = "the service is a job, and jobs have no rolling updates";
/// The number of retries of a scheduled run if the files set no restart policy. With unlimited
/// retries, a failing run would never end, and all later runs would be skipped.
const DEFAULT_RETRIES: u64 = 3;
/// The fields of a cron expression with their largest values. The first field is optional.
const CRON_FIELDS: [(&str, u64); 6] =
    [("second", 59), ("minute", 59), ("hour", 23), ("day of the month", 31), ("month", 12), ("day of the week", 7)];
const CRON_SHORTHANDS: [&str; 6] = ["@yearly", "@annually", "@monthly", "@weekly", "@daily", "@hourly"];

pub(super) fn schedule(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let entries = setting.entries("cron", &["time_zone", "overlap"])?;
    let time_zone = entries.get("time_zone").map(time_zone).transpose()?;
    let policies = [("forbid", OverlapPolicy::Forbid), ("replace", OverlapPolicy::Replace)];
    let overlap = entries.get("overlap").map(|overlap| overlap.one_of(&policies)).transpose()?;
    target.spec.schedule = Some(Schedule {
        cron: cron(entries.main)?,
        time_zone: time_zone.unwrap_or_else(|| "UTC".to_owned()),
        overlap: overlap.unwrap_or_default(),
    });
    target.spec.mode = match target.spec.mode {
        ServiceMode::Replicated { replicas } => ServiceMode::ReplicatedJob { max_concurrent: replicas, total: replicas },
        ServiceMode::Global => ServiceMode::GlobalJob,
        job @ (ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob) => job,
    };
    if target.spec.mode.tasks() == Some(0) {
        return Err(setting.invalid("the service has 0 replicas, so a run would start no task", "remove the replica count, or raise it"));
    }
    adapt_restart_policy(target);
    report_waiting_services(target, setting);
    Ok(())
}

/// Checks the form of a cron expression and the range of its numbers, so that the usual mistakes
/// get a source location. The managers have the complete parser.
fn cron(setting: &Setting) -> Result<String, InvalidSetting> {
    let help = "use the five fields minute, hour, day, month and weekday, such as \"0 3 * * *\", or six with seconds first";
    let text = setting.text(help)?;
    let fields: Vec<&str> = text.split_whitespace().collect();
    if CRON_SHORTHANDS.iter().any(|shorthand| shorthand.eq_ignore_ascii_case(text)) {
        return Ok(text.to_owned());
    }
    if !(5..=6).contains(&fields.len()) {
        return Err(setting.invalid(&format!("{} is not a cron expression", quote(text)), help));
    }
    for (field, (name, max)) in fields.iter().rev().zip(CRON_FIELDS.iter().rev()) {
        let values = field.split(',').map(|item| item.split(['/', '#']).next().unwrap_or_default());
        if values.flat_map(|range| range.split('-')).any(|value| value.parse::<u64>().is_ok_and(|value| value > *max)) {
            return Err(setting.invalid(&format!("{} is not a valid {name}", quote(field)), &format!("use values up to {max}")));
        }
    }
    Ok(text.to_owned())
}

/// Checks the form of a time zone's name. Only the managers have the time zone database.
fn time_zone(setting: &Setting) -> Result<String, InvalidSetting> {
    let is_name = |text: &str| {
        text.starts_with(|c: char| c.is_ascii_alphabetic()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "/_+-".contains(c))
    };
    setting.read("use an IANA name such as Europe/Zurich or UTC", |text| is_name(text).then(|| text.to_owned()))
}

/// Limits restarts to failed tasks, because a task that has completed waits for the next run.
fn adapt_restart_policy(target: &mut Target<'_, '_>) {
    let service = target.service;
    let policy = service.deploy.as_ref().and_then(|deploy| deploy.restart_policy.as_ref());
    let (key, written) = match policy {
        Some(policy) => ("deploy.restart_policy.condition", policy.condition.as_str()),
        None => ("restart", service.restart.as_str()),
    };
    let is_always = ["always", "unless-stopped", "any"].contains(&written);
    if !is_always && !written.is_empty() {
        return;
    }
    let restart = &mut target.spec.task.restart;
    restart.condition = RestartCondition::OnFailure;
    if policy.is_none_or(|policy| policy.max_attempts.is_none()) {
        restart.max_attempts = DEFAULT_RETRIES;
    }
    if is_always {
        let path = format!("{}.{key}", target.path);
        target.note_ignored(&path, &format!("{key}: {written}"), "a scheduled job is restarted only if it fails");
    }
}

fn report_waiting_services(target: &mut Target<'_, '_>, setting: &Setting) {
    let (loaded, key) = (target.converter.loaded, target.key().to_owned());
    for (name, other) in &loaded.project.services {
        if let Some(Dependency { condition, .. }) = other.depends_on.get(&key) {
            let what = format!("{name} waits for {key} with {condition}, but {key} runs only at the times given by {}", setting.name);
            target.converter.note(&format!("services.{name}.depends_on.{key}"), what);
        }
    }
}

pub(super) fn max_concurrent(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let count = setting.read("use a number of tasks, at least 1", |text| text.parse::<u64>().ok().filter(|count| *count > 0))?;
    let ServiceMode::ReplicatedJob { max_concurrent, .. } = &mut target.spec.mode else {
        return Err(setting.invalid("the service is not a replicated job", "set deploy.mode to replicated-job, or remove the key"));
    };
    *max_concurrent = count;
    Ok(())
}

/// Reports the settings that have no effect because the service is a job.
pub(super) fn report_ignored(target: &mut Target<'_, '_>) {
    let service = target.service;
    let Some(deploy) = service.deploy.as_ref().filter(|_| target.spec.mode.is_job()) else { return };
    for (key, config) in [("deploy.update_config", &deploy.update_config), ("deploy.rollback_config", &deploy.rollback_config)] {
        if config.is_some() {
            let path = format!("{}.{key}", target.path);
            target.note_ignored(&path, key, NO_UPDATES);
        }
    }
}
