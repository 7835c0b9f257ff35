//! Service events: spec changes and their authors, the progress of updates and job runs, and
//! scheduling or allocation failures.

use cluster_types::stack::DEPLOY_LABEL;
use cluster_types::verdict::ComparisonState;
use cluster_types::{Author, Service, ServiceMode, ServiceSpec, UpdateState, stack_of};

use super::{EventDetails, reason_suffix};
use crate::planning::fields;

pub(super) fn describe(service: &Service, before: Option<&Service>, is_gone: bool) -> Option<EventDetails> {
    match before {
        _ if is_gone => Some(EventDetails::new("remove", "removed")),
        None => {
            let (tasks, image) = (tasks(&service.spec), image(&service.spec));
            let told = EventDetails::new("create", format!("created: {tasks} of {image}")).with("image", image);
            Some(with_author(told, &service.author))
        }
        Some(before) => {
            let told = changed_spec(service, before).or_else(|| changed_update(service, before));
            let told = told.or_else(|| changed_run(service, before)).or_else(|| changed_shortage(service, before));
            told.or_else(|| changed_comparison(service, before))
        }
    }
}

fn changed_spec(service: &Service, before: &Service) -> Option<EventDetails> {
    if service.spec_version == before.spec_version {
        return None;
    }
    let last = service.history.last()?;
    let is_new = before.history.last().is_none_or(|before| before.number != last.number);
    let author = last.scaled.as_ref().filter(|_| !is_new).map_or(&last.author, |scaled| &scaled.author);
    let told = match last.restores.filter(|_| is_new) {
        // The users of a stack know its releases, and not the revisions of its services.
        Some(_) if stack_of(&service.spec.labels).is_some() => {
            EventDetails::new("update", format!("rolled back: {}", differences(&before.spec, &service.spec)))
        }
        Some(number) => EventDetails::new("update", format!("rolled back to revision {number}")),
        None if service.spec.labels.get(DEPLOY_LABEL) != before.spec.labels.get(DEPLOY_LABEL) => {
            EventDetails::new("update", format!("deployed: {}", differences(&before.spec, &service.spec)))
        }
        None => EventDetails::new("update", format!("updated: {}", differences(&before.spec, &service.spec))),
    };
    let (now, then) = (image(&service.spec), image(&before.spec));
    let told = if now == then { told } else { told.with("image.old", then).with("image.new", now) };
    let (now, then) = (service.spec.mode.tasks(), before.spec.mode.tasks());
    let told = match (then, now) {
        (Some(then), Some(now)) if then != now => told.with("replicas.old", then).with("replicas.new", now),
        _ => told,
    };
    Some(with_author(told, author))
}

/// Summarizes a spec change. Shows values only for the image and the task count, because other
/// values may be long or secret.
fn differences(before: &ServiceSpec, now: &ServiceSpec) -> String {
    let (mut told, mode) = (Vec::new(), before.mode != now.mode);
    if mode {
        told.push(format!("{} -> {}", tasks(before), tasks(now)));
    }
    if image(before) != image(now) {
        told.push(format!("image {} -> {}", image(before), image(now)));
    } else if let Some((_, digest)) = now.task.container.image.split_once("@sha256:")
        && before.task.container.image != now.task.container.image
    {
        told.push(format!("image {}@{digest:.8}", image(now)));
    }
    for change in fields::changes(Some(before), now).iter().filter(|change| !change.field.contains(DEPLOY_LABEL)) {
        // The key of a label or a variable is in brackets, and may contain dots.
        let last_dot = change.field.split('[').next().and_then(|path| path.rfind('.'));
        let name = change.field[last_dot.map_or(0, |dot| dot + 1)..].to_owned();
        if !change.field.starts_with("mode") && change.field != "task.container.image" && !told.contains(&name) {
            told.push(name);
        }
    }
    if told.is_empty() { "image digest".to_owned() } else { told.join(", ") }
}

/// Describes a change of the update state. The start of an update is already covered by the spec
/// change's event.
fn changed_update(service: &Service, before: &Service) -> Option<EventDetails> {
    let now = service.update.as_ref()?;
    let then = before.update.as_ref().map(|update| update.state);
    let is_resumed = then.is_some_and(UpdateState::is_waiting_for_user);
    if then == Some(now.state) || (now.state == UpdateState::Updating && !is_resumed) {
        return None;
    }
    let word = if now.state.is_running() && is_resumed { "update resumed".to_owned() } else { state(now.state) };
    let told = EventDetails::new("update", format!("{word}{}", reason_suffix(now.detail()))).with("updatestate.new", now.state.as_str());
    let told = service.update_cause().into_iter().fold(told, |told, cause| told.with("cause", cause.word()));
    Some(then.into_iter().fold(told, |told, then| told.with("updatestate.old", then.as_str())))
}

/// Describes the start or the end of a comparison with the previous version. A fault has the event of its return.
fn changed_comparison(service: &Service, before: &Service) -> Option<EventDetails> {
    let state = |service: &Service| Some(service.judgment.as_ref()?.comparison?.state);
    let words = match state(service).filter(|now| Some(*now) != state(before))? {
        ComparisonState::Running => "may be broken: comparing it with the previous version",
        ComparisonState::NoDifference => "comparison ended: the previous version is no better",
        ComparisonState::EarlierFailed => "comparison ended: the previous version fails too",
        ComparisonState::Impossible => "comparison ended: the previous version cannot be started",
        ComparisonState::Restarted => return None,
    };
    Some(EventDetails::new("update", words))
}

fn state(state: UpdateState) -> String {
    if state.is_rollback() { state.as_str().replace('_', " ") } else { format!("update {}", state.as_str()) }
}

/// Describes a job run that ended or was skipped.
fn changed_run(service: &Service, before: &Service) -> Option<EventDetails> {
    let now = service.job.as_ref()?;
    let was_on = before.job.as_ref().is_none_or(|job| job.iteration < now.iteration || job.ended.is_none());
    if now.ended.is_some() && was_on && !now.is_restored {
        let words = format!("run {} ended: {} of {} tasks completed", now.iteration, now.completed, now.wanted);
        return Some(EventDetails::new("update", words).with("run", now.iteration));
    }
    let last = now.runs.last().filter(|run| run.iteration == 0)?;
    let is_known = before.job.as_ref().is_some_and(|job| job.runs.last() == Some(last));
    (!is_known).then(|| EventDetails::new("update", format!("a scheduled run was {}", last.outcome)))
}

/// Describes a new shortage of nodes, addresses or ports. The end of a shortage needs no event,
/// because the events of the tasks show it.
fn changed_shortage(service: &Service, before: &Service) -> Option<EventDetails> {
    let is_new = |reason: &str| before.unplaced.iter().all(|unplaced| unplaced.reason != reason);
    let no_node = service.unplaced.iter().find(|unplaced| is_new(&unplaced.reason));
    if let Some(unplaced) = no_node {
        return Some(EventDetails::new("update", format!("has pending tasks: {}", unplaced.reason)));
    }
    let error = service.endpoint.error.as_ref().filter(|error| before.endpoint.error.as_ref() != Some(error))?;
    Some(EventDetails::new("update", format!("could not get an address or port: {error}")))
}

/// Adds the author and the author's message.
fn with_author(mut told: EventDetails, author: &Author) -> EventDetails {
    if author.by.is_empty() {
        return told;
    }
    if !author.message.is_empty() {
        told.words = format!("{} (by {}: {})", told.words, author.by, author.message);
        told = told.with("reason", &author.message);
    }
    told.with("by", &author.by)
}

fn tasks(spec: &ServiceSpec) -> String {
    match (spec.mode, spec.mode.tasks()) {
        (_, Some(1)) => "1 task".to_owned(),
        (_, Some(count)) => format!("{count} tasks"),
        (ServiceMode::GlobalJob, None) => "one job task per node".to_owned(),
        (_, None) => "one task per node".to_owned(),
    }
}

/// Returns the image reference without its pinned digest.
fn image(spec: &ServiceSpec) -> &str {
    let image = &spec.task.container.image;
    image.split_once('@').filter(|(name, _)| !name.is_empty()).map_or(image, |(name, _)| name)
}
