//! Converts `x-backup`, a key of top-level volumes. Each service that mounts such a volume carries the
//! settings.

use std::collections::BTreeMap;

use cluster_types::backup::{BackupPolicy, DumpCommands, Retention, parse_max_pause};
use cluster_types::{MountKind, ServiceSpec};

use super::Target;
use super::setting::{Content, InvalidSetting, Setting, parse_bool};
use crate::model::Project;

pub(super) const KEY: &str = "x-backup";
const KEYS: [&str; 9] = ["schedule", "retention", "max_pause", "live", "dump", "verify", "verify_start", "verify_command", "service"];

/// Adds the settings of the service's volumes to its spec.
pub(super) fn apply(target: &mut Target<'_, '_>) {
    let (project, mut policies) = (&target.converter.loaded.project, BTreeMap::new());
    for (key, volume) in &project.volumes {
        let Some(value) = volume.extensions.get(KEY).filter(|_| mounts(target.spec, &volume.name)) else { continue };
        let setting = Setting::from_json(KEY, &format!("volumes.{key}.{KEY}"), value);
        let users = users(project, key);
        match read(&setting, target.key(), &users) {
            Ok(policy) => drop(policies.insert(volume.name.clone(), policy)),
            // One service reports the error, so that it is shown once.
            Err(invalid) if users.first().is_none_or(|first| *first == target.key()) => target.report(Err(invalid)),
            Err(_) => {}
        }
    }
    target.spec.settings.backups = policies;
}

pub(super) fn mounts(spec: &ServiceSpec, name: &str) -> bool {
    spec.task.container.mounts.iter().any(|mount| matches!(&mount.kind, MountKind::Volume(volume) if volume.name == name))
}

/// Returns the keys of the services that mount a volume.
pub(super) fn users<'p>(project: &'p Project, volume: &str) -> Vec<&'p str> {
    let users = project.services.iter().filter(|(_, service)| service.volumes.iter().any(|mount| mount.source == volume));
    users.map(|(key, _)| key.as_str()).collect()
}

/// Returns the policy for `service`. Only the service that runs the commands gets them.
fn read(setting: &Setting, service: &str, users: &[&str]) -> Result<BackupPolicy, InvalidSetting> {
    if !matches!(setting.content, Content::Map(_)) {
        let enabled = setting.read("use false, or a map with keys such as schedule and retention", parse_bool)?;
        return Ok(BackupPolicy { enabled: Some(enabled), ..BackupPolicy::default() });
    }
    let map = setting.map(&KEYS)?;
    let schedule =
        |key| map.get(key).map(|entry| entry.text("use an interval such as 30m or 1d, a cron expression, or never").map(str::to_owned));
    let flag = |key| map.get(key).map(|entry| entry.read("use true or false", parse_bool)).transpose();
    let pause = |entry: &Setting| entry.read("use a duration from 1ms to 10m", |text| parse_max_pause(text).ok().map(|_| text.to_owned()));
    let policy = BackupPolicy {
        enabled: None,
        schedule: schedule("schedule").transpose()?,
        retention: map.get("retention").map(retention).transpose()?,
        max_pause: map.get("max_pause").map(pause).transpose()?,
        live: flag("live")?,
        dump: map.get("dump").map(dump).transpose()?,
        verify: schedule("verify").transpose()?,
        verify_start: flag("verify_start")?,
        verify_command: map.get("verify_command").map(command).transpose()?,
    };
    let help = format!("set `service` to the one whose container runs the commands: {}", users.join(" or "));
    let runner = match (map.get("service"), users) {
        (Some(entry), _) => entry.read(&help, |name| users.iter().copied().find(|user| *user == name))?,
        (None, [_, _, ..]) if policy.dump.is_some() || policy.verify_command.is_some() => {
            return Err(setting.invalid("several services mount the volume", &help));
        }
        (None, _) => users.first().copied().unwrap_or(service),
    };
    Ok(if runner == service { policy } else { BackupPolicy { dump: None, verify_command: None, ..policy } })
}

fn retention(setting: &Setting) -> Result<Retention, InvalidSetting> {
    let mut retention = Retention::default();
    let map = setting.map(&retention.counts().map(|(name, _)| name))?;
    for (name, count) in retention.counts() {
        *count = map.get(name).map_or(Ok(0), |entry| entry.read("use a number of backups, such as 7", |text| text.parse().ok()))?;
    }
    Ok(retention)
}

fn dump(setting: &Setting) -> Result<DumpCommands, InvalidSetting> {
    let help = "a dump needs `command`, which writes it to standard output, and `restore`, which loads it from standard input";
    let map = if matches!(setting.content, Content::Map(_)) {
        setting.map(&["command", "restore"])?
    } else {
        return Err(setting.invalid("it must be a map", help));
    };
    let required =
        |key: &str| map.get(key).ok_or_else(|| setting.invalid(&format!("the key \"{key}\" is missing"), help)).and_then(command);
    Ok(DumpCommands { command: required("command")?, restore: required("restore")? })
}

/// Reads a shell command, or a list with a program and its arguments.
fn command(setting: &Setting) -> Result<Vec<String>, InvalidSetting> {
    let help = "use a shell command, or a list with a program and its arguments";
    let word = |item: &Setting| match &item.content {
        Content::Text(word) => Ok(word.clone()),
        Content::List(_) | Content::Map(_) => Err(item.invalid("each item must be a string", help)),
    };
    match &setting.content {
        Content::List(items) if items.is_empty() => Err(setting.invalid("it is empty", help)),
        Content::List(items) => items.iter().map(word).collect(),
        Content::Text(_) | Content::Map(_) => Ok(["/bin/sh", "-ec", setting.text(help)?].map(str::to_owned).into()),
    }
}
