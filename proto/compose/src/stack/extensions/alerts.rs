//! Converts `x-alerts` to a service's alert settings.

use cluster_types::alert::AlertPolicy;

use super::Target;
use super::setting::{Content, InvalidSetting, Setting, parse_bool};

const KEYS: [&str; 6] = ["cpu", "memory", "error_rate", "latency", "for", "log_patterns"];

pub(super) fn alerts(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let policy = match setting.content {
        Content::Map(_) => thresholds(setting)?,
        Content::Text(_) | Content::List(_) => AlertPolicy {
            off: !setting.read("use false, or a map with keys such as memory and log_patterns", parse_bool)?,
            ..AlertPolicy::default()
        },
    };
    target.spec.settings.alerts = policy;
    Ok(())
}

fn thresholds(setting: &Setting) -> Result<AlertPolicy, InvalidSetting> {
    let map = setting.map(&KEYS)?;
    let value = |key| map.get(key).map(|entry| entry.text("use a single value").map(str::to_owned)).transpose();
    // Spaces at the ends of a pattern are significant.
    let pattern = |item: &Setting| match &item.content {
        Content::Text(pattern) => Ok(pattern.clone()),
        Content::List(_) | Content::Map(_) => Err(item.invalid("each pattern must be a string", "put it in quotes")),
    };
    let policy = AlertPolicy {
        off: false,
        cpu: value("cpu")?,
        memory: value("memory")?,
        error_rate: value("error_rate")?,
        latency: value("latency")?,
        delay: value("for")?,
        log_patterns: map.get("log_patterns").into_iter().flat_map(Setting::items).map(pattern).collect::<Result<_, _>>()?,
    };
    policy.check().map_err(|(key, help)| map.get(key).unwrap_or(setting).invalid("it cannot be used for an alert", &help))?;
    Ok(policy)
}
