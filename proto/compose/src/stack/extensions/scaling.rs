//! Converts `x-autoscale` and `x-sleep-after` to the settings of a service.

use cluster_types::scaling::{Autoscale, Signal, parse_sleep_after};

use super::Target;
use super::setting::{Content, InvalidSetting, Setting};

const HELP: &str = "use a range such as 2..50, or a map with min, max, and any of cpu, requests and rate";

pub(super) fn autoscale(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let policy = match setting.content {
        Content::Map(_) => from_map(setting)?,
        _ if matches!(setting.text(HELP)?, "off" | "false") => return Ok(()),
        Content::Text(_) | Content::List(_) => setting.text(HELP)?.parse().map_err(invalid(setting))?,
    };
    target.spec.set_autoscale(Some(policy));
    Ok(())
}

fn from_map(setting: &Setting) -> Result<Autoscale, InvalidSetting> {
    let map = setting.map(&["min", "max", "cpu", "requests", "rate"])?;
    let text = |key, default| map.get(key).map_or(Ok(default), |entry| entry.text("use a whole number"));
    let mut policy = Autoscale::from_range(&format!("{}..{}", text("min", "1")?, text("max", "")?)).map_err(invalid(setting))?;
    for signal in Signal::ALL {
        policy.targets[signal as usize] = signal.parse_target(text(signal.as_str(), "0")?).map_err(invalid(setting))?;
    }
    Ok(policy)
}

/// Converts an error of the form `REASON: ADVICE`, whose advice is written for flags.
fn invalid(setting: &Setting) -> impl Fn(String) -> InvalidSetting {
    |error| setting.invalid(error.rsplit_once(": ").map_or(&error, |(reason, _)| reason), HELP)
}

pub(super) fn sleep_after(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let text = setting
        .read("use a duration of up to a year, such as 10m, or off", |text| parse_sleep_after(text).ok().map(|_| text.to_owned()))?;
    target.spec.task.container.set_sleep_after(&text).map_err(invalid(setting))
}
