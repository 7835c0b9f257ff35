//! The keys that say how a release of a service is proven: `x-probe`, `x-probation` and `x-older-image`.

use cluster_types::verdict::ReleasePolicy;

use super::{InvalidSetting, Setting, Target, job};

pub(super) fn probe(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let probe = setting.read("use a URL-encoded path such as /up, or off", |text| text.parse().ok())?;
    change(target, setting, |policy| policy.probe = probe)
}

pub(super) fn probation(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let length = setting.duration()?;
    change(target, setting, |policy| policy.probation = Some(length))
}

pub(super) fn older_image(target: &mut Target<'_, '_>, setting: &Setting) -> Result<(), InvalidSetting> {
    let allows = setting.read("use allow, refuse or auto", |text| ReleasePolicy::parse_older_image(text).ok())?;
    change(target, setting, |policy| policy.allows_older_image = allows)
}

fn change(target: &mut Target<'_, '_>, setting: &Setting, edit: impl FnOnce(&mut ReleasePolicy)) -> Result<(), InvalidSetting> {
    match target.spec.settings.release.as_mut().filter(|_| !target.spec.mode.is_job()) {
        Some(policy) => edit(policy),
        None => target.note_ignored(&setting.path, &setting.name, job::NO_UPDATES),
    }
    Ok(())
}
