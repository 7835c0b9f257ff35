//! Deploys a stack: all services and networks of an application at once. `cluster_decide::stack`
//! computes the changes. Secrets and configs are written beforehand, and the services refer to
//! their latest versions.

use std::collections::{BTreeMap, BTreeSet};

use cluster_api::status::{ApiError, Kind, code};
use cluster_api::{FieldError, pb};
use cluster_decide::images;
use cluster_decide::stack::{self, Deed, Plan, ServiceWish, Step, Wish};
use cluster_decide::validate::Problem;
use cluster_state::View;
use cluster_types::{ImageRef, NamedAttachment, NetworkSpec, STACK_LABEL, Service, ValueKind, Version};

use super::by::By;
use super::pin::pin_stack;
use super::{image_volumes, named, network, preview, service};
use crate::core::Core;
use crate::request::Key;

/// The maximum number of services named in an error.
const NAMED: usize = 10;

/// Deploys a stack, or only returns the plan if the request asks for that.
pub(super) async fn deploy(core: &Core, key: Key, by: &By, request: pb::DeployStackRequest) -> Result<pb::DeployStackResponse, ApiError> {
    if request.name.is_empty() {
        return Err(FieldError::new("name", "is missing").into());
    }
    let view = core.read_current().await?;
    if view.request(key.request()).is_some() {
        return Ok(answer(view.index(), &Plan::default(), Vec::new()));
    }
    let author = by.author(request.message.clone())?;
    let index = view.index();
    let decide = |view: &View, wish: &Wish| {
        unchanged(view, &request.name, Version(request.seen))?;
        permitted(by, view, wish)?;
        stack::plan(view, wish, &author, key.request().bits()).map_err(refused)
    };
    let (view, written) = stack::with_values(&view, &values(&request)?, key.request().bits()).map_err(refused)?;
    let mut wish = read(&view, &request)?;
    let mut warnings = wish.honour_labels(&view).map_err(refused)?;
    // Validate first, so that an invalid request causes no registry lookups.
    decide(&view, &wish)?;
    let unbuilt = unbuilt(&view, &request, &wish);
    let how = request.resolve.map_or(pb::Resolve::Always, |_| request.resolve());
    warnings.extend(pin_all(core, &view, &mut wish, how, &unbuilt).await?);
    warnings.extend(image_volumes::inspect(core, &mut wish, &unbuilt).await);
    warnings.extend(wish.name_volumes(&view));
    let mut plan = if request.plan_only {
        decide(&view, &wish)?
    } else {
        // Registry lookups are slow, so another deploy of the stack may have run meanwhile.
        // Serialize deploys and plan again, because two independent plans would produce a mix of
        // both stacks.
        let _turn = core.deploys.lock().await;
        let view = core.read_settled().await?;
        if view.request(key.request()).is_some() {
            return Ok(answer(view.index(), &Plan::default(), warnings));
        }
        let plan = decide(&view, &wish)?;
        if !plan.changes.is_empty()
            && let Err(error) = core.propose(key, plan.changes.clone()).await
        {
            // Report a conflict if a service was changed after the state was read.
            unchanged(&*core.read_current().await?, &request.name, view.index())?;
            return Err(error);
        }
        plan
    };
    plan.steps.splice(0..0, written);
    Ok(answer(index, &plan, warnings))
}

/// Checks that the caller is authorized for both the existing and the requested service specs.
fn permitted(by: &By, view: &View, wish: &Wish) -> Result<(), ApiError> {
    let old = wish.services.iter().filter_map(|service| known(view, wish, service)).map(|service| &*service.spec);
    wish.services.iter().map(|service| &service.spec).chain(old).try_for_each(|spec| by.may_touch(spec))
}

/// Returns the existing service of the stack with the same name.
fn known<'v>(view: &'v View, wish: &Wish, service: &ServiceWish) -> Option<&'v Service> {
    view.service_by_name(&service.spec.name).filter(|known| stack::is_of(known, &wish.name)).map(|known| &**known)
}

/// Returns the images that the stack builds itself and that the cluster does not have yet. Their
/// names are private, so they are never looked up in a registry.
fn unbuilt(view: &View, request: &pb::DeployStackRequest, wish: &Wish) -> BTreeSet<String> {
    let built = request.services.iter().zip(&wish.services).filter(|(asked, _)| asked.is_built);
    let is_missing = |image: &&String| image.parse::<ImageRef>().is_ok_and(|image| images::meaning(view, &image).is_none());
    built.map(|(_, service)| &service.spec.task.container.image).filter(is_missing).cloned().collect()
}

async fn pin_all(core: &Core, view: &View, wish: &mut Wish, how: pb::Resolve, unbuilt: &BTreeSet<String>) -> Result<Vec<String>, ApiError> {
    let known: Vec<Option<&Service>> = wish.services.iter().map(|service| known(view, wish, service)).collect();
    let specs = wish.services.iter_mut().map(|service| &mut service.spec).zip(known);
    pin_stack(core, specs.filter(|(spec, _)| !unbuilt.contains(&spec.task.container.image)).collect(), how).await
}

fn refused(problems: Vec<Problem>) -> ApiError {
    ApiError::invalid(problems.into_iter().map(named::field).collect())
}

/// Returns the secrets and configs that will be written before the deploy. Only a plan may rely on
/// them.
fn values(request: &pb::DeployStackRequest) -> Result<Vec<(ValueKind, String)>, ApiError> {
    if !request.plan_only && !request.values.is_empty() {
        return Err(FieldError::new("values", "are only allowed in a plan: write the secrets and configs before deploying").into());
    }
    let read = |value: &pb::StackValue| {
        let kind = pb::ValueKind::try_from(value.kind).map_err(|_| FieldError::new("values.kind", "is not a known value"))?;
        Ok((kind.into(), value.name.clone()))
    };
    request.values.iter().map(read).collect()
}

/// Checks that the stack has not changed since index `seen`, so that a deploy applies exactly the
/// plan that the user reviewed.
fn unchanged(view: &View, name: &str, seen: Version) -> Result<(), ApiError> {
    let changed = if seen == Version::default() { Vec::new() } else { stack::changed_since(view, name, seen) };
    let changed: Vec<&str> = changed.iter().map(String::as_str).collect();
    let Some(changed) = network::some_of(&changed, NAMED) else { return Ok(()) };
    let message = format!("stack {name} was changed by another request after the plan was made: {changed}");
    Err(ApiError::new(Kind::Conflict, code::CHANGED, message).hint("review the new plan: cluster plan"))
}

fn read(view: &View, request: &pb::DeployStackRequest) -> Result<Wish, ApiError> {
    let labels: BTreeMap<String, String> = [(STACK_LABEL.to_owned(), request.name.clone())].into();
    let network = |spec: &pb::NetworkSpec| -> Result<NetworkSpec, FieldError> {
        let mut spec = NetworkSpec::try_from(spec.clone())?;
        spec.labels.extend(labels.clone());
        Ok(spec)
    };
    let service = |wanted: &pb::StackService| -> Result<ServiceWish, ApiError> {
        let mut spec = service::spec(view, wanted.spec.clone())?;
        spec.labels.extend(labels.clone());
        let networks = wanted.networks.iter().cloned().map(NamedAttachment::try_from).collect::<Result<_, _>>()?;
        Ok(ServiceWish { spec, networks, keeps_scale: wanted.keep_scale, image_volumes: None })
    };
    Ok(Wish {
        name: request.name.clone(),
        networks: request.networks.iter().map(network).collect::<Result<_, _>>()?,
        services: request.services.iter().map(service).collect::<Result<_, _>>()?,
        keeps_others: request.keep_others,
    })
}

/// Builds the response. `index` is the log index of the state that the plan is based on.
fn answer(index: Version, plan: &Plan, warnings: Vec<String>) -> pb::DeployStackResponse {
    pb::DeployStackResponse { steps: plan.steps.iter().map(step).collect(), index: index.0, warnings }
}

fn step(step: &Step) -> pb::StackStep {
    let (deed, fields) = match &step.deed {
        Deed::Create => (pb::stack_step::Deed::Create, Vec::new()),
        Deed::Update(fields) => (pb::stack_step::Deed::Update, fields.iter().map(preview::field).collect()),
        Deed::Remove => (pb::stack_step::Deed::Remove, Vec::new()),
    };
    pb::StackStep { deed: deed.into(), noun: step.noun.to_owned(), name: step.name.clone(), fields }
}
