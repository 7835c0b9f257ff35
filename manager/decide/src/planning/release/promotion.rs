//! Chooses the images of a stack's services: those that another stack has run, or else the stack's own.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::compose::dns_label;
use cluster_types::image::without_pin;
use cluster_types::release::{Origin, Release, ReleaseState};
use cluster_types::{Author, Change, ImageRef, NamedKind, Object, ObjectKey, Service, ServiceSpec, stack_of};

use super::{NewRelease, PlannedRelease, Refusal, check_no_job_is_stopped};
use crate::base::stack_objects::belongs_to;
use crate::planning::fields::changes;
use crate::planning::stack::{PlanStep, StackSpec, StepAction};
use crate::queries::releases;
use crate::services::autoscale::keep_count;
use crate::storage::writers::is_database;

/// Returns the release whose images a promotion takes. Number 0 is the one that the stack runs.
///
/// # Errors
/// There is no such release, it has not succeeded, or the stack no longer runs its images.
pub fn source<'v>(view: &'v View, stack: &str, number: u64) -> Result<&'v Release, Refusal> {
    let found = match number {
        0 => view.releases_of(stack).filter(|(_, release)| !release.result.state.is_reverted()).last(),
        number => releases::find(view, stack, number),
    };
    let what = if number == 0 { "no release to promote".to_owned() } else { format!("no release {number}") };
    let (_, release) = found.ok_or_else(|| Refusal::missing(format!("stack {stack} has {what}"), stack))?;
    if release.result.state == ReleaseState::Succeeded {
        return if number == 0 { check_running(view, release).map(|()| release) } else { Ok(release) };
    }
    let what = format!(
        "release {} of {stack} cannot be promoted, because its result is `{}`",
        release.number,
        release.result.state.outcome().word()
    );
    Err(Refusal::new(what, format!("choose one that has succeeded with --from {stack}@NUMBER; see: cluster history -p {stack}")))
}

/// Checks that no manual update or rollback has withdrawn an image of a release.
fn check_running(view: &View, Release { stack, number, services, .. }: &Release) -> Result<(), Refusal> {
    let is_withdrawn = |spec: &&Arc<ServiceSpec>| {
        let is_other = |it: &Arc<Service>| it.spec.task.container.image != spec.task.container.image;
        // An undoing leaves a database with its new image.
        view.service_by_name(&spec.name).is_some_and(is_other) && !is_database(view, spec, services)
    };
    let Some(spec) = services.values().find(is_withdrawn) else { return Ok(()) };
    Err(Refusal::new(
        format!("{} no longer runs the image of release {number} of {stack}", spec.name),
        format!("deploy {stack} again, or choose a release with --from {stack}@NUMBER; see: cluster history -p {stack}"),
    ))
}

/// Gives a service of `stack` the image of its counterpart. Returns whether there is one, and adds any warning.
fn take_image(view: &View, source: &Release, stack: &str, spec: &mut ServiceSpec, warnings: &mut Vec<String>) -> bool {
    let key = spec.name.strip_prefix(&dns_label(stack)).unwrap_or(&spec.name);
    let Some(other) = source.services.get(&dns_label(&format!("{}{key}", source.stack))) else { return false };
    let (own, tested) = (without_pin(&spec.task.container.image), &other.task.container.image);
    if own.parse::<ImageRef>().ok() != without_pin(tested).parse().ok() && is_database(view, other, &source.services) {
        let tested = without_pin(tested);
        warnings.push(format!(
            "{} keeps {own} although {} runs {tested}, because a promotion does not upgrade a database",
            spec.name, other.name
        ));
    } else {
        if !tested.contains('@') {
            warnings.push(format!("{} runs {tested} without a digest, so {} may get another image", other.name, spec.name));
        }
        spec.task.container.image.clone_from(tested);
        spec.task.placement.image_platforms.clone_from(&other.task.placement.image_platforms);
    }
    true
}

impl StackSpec {
    /// Gives the services the images of `source`. Returns warnings.
    ///
    /// # Errors
    /// A service whose image would have to be built has no counterpart.
    pub fn promote(&mut self, view: &View, source: &Release) -> Result<Vec<String>, Refusal> {
        let mut warnings = Vec::new();
        for service in &mut self.services {
            if take_image(view, source, &self.name, &mut service.spec, &mut warnings) {
                continue;
            }
            let what = format!("release {} of {} has no service that corresponds to {}", source.number, source.stack, service.spec.name);
            if service.has_build {
                return Err(Refusal::new(what, format!("deploy the service to {} first, or deploy without --from", source.stack)));
            }
            warnings.push(format!("{what}, which gets the image in the Compose file"));
        }
        Ok(warnings)
    }

    /// Keeps the image of each service that the stack could build, but does not in this deploy, unless the
    /// image's tag is newer and was not set by the build of another stack.
    pub fn keep_own_images(&mut self, view: &View) {
        let promotions =
            view.releases_of(&self.name).filter(|(_, it)| matches!(it.origin, Origin::Promotion(..)) && !it.result.state.is_reverted());
        let promoted = promotions.last().map(|(named, _)| named.meta.created);
        for spec in self.services.iter_mut().filter(|service| service.has_build).map(|service| &mut service.spec) {
            let Some(image) = spec.task.container.image.parse::<ImageRef>().ok().filter(|image| image.digest.is_none()) else { continue };
            let Some(old) = view.service_by_name(&spec.name).filter(|old| belongs_to(old, &self.name)) else { continue };
            let tag_of = |it: &ImageRef| view.named_by_name(NamedKind::Tag, &format!("{}:{}", it.cluster_repository(), it.tag.as_deref()?));
            let tag = tag_of(&image);
            // A limited token builds under another name, so nothing in the cluster has the one in the file.
            let builder = old.spec.task.container.image.parse().ok().and_then(|running| stack_of(&tag_of(&running)?.labels));
            let is_renamed = tag.is_none() && image.tag.as_deref() == Some("latest") && builder == Some(&self.name);
            let is_foreign = tag.and_then(|tag| stack_of(&tag.labels)).is_some_and(|builder| builder != self.name);
            if is_foreign || is_renamed || promoted > tag.map(|tag| tag.meta.updated) {
                spec.task.container.image.clone_from(&old.spec.task.container.image);
            }
        }
    }
}

/// Plans the promotion of `source` to the services that a stack has now.
///
/// # Errors
/// The stacks have no service in common.
pub fn plan(view: &View, stack: &str, source: &Release, author: &Author) -> Result<PlannedRelease, Refusal> {
    let traits = releases::latest(view, stack).map(|(_, release)| release.traits.clone()).unwrap_or_default();
    let release = NewRelease {
        origin: Origin::Promotion(source.stack.clone(), source.number),
        commit: source.commit.clone(),
        traits,
        may_undo: true,
    };
    let (mut planned, mut has_counterpart) = (PlannedRelease { release, ..PlannedRelease::default() }, false);
    let services = BTreeMap::from_iter(view.services().filter(|it| belongs_to(it, stack)).map(|it| (&it.spec.name, it)));
    for (name, old) in services {
        let mut spec = ServiceSpec::clone(&old.spec);
        has_counterpart |= take_image(view, source, stack, &mut spec, &mut planned.warnings);
        if spec.task.container.image != old.spec.task.container.image {
            keep_count(Some(&old.spec), &mut spec);
            let action = StepAction::Update(changes(Some(&old.spec), &spec));
            planned.plan.steps.push(PlanStep { key: ObjectKey::Service(old.id), noun: "service", name: name.clone(), action });
            let object = Object::Service(Arc::new(Service::new(old.id, spec, author.clone())));
            planned.plan.changes.push(Change::Update { object, expect: old.meta.version });
        }
    }
    check_no_job_is_stopped(view, &planned.plan)?;
    let hint = format!("deploy it from its Compose file: cluster deploy -p {stack} --from {}", source.stack);
    if has_counterpart { Ok(planned) } else { Err(Refusal::new(format!("{stack} has no service that {} has too", source.stack), hint)) }
}
