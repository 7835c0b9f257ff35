//! Determines the policy of a volume, and validates policies.
//!
//! A setting comes from the volume's own label, or else from a service that mounts the volume, or
//! else from the target.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::{BackupPolicy, INHERITED_POLICY_LABEL, POLICY_LABEL, REPLACED_LABEL, SCRATCH_LABEL, parse_max_pause};
use cluster_types::{Named, Service, ServiceId, ServiceSpec, stack_of};

use crate::base::cadence::Cadence;
use crate::queries::file_copies;
use crate::queries::users::{is_coincidence, may_expand_to, may_use_volume};

/// The most backups that one repository may keep. Their list is part of the replicated state.
const MAX_KEPT_BACKUPS: u64 = 1_000;

type Labels = BTreeMap<String, String>;

/// The policy of one volume, without the target's defaults.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VolumePolicy {
    /// The settings.
    pub settings: BackupPolicy,
    /// The service whose container runs the commands in the settings.
    pub service: Option<ServiceId>,
}

/// The policies of the services in a view.
pub struct Policies<'v> {
    view: &'v View,
    /// Each policy with its service and the volume name in the mount, which may be a template.
    of_services: Vec<(&'v Service, &'v String, &'v BackupPolicy)>,
}

impl<'v> Policies<'v> {
    /// Collects the policies of all services.
    #[must_use]
    pub fn of(view: &'v View) -> Self {
        let entries =
            |service: &'v Arc<Service>| service.spec.settings.backups.iter().map(move |(name, policy)| (&**service, name, policy));
        let mut of_services: Vec<_> = view.services().flat_map(entries).collect();
        of_services.sort_by_key(|(service, _, policy)| (policy.dump.is_none(), policy.verify_command.is_none(), &service.spec.name));
        Self { view, of_services }
    }

    /// Returns the policy of a volume.
    #[must_use]
    pub fn volume(&self, volume: &Named) -> VolumePolicy {
        let label = |key| volume.labels.get(key).and_then(|text| parse_policy(text).ok()).map(without_commands).unwrap_or_default();
        let of_service = self.of_service(&volume.name);
        let general = of_service.map_or_else(|| label(INHERITED_POLICY_LABEL), |(_, policy)| policy.clone());
        VolumePolicy { settings: label(POLICY_LABEL).or(general), service: of_service.map(|(service, _)| service.id) }
    }

    /// Returns the labels that a volume needs in order to remember its services' policy, unless it
    /// has them already.
    #[must_use]
    pub fn labels_to_inherit(&self, volume: &Named) -> Option<Labels> {
        let wanted = self.of_service(&volume.name).and_then(|(_, policy)| serde_json::to_string(&without_commands(policy.clone())).ok());
        let is_mounted = || self.view.services().any(|service| may_use_volume(self.view, &service.spec, &volume.name));
        if volume.labels.get(INHERITED_POLICY_LABEL) == wanted.as_ref() || (wanted.is_none() && !is_mounted()) {
            return None;
        }
        let mut labels = volume.labels.clone();
        labels.remove(INHERITED_POLICY_LABEL);
        labels.extend(wanted.map(|text| (INHERITED_POLICY_LABEL.to_owned(), text)));
        Some(labels)
    }

    pub(crate) fn of_service(&self, name: &str) -> Option<(&'v Service, &BackupPolicy)> {
        self.of_users(name).next()
    }

    /// Returns each service that has a policy for the volume `name`, the preferred one first.
    pub(crate) fn of_users(&self, name: &str) -> impl Iterator<Item = (&'v Service, &BackupPolicy)> {
        let applies = move |service: &Service, mount: &str| {
            let (view, spec) = (self.view, &*service.spec);
            may_expand_to(view, spec, mount, name)
                && may_use_volume(view, spec, name)
                && (mount == name || !is_declared_elsewhere(view, spec, name) && !is_coincidence(view, service, mount, name))
        };
        self.of_services.iter().filter(move |(service, mount, _)| applies(service, mount)).map(|(service, _, policy)| (*service, *policy))
    }
}

/// Returns whether the volume `name` belongs to another stack than that of `spec`, and that stack
/// mounts it by this name. A template in `spec` then matches it only by coincidence.
fn is_declared_elsewhere(view: &View, spec: &ServiceSpec, name: &str) -> bool {
    let owner = view.volumes_named(name).find_map(|volume| stack_of(&volume.labels));
    let declares = |other: &ServiceSpec| stack_of(&other.labels) == owner && other.task.container.volumes().any(|it| it.name == name);
    owner.is_some() && owner != stack_of(&spec.labels) && view.services().any(|service| declares(&service.spec))
}

fn without_commands(policy: BackupPolicy) -> BackupPolicy {
    BackupPolicy { dump: None, verify_command: None, ..policy }
}

/// Returns whether backups apply to a volume: the cluster manages its data, and it is neither an
/// unchanged copy of an uploaded file nor a by-product of a restore.
#[must_use]
pub fn is_eligible(named: &Named) -> bool {
    let is_derived =
        [SCRATCH_LABEL, REPLACED_LABEL].iter().any(|label| named.labels.contains_key(*label)) || file_copies::is_unchanged(named);
    !is_derived && named.content.volume().is_some_and(|volume| volume.options.is_empty() && volume.node.is_some())
}

/// Parses and validates a policy in JSON. `true` and `false` only set whether backups are enabled.
///
/// # Errors
/// Describes the first problem.
pub fn parse_policy(text: &str) -> Result<BackupPolicy, String> {
    if let Ok(enabled) = text.parse() {
        return Ok(BackupPolicy { enabled: Some(enabled), ..BackupPolicy::default() });
    }
    let policy = serde_json::from_str(text).map_err(|error| format!("the backup settings are not valid: {error}"))?;
    check_policy(&policy).map(|()| policy)
}

/// Validates a policy.
///
/// # Errors
/// Describes the first problem.
pub fn check_policy(policy: &BackupPolicy) -> Result<(), String> {
    for (key, schedule) in [("schedule", &policy.schedule), ("verify", &policy.verify)] {
        schedule.as_deref().map(Cadence::parse).transpose().map_err(|reason| format!("{key}: {reason}"))?;
    }
    policy.max_pause.as_deref().map(parse_max_pause).transpose().map_err(|reason| format!("max_pause: {reason}"))?;
    let kept = policy.retention.map(|mut retention| retention.counts().iter().map(|(_, count)| u64::from(**count)).sum::<u64>());
    if let Some(kept) = kept.filter(|kept| !(1..=MAX_KEPT_BACKUPS).contains(kept)) {
        return Err(format!("retention: the counts add up to {kept}, but must add up to between 1 and {MAX_KEPT_BACKUPS}"));
    }
    let mut commands = policy.dump.iter().flat_map(|dump| [&dump.command, &dump.restore]).chain(&policy.verify_command);
    if commands.any(|command| command.is_empty() || command.iter().any(|word| word.contains('\0'))) {
        return Err("a command must not be empty or contain a NUL character".to_owned());
    }
    Ok(())
}

/// Validates a service's policies.
pub(crate) fn check_service_policies(spec: &ServiceSpec) -> Result<(), String> {
    let check = |(name, policy): (&String, &BackupPolicy)| check_policy(policy).map_err(|reason| format!("volume {name}: {reason}"));
    spec.settings.backups.iter().try_for_each(check)
}

/// Validates the policy in a volume's labels.
pub(crate) fn check_volume_label(labels: &Labels) -> Result<(), String> {
    labels.get(POLICY_LABEL).map_or(Ok(()), |text| check_defaults(&parse_policy(text)?))
}

/// Validates a policy that belongs to no service.
///
/// # Errors
/// Describes the first problem.
pub fn check_defaults(policy: &BackupPolicy) -> Result<(), String> {
    if policy.dump.is_some() || policy.verify_command.is_some() {
        return Err("commands run in a service's container, so set them with `x-backup` in a Compose file".to_owned());
    }
    check_policy(policy)
}
