//! Converts `x-canary`, which makes every update of a service start with canaries.

use std::time::Duration;

use cluster_types::{CanarySize, ServiceSpec};

use super::Target;
use super::setting::{InvalidSetting, Setting, parse_bool, parse_duration};

/// The duration of the analysis for `analyze: true`, as for `--analyze` without a value.
const DEFAULT_ANALYSIS: Duration = Duration::from_secs(120);

pub(super) fn canary(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let entries = setting.entries("replicas", &["analyze"])?;
    let size: CanarySize = entries.main.read("use a number of tasks, or a percentage from 1% to 99%", |text| text.parse().ok())?;
    let analysis = entries.get("analyze").map(analysis).transpose()?.flatten();
    let (replicas, is_routed) = (target.spec.mode.tasks(), is_routed(target.spec));
    let count = size.tasks(replicas.unwrap_or_default());
    // A size of 0 lets a variable turn the canaries off.
    if count == 0 {
        return Ok(());
    }
    if target.spec.mode.is_job() {
        return Err(setting.invalid(super::job::NO_UPDATES, "remove the key"));
    }
    let covers_all = replicas.is_some_and(|replicas| replicas <= count);
    if analysis.is_some() && !is_routed {
        return Err(setting.invalid("the analysis measures HTTP requests, but the service has no route", "add x-route, or remove analyze"));
    }
    if analysis.is_some() && covers_all {
        let why = "the analysis compares the canaries with the other replicas, but all replicas would be canaries";
        return Err(setting.invalid(why, "raise deploy.replicas, or remove analyze"));
    }
    if covers_all {
        let what = format!("{} has no effect until the service {} is scaled to more than {count}", setting.name, target.key());
        target.converter.note(&setting.path, what);
    }
    let update = &mut target.spec.update;
    (update.canary, update.canary_share, update.judge) = (count, size.share().filter(|_| is_routed), analysis);
    Ok(())
}

fn analysis(setting: &Setting) -> Result<Option<Duration>, InvalidSetting> {
    setting.read("use true, false or a duration such as 5m", |text| match parse_bool(text) {
        Some(is_on) => Some(is_on.then_some(DEFAULT_ANALYSIS)),
        None => parse_duration(text).filter(|duration| !duration.is_zero()).map(Some),
    })
}

/// Returns whether the service has a route, or Traefik labels that the managers convert to one.
fn is_routed(spec: &ServiceSpec) -> bool {
    let labels = || spec.labels.iter().chain(&spec.task.container.labels);
    let is_disabled = labels().any(|(label, value)| label == "traefik.enable" && parse_bool(value) == Some(false));
    !spec.routes.is_empty() || (!is_disabled && labels().any(|(label, _)| label.starts_with("traefik.http.routers.")))
}
