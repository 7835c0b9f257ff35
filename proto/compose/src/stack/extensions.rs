//! Converts the `x-` keys of a service. They hold the settings of `cluster service create` for which
//! Compose has no key: the flag `--NAME` is the key `x-NAME`, and flags that only refine another
//! one, such as `--time-zone`, are entries of that key's map.

mod alerts;
mod backup;
mod canary;
mod job;
mod labels;
mod near_miss;
mod readiness;
mod release;
mod scaling;
mod setting;
mod standby;

use std::time::Duration;

use cluster_types::{Affinity, AffinityTarget, EndpointAffinity, Platform, Ranking, ServiceSpec};

use self::setting::{InvalidSetting, Setting};
use super::Converter;
use crate::model::Service;

/// Applies the value of one key to the spec.
type Apply = fn(&mut Target<'_, '_>, &Setting) -> Result<(), InvalidSetting>;

/// The keys, in the order in which they are applied. `x-schedule` changes the mode, on which later
/// keys depend.
const KEYS: [(&str, Apply); 19] = [
    ("x-schedule", job::schedule),
    ("x-max-concurrent", job::max_concurrent),
    ("x-run-timeout", run_timeout),
    ("x-readiness", readiness::readiness),
    ("x-restart-max-delay", restart_max_delay),
    ("x-on-node-lost", on_node_lost),
    ("x-update-progress-deadline", progress_deadline),
    ("x-probe", release::probe),
    ("x-probation", release::probation),
    ("x-older-image", release::older_image),
    ("x-canary", canary::canary),
    ("x-affinity", affinity),
    ("x-placement-ranking", ranking),
    ("x-auto-rebalance", auto_rebalance),
    ("x-platform", platform),
    ("x-endpoint-affinity", endpoint_affinity),
    ("x-alerts", alerts::alerts),
    ("x-autoscale", scaling::autoscale),
    ("x-sleep-after", scaling::sleep_after),
];

/// Returns all `x-` keys that the cluster reads, including those that other modules convert.
fn known_keys() -> impl Iterator<Item = &'static str> {
    KEYS.into_iter().map(|(key, _)| key).chain(["x-route", "x-docker-access"])
}

/// The service to which settings are applied.
struct Target<'t, 'a> {
    converter: &'t mut Converter<'a>,
    /// The service's path, such as `services.web`.
    path: &'t str,
    service: &'t Service,
    spec: &'t mut ServiceSpec,
}

impl Target<'_, '_> {
    /// Returns the service's key in the Compose file.
    fn key(&self) -> &str {
        self.path.strip_prefix("services.").unwrap_or(self.path)
    }

    /// Adds a note that a value of this service has no effect.
    fn note_ignored(&mut self, path: &str, name: &str, reason: &str) {
        let what = format!("{name} is ignored in the service {}: {reason}", self.key());
        self.converter.note(path, what);
    }

    /// Returns the cluster's name for a service that `setting` refers to. A name that is not a key
    /// in the Compose files belongs to a service outside the stack.
    fn service_name(&mut self, setting: &Setting, name: &str) -> String {
        if self.converter.is_written("services", name) {
            return self.converter.name(name);
        }
        let what = format!("{} refers to {name}, which is not in the Compose files: it must be the full name of a service", setting.name);
        self.converter.note(&setting.path, what);
        name.to_owned()
    }

    fn report(&mut self, result: Result<(), InvalidSetting>) {
        if let Err(invalid) = result {
            self.converter.error(&invalid.path, invalid.what, &invalid.help);
        }
    }
}

impl Converter<'_> {
    /// Applies a service's `x-` keys and `cluster.*` labels to its otherwise complete spec.
    pub(super) fn apply_extensions(&mut self, path: &str, service: &Service, spec: &mut ServiceSpec) {
        let mut target = Target { converter: self, path, service, spec };
        let mut from_labels = labels::read(&mut target);
        for (key, apply) in KEYS {
            let written = service.extensions.get(key).map(|value| Setting::from_json(key, &format!("{path}.{key}"), value));
            if let Some(setting) = written.or_else(|| from_labels.remove(key)) {
                let result = apply(&mut target, &setting);
                target.report(result);
            }
        }
        backup::apply(&mut target);
        standby::apply(&mut target);
        job::report_ignored(&mut target);
    }

    /// Reports the values in the whole project that have no effect.
    pub(super) fn report_project(&mut self) {
        self.report_near_misses();
        self.report_misplaced_volume_keys();
        self.report_ignored();
        let loaded = self.loaded;
        for (kind, key) in &loaded.unused {
            self.note(&format!("{kind}s.{key}"), format!("the {kind} {key} is ignored: no service uses it"));
        }
    }

    /// Adds a warning, which is a note about a likely mistake, with a hint on how to correct it.
    fn warn_of_mistake(&mut self, path: &str, what: String, help: String) {
        let warning = self.loaded.diagnostic(path, what).help(help);
        self.stack.notes.push(warning);
    }
}

fn run_timeout(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    if !target.spec.mode.is_job() {
        return Err(setting.invalid("the service is not a job", "set deploy.mode to replicated-job, add x-schedule, or remove the key"));
    }
    target.spec.settings.run_timeout = Some(setting.duration()?).filter(|limit| !limit.is_zero());
    Ok(())
}

fn restart_max_delay(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let (max_delay, restart) = (setting.duration()?, &mut target.spec.task.restart);
    if max_delay < restart.delay {
        let why = format!("it is shorter than the first restart delay of {}", crate::ComposeDuration(restart.delay));
        return Err(setting.invalid(&why, "raise it, or lower deploy.restart_policy.delay"));
    }
    restart.max_delay = max_delay;
    Ok(())
}

fn on_node_lost(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let help = "use keep, replace[=DELAY], restore[=DELAY] or fresh[=DELAY], such as replace=5m";
    target.spec.task.on_node_lost = setting.read(help, |text| text.parse().ok())?;
    Ok(())
}

fn progress_deadline(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let deadline = setting.duration()?;
    if deadline < Duration::from_secs(1) {
        return Err(setting.invalid("no task can start in that time", "use at least 1s; the default is 10m"));
    }
    if target.spec.mode.is_job() {
        target.note_ignored(&setting.path, &setting.name, job::NO_UPDATES);
    } else {
        target.spec.update.progress_deadline = deadline;
    }
    Ok(())
}

fn affinity(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let help = "use a value such as service==db, service!=web:80 or node.labels.disk==ssd:20; a weight is from 1 to 100";
    for item in setting.items() {
        let mut affinity: Affinity = item.read(help, |text| text.parse().ok())?;
        if let AffinityTarget::With(name) | AffinityTarget::Without(name) = &mut affinity.target {
            *name = target.service_name(item, name);
        }
        // An override file appends to the list, so a later entry replaces an earlier one.
        let affinities = &mut target.spec.task.placement.affinities;
        affinities.retain(|earlier| earlier.target != affinity.target);
        affinities.push(affinity);
        if affinities.len() > cluster_types::limits::MAX_PLACEMENT_TERMS {
            let help = format!("use at most {} affinities", cluster_types::limits::MAX_PLACEMENT_TERMS);
            return Err(setting.invalid("the list is too long", &help));
        }
    }
    Ok(())
}

fn ranking(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    target.spec.task.placement.ranking = setting.one_of(&[("spread", Ranking::Spread), ("binpack", Ranking::Binpack)])?;
    Ok(())
}

fn auto_rebalance(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    target.spec.task.placement.auto_rebalance = setting.read("use true or false", setting::parse_bool)?;
    Ok(())
}

/// Allows several platforms, whereas Compose's `platform` allows only one.
fn platform(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    if !target.service.platform.is_empty() {
        return Err(setting.invalid("the service also sets platform", "remove one of them"));
    }
    let parse = |text: &str| {
        let (os, arch) = text.split_once('/').filter(|(os, arch)| !os.is_empty() && !arch.is_empty() && !arch.contains('/'))?;
        Some(Platform { os: os.to_owned(), arch: arch.to_owned() })
    };
    let platforms = setting.items().iter().map(|item| item.read("use OS/ARCH, such as linux/amd64", parse));
    target.spec.task.placement.platforms = platforms.collect::<Result<_, _>>()?;
    Ok(())
}

fn endpoint_affinity(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    target.spec.endpoint.affinity = setting.one_of(&[("none", EndpointAffinity::None), ("client-ip", EndpointAffinity::ClientIp)])?;
    Ok(())
}
