//! Handles the requests of `cluster adopt` on a manager. They only read, or change the direction in a record.

mod changes;

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_api::pb::{self, AdoptAction};
use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_client::adoptions::{self, AdoptionRecord};
use cluster_client::deploy::{DeployPlan, PlanOptions};
use cluster_client::{Client, Exit, Failure, NodeView, ServiceView, VolumeView};
use cluster_types::adoption::{ADOPTION_LABEL, Adoption, Step};
use cluster_types::stack_of;
use tonic::Status;

use crate::driver::read_plan;
use crate::hosts::reasons;
use crate::names::stack_name;
use crate::plan::{Draft, Plan, draft};
use crate::steps::Work;
use crate::survey::Survey;
use crate::units::{self, Unit};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);

/// Handles a request. `client` is connected to this daemon.
///
/// # Errors
/// A name is unknown, the adoption is in no state for the request, or the managers cannot be reached.
#[cluster_async::compile_once]
pub async fn handle(client: Client, request: pb::AdoptRequest) -> Result<pb::AdoptResponse, Status> {
    let all = adoptions::list(&client, "").await.map_err(to_error)?;
    if request.action() == AdoptAction::Forget {
        return Ok(forget(&client, &request.names, &all).await.map(|()| Default::default())?);
    }
    let is_named = |record: &&AdoptionRecord| request.names.iter().any(|name| record.adoption.stacks.contains(&stack_name(name)));
    let open = Vec::from_iter(all.iter().filter(|record| !record.adoption.step.is_final()));
    let Some(name) = open.iter().copied().find(is_named).map(|record| &record.name) else {
        if request.action() == AdoptAction::Back {
            check_not_abandoned(&client, &request.names).await?;
        }
        let last = all.iter().filter(is_named).max_by_key(|record| record.version);
        return Ok(match (request.action(), last.map(|record| (&record.name, record.adoption.step))) {
            (AdoptAction::List, _) => list(&client, &open).await?,
            (AdoptAction::Plan | AdoptAction::Begin, _) => begin(&client, &request, &all).await?,
            (AdoptAction::Back, Some((name, Step::Returned)))
            | (AdoptAction::Files | AdoptAction::Finish, Some((name, Step::Finished))) => {
                pb::AdoptResponse { adoption: name.clone(), ..Default::default() }
            }
            (_, Some((name, step))) => {
                return Err(ApiError::precondition(format!("the adoption of {name} is over: it has {}", step.word())).into());
            }
            (_, None) => return Err(ApiError::not_found("adoption", &request.names.join(" ")).hint("list them: cluster adopt").into()),
        });
    };
    let record = adoptions::list(&client, name).await.map_err(to_error)?.pop().unwrap_or_default();
    if let Some(other) = request.names.iter().find(|name| !record.adoption.stacks.contains(&stack_name(name))) {
        return Err(
            ApiError::precondition(format!("{other} is not part of the adoption of {name}; name it in a command of its own")).into()
        );
    }
    Ok(steer(&client, &request, record).await?)
}

/// Takes the stacks out of the records of their adoptions, which must be over.
async fn forget(client: &Client, names: &[String], records: &[AdoptionRecord]) -> Result<(), ApiError> {
    let stacks = BTreeSet::from_iter(names.iter().map(|name| stack_name(name)));
    for stack in &stacks {
        let last = records.iter().filter(|it| it.name == *stack || it.adoption.stacks.contains(stack)).max_by_key(|it| it.version);
        let step = last.ok_or_else(|| ApiError::not_found("adoption", stack))?.adoption.step;
        if !step.is_final() {
            return Err(ApiError::precondition(format!("the adoption of {stack} is not over: it is at the step {}", step.word())));
        }
    }
    for mut record in records.iter().filter(|it| stacks.contains(&it.name) && it.adoption.step.is_final()).cloned() {
        record.adoption.stacks.clear();
        adoptions::write(client, &mut record).await.map_err(to_error)?;
    }
    Ok(())
}

async fn survey(client: &Client) -> Result<Survey, ApiError> {
    Survey::take(client).await.map_err(|error| ApiError::precondition(format!("{error:#}")))
}

async fn list(client: &Client, open: &[&AdoptionRecord]) -> Result<pb::AdoptResponse, ApiError> {
    let mut survey = survey(client).await?;
    let mut response = pb::AdoptResponse { refusals: std::mem::take(&mut survey.gaps), ..Default::default() };
    let units = units::all(&survey);
    for (position, unit) in units.iter().enumerate().filter(|(_, unit)| open.iter().all(|it| !it.adoption.stacks.contains(&unit.stack()))) {
        let companions = units::companions(&survey, &units, &BTreeSet::from([position]));
        let mut draft = draft(&survey, &units, &companions.keys().copied().chain([position]).collect(), false);
        ask_managers(client, &mut draft).await?;
        response.found.push(pb::DockerStack {
            name: unit.name.clone(),
            kind: unit.kind.to_owned(),
            hosts: BTreeSet::from_iter(unit.containers().map(|(host, _)| host.name.clone())).into_iter().collect(),
            services: unit.members.keys().cloned().collect(),
            companions: companions.keys().map(|other| units[*other].name.clone()).collect(),
            refusals: draft.refusals,
        });
    }
    Ok(response)
}

/// Makes the plan, and records it if the request says so and nothing prevents it.
async fn begin(client: &Client, request: &pb::AdoptRequest, records: &[AdoptionRecord]) -> Result<pb::AdoptResponse, ApiError> {
    let survey = survey(client).await?;
    let units = units::all(&survey);
    let mut draft = draft(&survey, &units, &choose(&survey, &units, &request.names)?, request.replace_traefik);
    ask_managers(client, &mut draft).await?;
    let Draft { mut plan, stacks, homes, steps, notes, losses, refusals } = draft;
    let mut response = pb::AdoptResponse { steps, notes, losses, refusals, ..Default::default() };
    if request.action() == AdoptAction::Begin && response.refusals.is_empty() {
        plan.timeout = choose_timeout(request, Duration::ZERO);
        let (name, volumes) = (stack_name(&request.names[0]), plan.volumes.iter().map(|volume| volume.paths.name.clone()).collect());
        let version = records.iter().find(|record| record.name == name).map_or(0, |record| record.version);
        let adoption =
            Adoption { stacks, volumes, homes, plan: serde_json::to_vec(&plan).unwrap_or_default().into(), ..Adoption::default() };
        adoptions::write(client, &mut AdoptionRecord { name: name.clone(), version, adoption, ..Default::default() })
            .await
            .map_err(to_error)?;
        response.adoption = name;
    }
    Ok(response)
}

fn choose(survey: &Survey, units: &[Unit<'_>], names: &[String]) -> Result<BTreeSet<usize>, ApiError> {
    let is_named = |unit: &Unit<'_>, name: &String| unit.name == *name || unit.stack() == *name;
    let missing = names.iter().map(String::as_str).find(|name| units.iter().all(|unit| !is_named(unit, &(*name).to_owned())));
    if let Some(name) = missing.or(names.is_empty().then_some("")) {
        let mut error = ApiError::not_found("Docker stack", name).hint("see what Docker runs: cluster adopt");
        error.message = [format!("Docker runs no stack, project, service or container `{name}`")]
            .into_iter()
            .chain(survey.gaps.clone())
            .collect::<Vec<_>>()
            .join("; ");
        return Err(error);
    }
    Ok((0..units.len()).filter(|position| names.iter().any(|name| is_named(&units[*position], name))).collect())
}

/// Lets the managers compare the secrets and configs, and validate the services without the objects that do not exist yet.
async fn ask_managers(client: &Client, draft: &mut Draft) -> Result<(), ApiError> {
    draft.refusals.extend(Work::reading(client, &draft.plan).value_refusals().await);
    for mut stack in draft.plan.files.keys().filter_map(|name| draft.plan.try_load(name).ok()) {
        stack.networks.clear();
        for service in &mut stack.services {
            (service.networks, service.spec.task.container.values, service.build) = (Vec::new(), Vec::new(), Some(Default::default()));
            service.spec.labels.insert(ADOPTION_LABEL.to_owned(), stack.name.clone());
        }
        match DeployPlan::new(client, &stack, PlanOptions::new(false, pb::Resolve::Never), &|_| {}).await {
            Ok(plan) => draft.notes.extend(plan.response(|_, _| true).warnings.into_iter().filter(|warning| warning.contains("traefik."))),
            Err(failure) if matches!(failure.exit, Exit::Unavailable | Exit::Timeout) => return Err(to_error(failure)),
            Err(failure) => draft.refusals.extend(reasons(&failure).iter().map(|reason| format!("{}: {reason}", stack.name))),
        }
    }
    Ok(())
}

/// Handles a request for an adoption that is not over.
async fn steer(client: &Client, request: &pb::AdoptRequest, mut record: AdoptionRecord) -> Result<pb::AdoptResponse, ApiError> {
    let (name, before) = (record.name.clone(), record.adoption.clone());
    let mut response = pb::AdoptResponse { adoption: name.clone(), ..Default::default() };
    let mut plan: Plan =
        serde_json::from_slice(before.plan.bytes()).map_err(|error| ApiError::precondition(format!("cannot read the plan: {error}")))?;
    let is_possible = match (request.action(), before.step) {
        (AdoptAction::Plan, Step::Switched) => {
            let services = client.all().await.map_err(to_error)?;
            let files = Work::reading(client, &plan).lost_files().await;
            response.losses = [changes::outdated_data(&plan, &services), changes::other_writers(&plan, &services), files].concat();
            true
        }
        (AdoptAction::Begin, Step::Switched) => compare(client, &plan).await.map(|_| true)?,
        (AdoptAction::Begin, step) if step.is_return() => record.adoption.reverse(),
        (AdoptAction::Back, step) if !step.is_return() => {
            response.notes = [check_volumes(client, &before).await?, changes::warnings(client, &plan).await.map_err(to_error)?].concat();
            record.adoption.reverse()
        }
        (AdoptAction::Files | AdoptAction::Finish, Step::Switched | Step::Finish) => {
            check_not_outdated(client, &record).await?;
            let volumes = changes::volumes_after_finish(client, &before).await.map_err(to_error)?;
            response.notes = [compare(client, &plan).await?, absent_hosts(client, &plan).await?, volumes].concat();
            response.files = plan.files.keys().map(|stack| (stack.clone(), plan.file(stack))).collect();
            if request.action() == AdoptAction::Finish {
                (record.adoption.step, record.adoption.reversed_by) = (Step::Finish, String::new());
            }
            true
        }
        (AdoptAction::Files | AdoptAction::Finish, _) => false,
        _ => true,
    };
    let unnamed = Vec::from_iter(before.stacks.iter().filter(|it| request.names.iter().all(|name| stack_name(name) != **it)).cloned());
    response.notes.extend((!unnamed.is_empty()).then(|| format!("the same adoption includes {}", unnamed.join(", "))));
    if !is_possible {
        let error =
            ApiError::precondition(format!("the adoption of {name} is at the step {}, where that is not possible", before.step.word()));
        return Err(error.hint("wait until it has ended: cluster adopt"));
    }
    if matches!(request.action(), AdoptAction::Begin | AdoptAction::Back | AdoptAction::Finish) {
        // The command reports only an error that occurs after this request.
        record.adoption.error.clear();
        let timeout = choose_timeout(request, plan.timeout);
        if timeout != plan.timeout && record.adoption.step.next().is_some() {
            plan.timeout = timeout;
            record.adoption.plan = serde_json::to_vec(&plan).unwrap_or_default().into();
        }
    }
    if record.adoption != before {
        adoptions::write(client, &mut record).await.map_err(to_error)?;
    }
    Ok(response)
}

/// Returns the timeout for a request. Without one of its own, it keeps an earlier timeout only if that is longer than
/// the default: services that start slowly do so in both directions.
fn choose_timeout(request: &pb::AdoptRequest, earlier: Duration) -> Duration {
    if request.timeout_ms > 0 { Duration::from_millis(request.timeout_ms) } else { earlier.max(DEFAULT_TIMEOUT) }
}

/// Fails if an adoption that is not in the cluster's state has stopped one of the units.
async fn check_not_abandoned(client: &Client, names: &[String]) -> Result<(), ApiError> {
    let survey = Survey::take(client).await.map_err(|error| ApiError::precondition(format!("{error:#}")))?;
    let is_named = |unit: &Unit<'_>| names.iter().any(|name| stack_name(name) == unit.stack());
    let Some(unit) = units::all(&survey).into_iter().find(|unit| is_named(unit) && unit.is_stopped_by_adoption()) else { return Ok(()) };
    let error = ApiError::precondition(format!("{} was stopped in Docker by an adoption that this cluster has no record of", unit.name));
    Err(error.hint("recover from a backup that was taken after the switch, or follow \"If the record is lost\" in docs/swarm.md"))
}

/// Fails if a finish would remove the side that has the data.
async fn check_not_outdated(client: &Client, AdoptionRecord { name, adoption, .. }: &AdoptionRecord) -> Result<(), ApiError> {
    let plan = read_plan(client, adoption).await.map_err(|error| ApiError::precondition(format!("{error:#}")))?;
    if adoption.step == Step::Switched && Work::reading(client, &plan).is_outdated().await {
        let error =
            ApiError::precondition(format!("Docker has the volumes of {name} again, so the cluster's state is older than its return"));
        return Err(error.hint(format!("remove it from the cluster, and adopt it again afterwards: cluster adopt {name} --back")));
    }
    Ok(())
}

/// Returns a note for each volume that the stacks have gained since the switch. Fails if other services use an adopted one.
async fn check_volumes(client: &Client, adoption: &Adoption) -> Result<Vec<String>, ApiError> {
    let (services, mut notes) = (client.all::<ServiceView>().await.map_err(to_error)?, Vec::new());
    let is_own = |view: &&ServiceView| stack_of(&view.spec().labels).is_some_and(|stack| adoption.stacks.contains(stack));
    for volume in client.all::<VolumeView>().await.map_err(to_error)? {
        let users = services.iter().filter(|view| volume.services.iter().any(|user| user == view.name()));
        let ((own, others), name): ((Vec<_>, Vec<_>), _) = (users.partition(is_own), &volume.named.name);
        if adoption.volumes.contains(name) {
            if let Some(user) = others.first().map(|view| view.name()) {
                let error = ApiError::precondition(format!("the volume {name} cannot return to Docker while {user} mounts it"));
                return Err(error.hint(format!("remove that service first: cluster service rm {user}")));
            }
        } else if let Some(user) = own.first().filter(|_| volume.volume.options.is_empty()) {
            notes.push(format!("the volume {name} of {} did not come from Docker, so its data stays in the cluster", user.name()));
        }
    }
    Ok(notes)
}

/// Returns a note for each stack that its file no longer describes. Fails if Docker has the only copy of a stack.
async fn compare(client: &Client, plan: &Plan) -> Result<Vec<String>, ApiError> {
    let (services, mut notes) = (client.all::<ServiceView>().await.map_err(to_error)?, Vec::new());
    for stack in plan.files.keys().filter_map(|name| plan.try_load(name).ok()).filter(|stack| !stack.services.is_empty()) {
        let name = &stack.name;
        if services.iter().all(|view| stack_of(&view.spec().labels) != Some(name)) {
            let error = ApiError::precondition(format!("the stack {name} has been removed from the cluster, so only Docker still has it"));
            return Err(error.hint(format!("return to Docker: cluster adopt {name} --back")));
        }
        let planned = DeployPlan::new(client, &stack, PlanOptions::new(true, pb::Resolve::Never), &|_| {}).await;
        if !planned.is_ok_and(|planned| planned.response(|_, _| true).steps.is_empty()) {
            notes.push(format!("{name} has been changed since the switch, so deploying its file would undo those changes"));
        }
    }
    Ok([notes, changes::outdated_data(plan, &services)].concat())
}

/// Returns a note for each host whose Docker cannot be reached any more.
async fn absent_hosts(client: &Client, plan: &Plan) -> Result<Vec<String>, ApiError> {
    let nodes = client.all::<NodeView>().await.map_err(to_error)?;
    let used = plan.hosts.iter().filter(|(id, _)| plan.images.iter().any(|image| image.hosts.contains(id)));
    let absent = used.filter(|(id, name)| nodes.iter().all(|view| view.node.id != **id && view.node.description.hostname != **name));
    Ok(absent.map(|(_, name)| format!("{name} is no longer in the cluster, so its Docker keeps its containers and volumes")).collect())
}

fn to_error(failure: Failure) -> ApiError {
    let kind = match failure.exit {
        Exit::Unavailable => ApiErrorKind::Unavailable,
        Exit::Conflict => ApiErrorKind::Conflict,
        Exit::Timeout => ApiErrorKind::Timeout,
        _ => ApiErrorKind::Precondition,
    };
    let error = ApiError::new(kind, failure.code.as_deref().unwrap_or(code::PRECONDITION), reasons(&failure).join("; "));
    failure.fixes.into_iter().next().into_iter().fold(error, ApiError::hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_without_a_timeout_inherits_only_one_that_is_longer_than_the_default() {
        let (short, long) = (DEFAULT_TIMEOUT / 2, DEFAULT_TIMEOUT * 2);
        let request = |timeout_ms| pb::AdoptRequest { timeout_ms, ..Default::default() };
        assert_eq!(choose_timeout(&request(0), short), DEFAULT_TIMEOUT);
        assert_eq!(choose_timeout(&request(0), long), long);
        assert_eq!(choose_timeout(&request(8_000), long), Duration::from_secs(8));
    }
}
