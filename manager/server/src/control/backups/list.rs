//! Control methods that list backup targets, backups and their problems.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use cluster_api::{ApiError, pb};
use cluster_decide::queries::backup_policy::{Policies, is_eligible};
use cluster_decide::queries::backups::{self, per_node_subjects, repositories_of};
use cluster_decide::storage::backup::{self, Concern};
use cluster_state::View;
use cluster_types::alert::{Rule, Severity};
use cluster_types::backup::{Repository, Subject};
use cluster_types::{Named, NamedKind};

use super::requests::{check_visible, find_subject};
use super::restore::NEWER_HOST;
use crate::control::explain::hostname;
use crate::control::{named, page, reference};
use crate::core::{Core, Freshness};
use crate::scope;

pub(crate) async fn targets(core: &Core, request: pb::ListNamedRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    let (mut page, freshness) = named::list(core, NamedKind::BackupTarget, request).await?;
    for item in page.items.iter_mut().filter(|_| scope::limits().is_some()) {
        if let Some(pb::named::Content::BackupTarget(target)) = &mut item.content {
            (target.location, target.endpoint, target.region) = Default::default();
        }
    }
    Ok((page, freshness))
}

pub(crate) async fn backups(core: &Core, request: pb::ListBackupsRequest) -> Result<(pb::ListBackupsResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let only = (!request.volume.is_empty()).then(|| subjects_named(&view, &request.volume)).transpose()?;
    let records = reference::all_named(&view, NamedKind::BackupRepository, &request.page_token)
        .filter_map(|named| Some((&named.name, named.content.repository()?)));
    let wanted = records.filter(|(_, stored)| only.as_ref().is_none_or(|subjects| subjects.contains(&stored.subject)));
    let page = page::first_page(wanted.filter_map(|(name, stored)| Some((name, message(&view, stored)?))));
    Ok((pb::ListBackupsResponse { repositories: page.items, next_page_token: page.next }, freshness))
}

/// Returns the subject that a user has named, and those of per-node volumes with that name.
fn subjects_named(view: &View, text: &str) -> Result<BTreeSet<Subject>, ApiError> {
    check_visible(view, text)?;
    let mut subjects = per_node_subjects(view, text);
    match find_subject(view, text) {
        Ok((subject, volume)) if volume.is_some() || repositories_of(view, &subject).next().is_some() => subjects.extend([subject]),
        _ if !subjects.is_empty() => {}
        found => return found.and(Err(ApiError::not_found("volume", text))),
    }
    Ok(subjects)
}

fn message(view: &View, stored: &Repository) -> Option<pb::BackupRepository> {
    let holders = stored.holders.iter().map(|node| hostname(view, *node)).collect();
    let mut message = pb::BackupRepository { target: view.named(stored.target)?.name.clone(), holders, ..stored.into() };
    if let Subject::Volume(key) = &stored.subject {
        let volume = view.named_by_name(NamedKind::Volume, key);
        for (listed, backup) in message.backups.iter_mut().zip(&stored.backups) {
            listed.is_of_removed_volume = volume.is_none_or(|volume| !backup.is_of(volume));
        }
    }
    Some(message)
}

pub(crate) async fn problems(
    core: &Core,
    _: pb::ListBackupProblemsRequest,
) -> Result<(pb::ListBackupProblemsResponse, Freshness), ApiError> {
    /// Keeps the response well within the size of a message.
    const MAX_PROBLEMS: usize = 200;
    let (view, freshness) = core.read().await;
    let own = scope::of(&view);
    let is_visible = |problem: &backup::BackupProblem| match &problem.concern {
        Some(
            Concern::MissingData(key)
            | Concern::Shrunk(key)
            | Concern::Failed(_, Subject::Volume(key), _)
            | Concern::Overdue(_, Subject::Volume(key)),
        ) => own.has_volume(key),
        _ => !own.is_limited(),
    };
    let problems = backup::problems(&view).into_iter().filter(is_visible).take(MAX_PROBLEMS);
    let problems = problems.map(|mut problem| {
        if let Some(cause) = core.readings().cause_of(&problem, core.clock.now()) {
            (problem.what, problem.fix) = (format!("{}: {}", problem.what, cause.what), cause.fix);
        }
        let words =
            problem.concern.map(|concern| concern.rule()).map(|(rule, severity)| (rule.word().to_owned(), severity.word().to_owned()));
        let (rule, severity) = words.unwrap_or_default();
        pb::BackupProblem { what: problem.what, fix: problem.fix, rule, severity }
    });
    let newer_host = (backups::recovery(&view).is_some() && core.has_met_newer_node.load(Ordering::Relaxed)).then(|| pb::BackupProblem {
        what: NEWER_HOST.to_owned(),
        fix: "unless you have done so, let each surviving host that `cluster node ls` lacks or shows as down leave and join again"
            .to_owned(),
        ..pb::BackupProblem::default()
    });
    let stalls = Vec::from_iter(core.readings().stalled_commands().map(|stall| stall.describe(core.clock.now())));
    let stalls = stalls.into_iter().filter(is_visible).take(MAX_PROBLEMS).map(|backup::BackupProblem { what, fix, .. }| {
        pb::BackupProblem { what, fix, rule: Rule::BackupFailed.word().to_owned(), severity: Severity::Warning.word().to_owned() }
    });
    let problems = stalls.chain(problems).chain(newer_host).collect();
    Ok((pb::ListBackupProblemsResponse { problems }, freshness))
}

/// Adds the times of a volume's last backups to its message.
pub(crate) fn describe_volume(view: &View, policies: &Policies<'_>, named: &Named, message: &mut pb::Volume) {
    let subject = Subject::Volume(named.key());
    let backups = || repositories_of(view, &subject).flat_map(|stored| stored.backups_of(named));
    let rank = |at: &cluster_types::Timestamp| at.or_long_ago(view.time());
    message.last_backup_ms = backups().map(|backup| backup.at).max_by_key(rank).map(|at| at.0);
    message.last_verified_ms = backups().filter(|backup| backup.verified.is_some()).map(|backup| backup.at).max_by_key(rank).map(|at| at.0);
    message.is_not_backed_up = !is_eligible(named) || policies.volume(named).settings.enabled == Some(false);
}
