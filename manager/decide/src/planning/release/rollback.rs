//! Plans the rollback of a whole stack that a user asks for, and that of a single service.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::compose::upload::{is_upload_volume, request_overwrite};
use cluster_types::privileges::DASHBOARD_STACK;
use cluster_types::release::{Origin, Release, ReleaseState};
use cluster_types::volume::is_node_local;
use cluster_types::{Author, Change, FileKind, Mount, MountKind, NamedKind, Service, ServiceSpec, Timestamp, Version, stack_of};

use super::jobs::{check_no_job_is_stopped, keep_completed, stopped_runs};
use super::{NewRelease, PlannedRelease, Refusal, rescaled_by};
use crate::base::stack_objects::belongs_to;
use crate::planning::moved_variables::with_placeholders;
use crate::planning::stack::{Restoration, SecretVersions, restore};
use crate::queries::lost_runs;
use crate::queries::releases;
use crate::queries::users::may_expand_to;
use crate::storage::writers::{is_database, stores_data};

type Specs = BTreeMap<String, Option<Arc<ServiceSpec>>>;

/// A request for a rollback.
#[derive(Debug, Clone, Default)]
pub struct Rollback {
    /// The release to return to. Without it, the stack's last change is undone.
    pub to: Option<u64>,
    /// Whether the services get the versions of the secrets that they had.
    pub restores_secrets: bool,
    /// Whether the jobs whose specs change run again.
    pub runs_jobs: bool,
    /// The sources of the mounts whose earlier files replace what containers have written, and the current time.
    pub overwrite: (Vec<String>, Timestamp),
}

/// Checks that a single service can return to an earlier spec.
///
/// # Errors
/// The service is the dashboard, and would get its earlier settings.
pub fn check_service(current: &ServiceSpec, earlier: &ServiceSpec) -> Result<(), Refusal> {
    let is_dashboard = current.name.strip_suffix("-web") == Some(DASHBOARD_STACK);
    if is_dashboard && current.task.container.values != earlier.task.container.values { Err(revoked_settings()) } else { Ok(()) }
}

/// Plans the return of one service to the spec with a version. It keeps its number of replicas.
///
/// # Errors
/// The service has that spec already, or something that the spec needs is gone.
pub fn plan_service(view: &View, service: &Service, to: Version, author: &Author, seed: u128) -> Result<Vec<Change>, Refusal> {
    let (name, stack) = (&service.spec.name, stack_of(&service.spec.labels).unwrap_or_default());
    let refusal = |why: String| {
        Refusal::new(
            format!("{name} cannot be rolled back: {why}"),
            format!("choose another revision with --to; see: cluster service history {name}"),
        )
    };
    let earlier = view.spec(service.id, to).ok_or_else(|| refusal(format!("spec version {} is not in its history", to.0)))?;
    let spec = ServiceSpec { mode: service.spec.mode, ..with_placeholders(view, earlier) };
    let revision = service.history.iter().find(|revision| revision.spec_version >= to).map(|revision| revision.number);
    let wanted = Restoration {
        stack,
        releases: view.releases_of(stack).map(|(_, release)| release).collect(),
        specs: [(name.clone(), Some(Arc::new(spec)))].into(),
        secrets: SecretVersions::Earlier,
        runs: [name.clone()].into(),
        rescaled: [name.clone()].into(),
        is_undo: true,
        revision: Some(revision.unwrap_or_default()),
    };
    let plan = restore(view, &wanted, |_| author.clone(), seed);
    let plan = plan.map_err(|problems| refusal(Vec::from_iter(problems.iter().map(ToString::to_string)).join("; ")))?;
    if plan.services().next().is_none() {
        return Err(refusal(format!("its spec already matches revision {}", revision.unwrap_or_default())));
    }
    Ok(plan.changes)
}

fn revoked_settings() -> Refusal {
    let what = "the dashboard cannot be rolled back, because each publication revokes the credentials in its earlier settings";
    Refusal::new(what.to_owned(), "run `cluster dashboard publish` with the earlier flags".to_owned())
}

/// Plans a rollback. The plan is empty if the stack is in that state already.
///
/// # Errors
/// The release does not exist, or a volume or a secret that it needs is gone.
pub fn plan(view: &View, stack: &str, request: &Rollback, author: &Author, seed: u128) -> Result<PlannedRelease, Refusal> {
    let (_, last) = releases::latest(view, stack).ok_or_else(|| Refusal::missing(format!("stack {stack} has no releases"), stack))?;
    if stack == DASHBOARD_STACK {
        return Err(revoked_settings());
    }
    if request.to.is_none() && last.is_rolled_back() {
        let note = format!("the last deploy of {stack} has already been rolled back; to go back further, choose a release with --to");
        return Ok(PlannedRelease { notes: vec![note], ..PlannedRelease::default() });
    }
    let (holder, target, mut specs) = match request.to {
        Some(number) => whole_release(view, stack, number)?,
        None => before_last(view, last)?,
    };
    check_volumes(view, &specs)?;
    specs.values_mut().flatten().for_each(|spec| *spec = Arc::new(with_placeholders(view, spec)));
    specs.values_mut().flatten().filter(|_| !request.runs_jobs).for_each(|spec| keep_completed(view, stack, spec));
    let (sources, now) = &request.overwrite;
    request_overwrite(specs.values_mut().flatten().map(Arc::make_mut), sources, *now).map_err(|[what, fix]| Refusal::new(what, fix))?;
    let is_server = |name: &&String| holder.traits.is_background(name) && last.interrupted.contains(*name);
    let runs = specs.keys().filter(|name| request.runs_jobs || is_server(name) || is_serving_job(view, holder, name)).cloned();
    let runs = runs.chain(lost_jobs(view, &specs)).collect();
    let secrets = if request.restores_secrets { SecretVersions::Earlier } else { SecretVersions::Current };
    let later = view.releases_of(stack).map(|(_, it)| it).filter(|it| it.number > request.to.unwrap_or(last.number - 1));
    let rescaled = later.filter(|it| !it.result.state.is_reverted()).flat_map(|it| rescaled_by(view, it)).collect();
    let wanted = Restoration { stack, releases: vec![holder], specs, secrets, runs, rescaled, is_undo: false, revision: None };
    let plan = restore(view, &wanted, |_| author.clone(), seed).map_err(|problems| {
        let causes = Vec::from_iter(problems.iter().map(ToString::to_string)).join("; ");
        Refusal::new(format!("{stack} cannot be rolled back: {causes}"), "correct that, or deploy the earlier Compose file".to_owned())
    })?;
    check_no_job_is_stopped(view, &plan)?;
    let release = NewRelease {
        origin: Origin::Rollback(target.map_or(0, |target| target.number)),
        commit: target.map(|target| target.commit.clone()).unwrap_or_default(),
        traits: target.unwrap_or(last).traits.clone(),
        may_undo: true,
    };
    let mut planned = PlannedRelease { warnings: stopped_runs(view, &plan), plan, release, ..PlannedRelease::default() };
    explain(view, &wanted, &mut planned);
    let unproven = target.filter(|target| target.result.state != ReleaseState::Succeeded);
    let skips_jobs = !request.runs_jobs && planned.plan.services().any(|service| service.spec.mode.is_job());
    let jobs = if skips_jobs { "; its jobs may never have completed, and run only with --run-jobs" } else { "" };
    let warning =
        |it: &Release| format!("release {} has never succeeded: its result is `{}`{jobs}", it.number, it.result.state.outcome().word());
    planned.warnings.extend(unproven.map(warning));
    Ok(planned)
}

/// Returns a release twice, as the holder of the specs and as the target, with the specs for all services.
fn whole_release<'v>(view: &'v View, stack: &str, number: u64) -> Result<(&'v Release, Option<&'v Release>, Specs), Refusal> {
    let (_, target) =
        releases::find(view, stack, number).ok_or_else(|| Refusal::missing(format!("stack {stack} has no release {number}"), stack))?;
    let mut specs: Specs = view.services().filter(|it| belongs_to(it, stack)).map(|it| (it.spec.name.clone(), None)).collect();
    for (name, spec) in &target.services {
        specs.insert(name.clone(), Some(Arc::clone(before_abandoned_canary(view, target, spec).unwrap_or(spec))));
    }
    Ok((target, Some(target), specs))
}

/// Returns the spec that the other replicas ran, if a spec of `target` was only a canary of an earlier release, and that
/// canary was never promoted.
fn before_abandoned_canary<'v>(view: &'v View, target: &Release, spec: &Arc<ServiceSpec>) -> Option<&'v Arc<ServiceSpec>> {
    let in_effect =
        view.releases_of(&target.stack).map(|(_, it)| it).filter(|it| it.number <= target.number && !it.result.state.has_returned());
    let maker = in_effect.filter(|it| it.changed.contains_key(&spec.name)).last()?;
    let is_abandoned = maker.number < target.number && matches!(maker.result.state, ReleaseState::Superseded | ReleaseState::Failed);
    let is_its_canary = spec.update.canary > 0 && maker.services.get(&spec.name) == Some(spec);
    maker.changed.get(&spec.name)?.before.as_ref().filter(|_| is_abandoned && is_its_canary)
}

/// Returns the last release, the release whose state it has left if that is known, and the earlier specs of what it changed.
fn before_last<'v>(view: &'v View, last: &'v Release) -> Result<(&'v Release, Option<&'v Release>, Specs), Refusal> {
    let (stack, earlier) = (&last.stack, last.earlier_services());
    if earlier.is_empty() || last.changed.is_empty() {
        return Err(Refusal::missing(format!("the last deploy of {stack} has no earlier version to return to"), stack));
    }
    let is_same = |release: &Release| {
        release.services.keys().eq(earlier.keys())
            && release.services.values().zip(earlier.values()).all(|(one, other)| !one.is_other_release(other))
    };
    let candidates =
        view.releases_of(stack).map(|(_, release)| release).filter(|it| it.number < last.number && !it.result.state.is_reverted());
    let target = candidates.max_by_key(|release| (is_same(release), release.number));
    Ok((last, target, last.changed.iter().map(|(name, changed)| (name.clone(), changed.before.clone())).collect()))
}

/// Returns whether a job that may never exit is running, and so is a server that the rollback must not stop.
fn is_serving_job(view: &View, release: &Release, name: &str) -> bool {
    release.traits.is_background(name) && view.service_by_name(name).and_then(|it| it.job.as_ref()).is_some_and(|job| job.is_running())
}

/// Returns the jobs that must run although they are restored, because a takeover has lost their runs.
pub(super) fn lost_jobs(view: &View, specs: &Specs) -> Vec<String> {
    specs.values().flatten().filter(|spec| lost_runs::is_lost(view, spec)).map(|spec| spec.name.clone()).collect()
}

/// Refuses to start a service with an empty volume in place of one that was removed.
pub(super) fn check_volumes(view: &View, specs: &Specs) -> Result<(), Refusal> {
    for spec in specs.values().flatten() {
        let current = view.service_by_name(&spec.name);
        let is_mounted = |name: &str| current.is_some_and(|it| it.spec.task.container.volumes().any(|volume| volume.name == name));
        let exists = |name: &str| view.named_of(NamedKind::Volume, "").any(|named| may_expand_to(view, spec, name, &named.name));
        let stored =
            spec.task.container.volumes().filter(|it| !it.name.is_empty() && is_node_local(&it.options) && !is_upload_volume(&it.name));
        if let Some(name) = stored.map(|volume| &volume.name).find(|name| !is_mounted(name) && !exists(name)) {
            let name = name.replace("{{.Service.Name}}", &spec.name).replace("{{.Task.Slot}}", "1");
            let hint = format!("restore it: cluster volume restore {name}     or start with an empty one: cluster volume create {name}");
            return Err(Refusal::new(format!("{} cannot be rolled back, because its volume {name} no longer exists", spec.name), hint));
        }
    }
    Ok(())
}

/// Says which jobs and secrets the rollback leaves alone, and warns about the downgrade of a database.
fn explain(view: &View, wanted: &Restoration<'_>, planned: &mut PlannedRelease) {
    let mut kept = std::collections::BTreeSet::new();
    for earlier in wanted.specs.values().flatten() {
        let (name, current) = (&earlier.name, view.service_by_name(&earlier.name));
        let changed = planned.plan.services().find(|service| service.spec.name == *name);
        let Some(spec) = changed.or(current).map(|service| &service.spec) else { continue };
        let secrets = spec.task.container.values.iter().filter(|it| it.kind == FileKind::Secret);
        let newer = secrets.filter(|it| earlier.task.container.values.iter().any(|old| old.name == it.name && old != *it));
        kept.extend(newer.map(|it| it.variable().map_or_else(|| format!("the secret {}", it.name), |name| format!("the variable {name}"))));
        let uses = |name: &&str| spec.task.container.values.iter().any(|it| it.variable() == Some(name));
        let dropped = current.iter().flat_map(|it| &it.spec.task.container.values).filter_map(|it| it.variable()).filter(|it| !uses(it));
        planned
            .warnings
            .extend(dropped.map(|it| format!("{name} no longer gets the stored variable {it}, but whatever that release had instead")));
        if changed.is_some() && spec.mode.is_job() && spec.schedule.is_none() && !wanted.runs.contains(name) {
            planned
                .notes
                .push(format!("the job {name} does not run again, and what it did to data is not undone; to run it, add --run-jobs"));
        }
        planned.warnings.extend(current.iter().flat_map(|current| other_volumes(&current.spec, spec)));
        let is_downgraded = current.is_some_and(|current| current.spec.task.container.image != spec.task.container.image);
        if is_downgraded && wanted.releases.iter().any(|release| is_database(view, spec, &release.services)) {
            planned
                .warnings
                .push(format!("{name} gets an earlier image, which may be unable to read the data that the current one has written"));
        }
    }
    planned.notes.extend(kept.into_iter().map(|what| format!("{what} keeps its current value; to restore the earlier one, add --secrets")));
}

/// Warns about each path at which a service gets another volume, or another path of its host, than it has now.
pub(super) fn other_volumes(current: &ServiceSpec, earlier: &ServiceSpec) -> Vec<String> {
    let describe = |mount: &Mount| {
        let (kind, source) = storage(mount)?;
        let (_, other) = storage(current.task.container.mounts.iter().find(|it| it.target == mount.target)?)?;
        let (name, target) = (&earlier.name, &mount.target);
        (other != source)
            .then(|| format!("{name} gets the {kind} {source} at {target} again, which lacks what has been written to {other}"))
    };
    earlier.task.container.mounts.iter().filter_map(describe).collect()
}

/// Returns the kind and the name of the place that keeps what containers write to a mount.
fn storage(mount: &Mount) -> Option<(&'static str, &str)> {
    match &mount.kind {
        MountKind::Volume(volume) if stores_data(mount) || volume.is_copy() && !mount.read_only => Some(("volume", &volume.name)),
        MountKind::Bind { source } if stores_data(mount) => Some(("host's path", source)),
        _ => None,
    }
}
