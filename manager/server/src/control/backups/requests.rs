//! Control methods that back up, test, restore and read one volume, or change its settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_api::pb::backup_job::What;
use cluster_api::pb::backup_selector::Choice;
use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_backup_store::Access;
use cluster_decide::planning::influence::Target;
use cluster_decide::queries::backup_policy::parse_policy;
use cluster_decide::queries::backups::{per_node_subjects, recovery, repositories_of, targets};
use cluster_decide::queries::volumes::node_of;
use cluster_decide::storage::backup::swap::plan_swap;
use cluster_decide::storage::backup::{
    BackupChoice, BackupProblem, RestoreOptions, SelectedBackup, plan_capture, plan_restore, reverts, select_backup,
};
use cluster_decide::validate;
use cluster_state::View;
use cluster_types::backup::{POLICY_LABEL, Subject};
use cluster_types::{Change, Named, NamedContent, NamedId, NamedKind, NodeId, Object, Timestamp, Volume};

use super::repository::{self, Location};
use super::run::{self, ProgressStream, Run};
use super::{capture, cluster_data, failed, restore, verify};
use crate::control::caller::Requester;
use crate::control::volume::inventory;
use crate::control::{ControlService, named, reference, required};
use crate::core::Core;
use crate::request::IdempotencyKey;

/// Backs up a volume to one target or to all. A recovery also needs the state and the images, so
/// they are backed up too if they have changed.
pub(crate) async fn back_up(control: &ControlService, request: pb::BackUpVolumeRequest) -> Result<ProgressStream, ApiError> {
    let view = control.core.read_current().await?;
    let (volume, only) = (Arc::clone(reference::volume(&view, &request.volume)?), find_target(&view, &request.target)?);
    if recovery(&view).is_some() {
        return Err(
            failed("backups are off until the recovery is confirmed").hint("when the old cluster is gone: cluster recover --confirm")
        );
    }
    let chosen: Vec<Arc<Named>> =
        targets(&view).map(|(named, _)| named).filter(|named| only.is_none_or(|id| id == named.id)).cloned().collect();
    let reported = reverts::problems(&view, &volume);
    run::stream(control, async move |run| {
        wait_for_nodes(&run, Some(volume.id), None).await;
        chosen.iter().try_for_each(|target| plan_capture(&run.view(), target.id, volume.id).map(drop).map_err(failed))?;
        let mut failures = Vec::new();
        for target in &chosen {
            if let Err(error) = capture::back_up_volume(&run, target.id, &volume, request.accept_size).await {
                failures.push(ApiError { message: format!("the backup to {} failed: {}", target.name, error.message), ..error });
            } else if let Err(error) = cluster_data::refresh(&run, target.id).await {
                run.warn(format!("the cluster state or the images were not backed up to {}: {}", target.name, error.message)).await;
            }
        }
        let all = failures.into_iter().reduce(|one, other| ApiError { message: format!("{}; {}", one.message, other.message), ..one });
        all.map_or(Ok(()), Err)?;
        accept_data(&run, &volume, reported).await
    })
}

/// Ends the problems about lost data that were `reported` for `volume` before a user asked for its backup, and
/// shows those that the backup has revealed.
async fn accept_data(run: &Run, volume: &Named, reported: Vec<BackupProblem>) -> Result<(), ApiError> {
    let changes = reverts::accept_revert(volume);
    let view = if changes.is_empty() { run.view() } else { run.propose(changes).await? };
    for problem in reported {
        run.warn(format!("{}; this backup accepts the current data, so the earlier backups expire as usual", problem.what)).await;
    }
    for problem in view.named(volume.id).map(|current| reverts::problems(&view, current)).unwrap_or_default() {
        run.warn(format!("{}; {}", problem.what, problem.fix)).await;
    }
    Ok(())
}

pub(crate) async fn verify(control: &ControlService, request: pb::VerifyBackupRequest) -> Result<ProgressStream, ApiError> {
    let selector = Selector::parse(&*control.core.read_current().await?, request.backup)?;
    run::stream(control, async move |run| verify::verify(&run, &selector.select(&run).await?).await)
}

pub(crate) async fn restore(
    control: &ControlService,
    by: Requester,
    request: pb::RestoreVolumeRequest,
) -> Result<ProgressStream, ApiError> {
    let view = control.core.read_current().await?;
    if let Some(wanted) = &request.swap {
        let ids = [reference::volume(&view, &wanted.volume)?.id, reference::volume(&view, &wanted.source)?.id];
        return run::stream(control, async move |run| swap(&run, &by, ids, &request).await);
    }
    let (mut selector, mut node) = (Selector::parse(&view, request.backup)?, request.node);
    if let Some(confirmed) = request.confirmed {
        (selector.choice, node) = (BackupChoice::Confirmed(confirmed.backups), confirmed.node);
    }
    let node = (!node.is_empty()).then(|| reference::node(&view, &node)).transpose()?.map(|node| node.id);
    let new_name = Some(request.new_name).filter(|name| !name.is_empty());
    new_name.as_deref().map_or(Ok(()), check_volume_name)?;
    run::stream(control, async move |run| {
        wait_for_nodes(&run, selector.volume.filter(|_| new_name.is_none()), node).await;
        let (selected, spare) = (selector.select(&run).await?, inventory::spare_bytes(&run.control.core).await);
        let options = RestoreOptions { node, new_name, choice: selector.choice.clone(), only: request.only, spare };
        let plan = plan_restore(&run.view(), run.control.core.clock.now(), &selected, &options).map_err(failed)?;
        authorize(&run.view(), &by, plan.volumes.iter().map(|volume| volume.name.as_str()), &plan.emptied)?;
        for warning in plan.warnings.clone() {
            run.warn(warning).await;
        }
        if request.dry_run {
            run.outcome(plan.describe(&run.view(), run.control.core.clock.now())).await;
            let backups = plan.volumes.iter().map(|volume| volume.source.backup.id.clone()).collect();
            run.send(pb::BackupProgress { choice: Some(pb::RestoreChoice { node: plan.node.to_string(), backups }), ..Default::default() })
                .await;
            return Ok(());
        }
        restore::execute(&run, &plan, false).await
    })
}

/// Gives the first volume the data of the second.
async fn swap(run: &Run, by: &Requester, ids: [NamedId; 2], request: &pb::RestoreVolumeRequest) -> Result<(), ApiError> {
    wait_for_nodes(run, Some(ids[0]), run.view().named(ids[1]).and_then(|source| node_of(source))).await;
    let view = run.view();
    let (volume, source) = view.named(ids[0]).zip(view.named(ids[1])).ok_or_else(|| failed("the volume was removed"))?;
    inventory::check_rename_is_possible(&run.control.core, source).await?;
    let plan = plan_swap(&view, run.control.core.clock.now(), volume, source, request.only).map_err(failed)?;
    authorize(&view, by, plan.volumes.iter().flat_map(|volume| [volume.name.as_str(), &volume.scratch.name]), &plan.emptied)?;
    for warning in plan.warnings.clone() {
        run.warn(warning).await;
    }
    if request.dry_run {
        run.outcome(plan.describe(&view)).await;
        return Ok(());
    }
    restore::swap(run, plan).await
}

/// Checks that the caller may change the named volumes, and those that start empty.
fn authorize<'v>(view: &'v View, by: &Requester, names: impl Iterator<Item = &'v str>, emptied: &[NamedId]) -> Result<(), ApiError> {
    let emptied = emptied.iter().filter_map(|id| view.named(*id)).map(|named| named.name.as_str());
    by.authorize(view, names.chain(emptied).map(Target::Volume))
}

pub(crate) async fn read_file(control: &ControlService, request: pb::ReadBackupFileRequest) -> Result<ProgressStream, ApiError> {
    let selector = Selector::parse(&*control.core.read_current().await?, request.backup)?;
    run::stream(control, async move |run| {
        let selected = selector.select(&run).await?;
        let reader = Location::from(&selected).read(&run).await?;
        let source = [(&reader.opened, selected.backup.id.as_str())];
        let mut process = repository::start(&run, run.control.core.node, What::Read(request.path), &source, Access::Read).await?;
        run.finish(&mut process).await.map(drop)
    })
}

/// Changes the backup settings in a volume's label.
pub(crate) async fn update_volume(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::UpdateVolumeRequest,
) -> Result<pb::UpdateVolumeResponse, ApiError> {
    let view = core.read_current().await?;
    let known = reference::volume(&view, &request.reference)?;
    by.authorize(&view, [Target::Volume(&known.name)])?;
    let mut labels = known.labels.clone();
    let old = labels.remove(POLICY_LABEL).filter(|_| !request.reset_backup).and_then(|text| parse_policy(&text).ok());
    let policy = parse_policy(if request.backup.is_empty() { "{}" } else { &request.backup }).map_err(failed)?.or(old.unwrap_or_default());
    labels.extend(serde_json::to_string(&policy).ok().filter(|text| text != "{}").map(|text| (POLICY_LABEL.to_owned(), text)));
    let changed = Named { labels, ..Named::clone(known) };
    named::reject_problems(validate::named(&changed))?;
    core.propose(key, vec![Change::Update { object: Object::Named(Arc::new(changed)), expect: known.meta.version }]).await?;
    Ok(pb::UpdateVolumeResponse {})
}

/// Waits for the node of a volume, and for the node that the user chose, if they are reconnecting.
async fn wait_for_nodes(run: &Run, volume: Option<NamedId>, chosen: Option<NodeId>) {
    let home = volume.and_then(|id| run.view().named(id)?.content.volume()?.node);
    run.control.core.wait_for_reconnects(&Vec::from_iter(home.into_iter().chain(chosen))).await;
}

/// Returns the target that a request names, or `None` for all targets. Fails if there is none.
fn find_target(view: &View, name: &str) -> Result<Option<NamedId>, ApiError> {
    if targets(view).next().is_none() {
        return Err(failed("the cluster has no backup target").hint("create one: cluster backup-target create --help"));
    }
    (!name.is_empty()).then(|| reference::named(view, NamedKind::BackupTarget, name).map(|named| named.id)).transpose()
}

/// Resolves the reference to a volume, which may have been removed since it was backed up.
pub(super) fn find_subject(view: &View, text: &str) -> Result<(Subject, Option<NamedId>), ApiError> {
    let subject = Subject::Volume(text.to_owned());
    let is_known = repositories_of(view, &subject).next().is_some();
    match reference::volume(view, text) {
        // The name of a removed volume takes precedence over the prefix of an ID.
        Ok(named) if !is_known || named.name == text || named.key() == text => Ok((Subject::Volume(named.key()), Some(named.id))),
        Err(error) if !is_known && (error.kind != ApiErrorKind::NotFound || check_volume_name(text).is_err()) => Err(error),
        _ => Ok((subject, None)),
    }
}

/// Fails for a volume outside the caller's stacks, even if only its backups are left.
pub(super) fn check_visible(view: &View, text: &str) -> Result<(), ApiError> {
    if crate::scope::of(view).has_volume(text) {
        return Ok(());
    }
    // Anything else can only be an ID.
    let is_name = view.named_of(NamedKind::BackupRepository, "").any(|named| {
        named
            .content
            .repository()
            .is_some_and(|stored| matches!(&stored.subject, Subject::Volume(key) if key.split('@').next() == text.split('@').next()))
    });
    reference::volume(view, text).and_then(|_| if is_name { Err(ApiError::not_found("volume", text)) } else { Ok(()) })
}

fn check_volume_name(name: &str) -> Result<(), ApiError> {
    named::reject_problems(validate::content(name, &NamedContent::Volume(Volume::default())))
}

/// A request's choice of a backup.
struct Selector {
    subject: Subject,
    /// The per-node volumes that have had the same name. They count if the subject has no such backup.
    namesakes: BTreeSet<Subject>,
    volume: Option<NamedId>,
    target: Option<NamedId>,
    choice: BackupChoice,
}

impl Selector {
    fn parse(view: &View, message: Option<pb::BackupSelector>) -> Result<Self, ApiError> {
        let message = required("backup", message)?;
        check_visible(view, &message.volume)?;
        let (target, found) = (find_target(view, &message.target)?, find_subject(view, &message.volume));
        let choice = match message.choice {
            None => BackupChoice::Newest,
            Some(Choice::Id(prefix)) => BackupChoice::Id(prefix),
            Some(Choice::AtMs(time)) => BackupChoice::At(Timestamp(time)),
        };
        let namesakes = per_node_subjects(view, &message.volume);
        // An ID is unambiguous, even if several nodes have a volume with the name.
        let (subject, volume) = match found {
            Err(_) if matches!(choice, BackupChoice::Id(_)) && !namesakes.is_empty() => (Subject::Volume(message.volume), None),
            found => found?,
        };
        Ok(Self { subject, namesakes, volume, target, choice })
    }

    async fn select(&self, run: &Run) -> Result<SelectedBackup, ApiError> {
        restore::discover(run, &self.subject, self.volume).await?;
        let view = run.view();
        let select = |subject| select_backup(&view, subject, self.target, &self.choice);
        let of_namesake = || self.namesakes.iter().filter_map(|other| select(other).ok()).max_by_key(|selected| selected.backup.at);
        select(&self.subject).or_else(|why| of_namesake().ok_or_else(|| failed(why).hint("list the backups: cluster volume backups")))
    }
}
