//! Format 28 gives each service from a Compose file a release policy, and stores the lifecycles of a
//! release's jobs.
//!
//! A service whose update settings were the defaults gets today's defaults, as its next deploy would
//! give it. Other settings stay, because it is not known which of their values the file has chosen.

use rmpv::Value;

use super::parts;
use super::tree::{each, map, set, take, text};

pub(super) fn apply(data: &mut Value) {
    parts::service_specs(data, &mut add_policy);
    parts::named(data, "content.Release.traits", &mut |traits| {
        take(traits, "own_updates");
        let background = take(traits, "background");
        let names = background.as_array().into_iter().flatten();
        set(traits, "lifecycles", Value::Map(names.map(|name| (name.clone(), "Background".into())).collect()));
    });
}

fn add_policy(spec: &mut Value) {
    let is_job = text(spec, "mode") == "global-job" || !spec["mode"]["replicated-job"].is_nil();
    if is_job || spec["task"]["container"]["compose"].is_nil() {
        return;
    }
    let mut had_safe_updates = false;
    each(spec, "task.container.compose", &mut |options| had_safe_updates = take(options, "has_probation") == Value::Boolean(true));
    let has_defaults = had_safe_updates || is_swarms_default(&spec["update"]);
    if has_defaults {
        each(spec, "update", &mut |update| {
            set(update, "order", "start-first");
            set(update, "failure_action", "rollback");
        });
    }
    if is_swarms_default(&spec["rollback"]) {
        each(spec, "rollback", &mut |rollback| set(rollback, "order", "start-first"));
    }
    if spec["settings"].is_nil() {
        set(spec, "settings", map([]));
    }
    let policy = map([("has_own_order", (!has_defaults).into()), ("has_own_parallelism", (!has_defaults).into())]);
    each(spec, "settings", &mut |settings| set(settings, "release", policy.clone()));
}

/// A field that is absent has its default.
fn is_swarms_default(config: &Value) -> bool {
    let has = |field: &str, default: Value| config[field].is_nil() || config[field] == default;
    let lasts = |field: &str, seconds: u64| {
        let time = &config[field];
        time.is_nil()
            || *time == map([("secs", seconds.into()), ("nanos", 0.into())])
            || *time == Value::Array(vec![seconds.into(), 0.into()])
    };
    let is_plain = has("parallelism", 1.into()) && has("order", "stop-first".into()) && has("failure_action", "pause".into());
    let tolerates_nothing = has("max_failure_ratio", 0.into()) && has("canary", 0.into());
    is_plain && tolerates_nothing && lasts("delay", 0) && lasts("monitor", 5) && lasts("progress_deadline", 600)
}
