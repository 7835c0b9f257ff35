//! Plans changes to the stored variables of a stack, and the updates of the services that use them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::release::Origin;
use cluster_types::variable::{self, MAX_NAME_LENGTH, MAX_VALUE_BYTES, MAX_VARIABLES, NAME_LABEL, PLAIN_LABEL, STACK_LABEL};
use cluster_types::{
    Author, Change, FileKind, IdStream, Meta, Named, NamedContent, NamedId, NamedStep, ONE_OFF_LABEL, Object, ObjectKey, Service,
    ServiceSpec, ServiceStep, VersionedFile,
};

use super::{NewRelease, PlannedRelease, Refusal, check_no_job_is_stopped};
use crate::planning::fields::changes;
use crate::planning::stack::{PlanStep, StepAction};
use crate::queries::releases;
use crate::services::autoscale::keep_count;

/// A change to the variables of one stack.
#[derive(Debug, Clone, Default)]
pub struct VariableChange {
    /// The values to set.
    pub values: BTreeMap<String, String>,
    /// The names among `values` that are no secrets.
    pub plain: BTreeSet<String>,
    /// The variables to remove.
    pub removed: BTreeSet<String>,
}

/// Returns the variables of all stacks, each with its stack and name.
pub fn all(view: &View) -> impl Iterator<Item = (&Arc<Named>, (&str, &str))> {
    view.named_of(FileKind::Secret.into(), "").filter_map(|named| Some((named, named.variable()?)))
}

/// Returns the services that use a variable as a secret. A one-off container keeps the value that it has.
pub fn users(view: &View, variable: NamedId) -> impl Iterator<Item = &Arc<Service>> {
    view.services().filter(move |it| it.spec.task.container.uses(variable) && !it.spec.labels.contains_key(ONE_OFF_LABEL))
}

/// Plans a change. The origin of its release names the variables that get another value.
///
/// # Errors
/// A name or a value is invalid, or a variable to remove is in use.
pub fn plan(view: &View, stack: &str, change: &VariableChange, author: &Author, seed: u128) -> Result<PlannedRelease, Refusal> {
    let known = BTreeMap::from_iter(all(view).filter(|(_, (owner, _))| *owner == stack).map(|(named, (_, name))| (name, named)));
    check(view, stack, change, &known)?;
    let (mut planned, mut ids) = (PlannedRelease::default(), IdStream::new(0, seed));
    let (mut changed, mut versions) = (Vec::new(), Vec::new());
    for (name, value) in &change.values {
        let old = known.get(name.as_str());
        let object = object(stack, name, change.plain.contains(name), old.map_or_else(|| ids.next_id(), |old| old.id), author);
        let (id, is_relabeled) = (object.id, old.is_none_or(|old| old.labels != object.labels));
        let is_new = old.and_then(|old| old.content.values()?.newest()).is_none_or(|newest| newest.data.bytes() != value.as_bytes());
        let number = old.map_or(0, |old| old.latest_version()) + u64::from(is_new);
        planned.plan.changes.extend(is_relabeled.then(|| match old {
            Some(old) => Change::Update { object: Object::Named(Arc::new(object)), expect: old.meta.version },
            None => Change::Create(Object::Named(Arc::new(object))),
        }));
        let write = || Change::Named(id, NamedStep::Write { number, author: author.clone(), data: value.clone().into_bytes().into() });
        planned.plan.changes.extend(is_new.then(write));
        let is_behind = |it: &Arc<Service>| it.spec.task.container.values.iter().any(|mount| mount.object == id && mount.number != number);
        changed.extend((is_new || is_relabeled || users(view, id).any(is_behind)).then(|| name.clone()));
        versions.push((id, number));
    }
    update_services(view, &versions, author, &mut planned);
    check_no_job_is_stopped(view, &planned.plan)?;
    let removed = change.removed.iter().filter_map(|name| known.get(name.as_str()));
    planned.plan.changes.extend(removed.map(|named| Change::Remove { key: ObjectKey::Named(named.id), expect: None }));
    let last = view.releases_of(stack).map(|(_, release)| release).filter(|release| !release.result.state.is_reverted()).last();
    let traits = releases::latest(view, stack).map(|(_, release)| release.traits.clone()).unwrap_or_default();
    let commit = last.map(|release| release.commit.clone()).unwrap_or_default();
    planned.release = NewRelease { origin: Origin::Variables(changed), commit, traits, may_undo: true };
    Ok(planned)
}

fn check(view: &View, stack: &str, change: &VariableChange, known: &BTreeMap<&str, &Arc<Named>>) -> Result<(), Refusal> {
    if let Some((_, preview)) = releases::preview(view, stack).filter(|_| !change.values.is_empty()) {
        let hint = format!("set it for all previews: cluster env set -p {} --previews NAME=VALUE", preview.project);
        return Err(Refusal::new(format!("{stack} is a preview, which has no variables of its own"), hint));
    }
    for (name, value) in &change.values {
        if !variable::is_name(name) {
            let hint = format!("use up to {MAX_NAME_LENGTH} letters, digits and _, and do not start with a digit");
            return Err(Refusal::new(format!("`{:.40}` is not a valid name for a variable", name.escape_debug().to_string()), hint));
        }
        if value.len() > MAX_VALUE_BYTES || value.contains('\0') {
            let what = format!("the value of {name} is larger than {} KiB, or contains a zero byte", MAX_VALUE_BYTES >> 10);
            return Err(Refusal::new(what, "mount it as a file instead: cluster secret create --help".to_owned()));
        }
        let secret = variable::secret_name(stack, name);
        if !known.contains_key(name.as_str()) && view.named_by_name(FileKind::Secret.into(), &secret).is_some() {
            return Err(Refusal::new(
                format!("{name} cannot be stored, because the secret {secret} exists"),
                "choose another name".to_owned(),
            ));
        }
    }
    if known.len() + change.values.keys().filter(|name| !known.contains_key(name.as_str())).count() > MAX_VARIABLES {
        return Err(Refusal::new(
            format!("a stack can have at most {MAX_VARIABLES} variables"),
            format!("remove some: cluster env rm -p {stack} NAME"),
        ));
    }
    for name in &change.removed {
        let Some(named) = known.get(name.as_str()) else {
            let what = format!("stack {stack} has no variable `{:.40}`", name.escape_debug().to_string());
            return Err(Refusal { is_missing: true, what, hint: format!("list the variables: cluster env ls -p {stack}") });
        };
        if let Some(service) = users(view, named.id).next() {
            let hint = "remove it from the Compose file and deploy first".to_owned();
            return Err(Refusal::new(format!("the variable {name} is used by {}", service.spec.name), hint));
        }
        let mut alive = view.tasks().filter(|task| !task.status.state.is_terminal()).filter_map(|task| view.spec_of(task));
        if let Some(spec) = alive.find(|spec| spec.task.container.uses(named.id)) {
            let hint = format!("try again when it has stopped; see: cluster service ps {}", spec.name);
            return Err(Refusal::new(format!("the variable {name} is still used by a container of {}", spec.name), hint));
        }
    }
    Ok(())
}

/// Returns the object of a variable, without its values.
fn object(stack: &str, name: &str, is_plain: bool, id: NamedId, author: &Author) -> Named {
    let labels = [(STACK_LABEL, stack), (NAME_LABEL, name)].into_iter().chain(is_plain.then_some((PLAIN_LABEL, "true")));
    let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let content = NamedContent::Value(VersionedFile { kind: FileKind::Secret, is_template: false, versions: Vec::new() });
    Named { meta: Meta::default(), id, name: variable::secret_name(stack, name), labels, author: author.clone(), content }
}

/// Updates each service once, however many of its variables change.
fn update_services(view: &View, versions: &[(NamedId, u64)], author: &Author, planned: &mut PlannedRelease) {
    let services = BTreeMap::from_iter(versions.iter().flat_map(|(id, _)| users(view, *id)).map(|service| (&service.spec.name, service)));
    for (name, old) in services {
        let mut spec = ServiceSpec::clone(&old.spec);
        versions.iter().for_each(|(id, number)| spec.task.container.set_file_version(*id, *number));
        if spec == *old.spec {
            continue;
        }
        keep_count(Some(&old.spec), &mut spec);
        let action = StepAction::Update(changes(Some(&old.spec), &spec));
        planned.plan.steps.push(PlanStep { key: ObjectKey::Service(old.id), noun: "service", name: name.clone(), action });
        let object = Object::Service(Arc::new(Service::new(old.id, spec, author.clone())));
        planned.plan.changes.push(Change::Update { object, expect: old.meta.version });
        // The earlier version of a migration may be unable to run on the current data.
        planned.plan.changes.extend(
            old.is_restored_job().then_some(Change::Service(old.id, ServiceStep::Restored { is_undo: false, runs: false, revision: None })),
        );
    }
}
