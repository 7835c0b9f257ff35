//! Converts `x-standby`, a key of top-level volumes. Each service that mounts such a volume carries the setting.

use std::time::Duration;

use cluster_types::standby::{DEFAULT_MAX_LOSS, MIN_MAX_LOSS};

use super::Target;
use super::backup::{mounts, users};
use super::setting::{Content, InvalidSetting, Setting, parse_bool, parse_duration};

pub(super) const KEY: &str = "x-standby";
/// The spelling of Compose's own keys, and that of the flags.
const LIMIT_KEYS: [&str; 2] = ["max_loss", "max-loss"];

/// Adds the settings of the service's volumes to its spec.
pub(super) fn apply(target: &mut Target<'_, '_>) {
    let project = &target.converter.loaded.project;
    for (key, volume) in &project.volumes {
        let Some(value) = volume.extensions.get(KEY).filter(|_| mounts(target.spec, &volume.name)) else { continue };
        match read(&Setting::from_json(KEY, &format!("volumes.{key}.{KEY}"), value)) {
            Ok(max_loss) => target.spec.settings.standbys.extend(max_loss.map(|max_loss| (volume.name.clone(), max_loss))),
            // One service reports the error, so that it is shown once.
            Err(invalid) if users(project, key).first().is_none_or(|first| *first == target.key()) => target.report(Err(invalid)),
            Err(_) => {}
        }
    }
}

/// Returns `max-loss` if the volume has a standby.
fn read(setting: &Setting) -> Result<Option<Duration>, InvalidSetting> {
    if !matches!(setting.content, Content::Map(_)) {
        return Ok(setting.read("use true, false, or a map with the key max_loss", parse_bool)?.then_some(DEFAULT_MAX_LOSS));
    }
    let parse =
        |entry: &Setting| entry.read("use a duration of at least 20s", |text| parse_duration(text).filter(|it| *it >= MIN_MAX_LOSS));
    match Vec::from_iter(setting.map(&LIMIT_KEYS)?.values())[..] {
        [] => Ok(Some(DEFAULT_MAX_LOSS)),
        [entry] => parse(entry).map(Some),
        _ => Err(setting.invalid("it has both max_loss and max-loss", "remove one of them")),
    }
}
