//! Reads from earlier runs what a container's current state does not show: that its service has completed, or that it
//! runs only between two failures.

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::json::text;
use crate::survey::{Host, Survey};
use crate::units::Member;

/// Docker also takes a container that has run for this long to have recovered.
const RECOVERY_TIME: SignedDuration = SignedDuration::from_secs(10);
const REPEATED_FAILURES: usize = 2;

/// Returns the states of a service's tasks, beginning with the newest.
fn task_states<'s>(survey: &'s Survey, service: &Value) -> Vec<&'s str> {
    let mut tasks = Vec::from_iter(survey.swarm.tasks.iter().filter(|task| task["ServiceID"] == service["ID"]));
    tasks.sort_by_key(|task| std::cmp::Reverse(time(&task["CreatedAt"])));
    tasks.into_iter().map(|task| text(&task["Status"]["State"])).collect()
}

fn time(value: &Value) -> Option<Timestamp> {
    text(value).parse().ok()
}

/// Returns whether a service that is no job has ended like one, as migrations in a swarm often do.
pub(super) fn has_completed(survey: &Survey, member: &Member<'_>) -> bool {
    member.service.is_some_and(|service| {
        let stays_down = ["none", "on-failure"].contains(&text(&service["Spec"]["TaskTemplate"]["RestartPolicy"]["Condition"]));
        stays_down && member.running().next().is_none() && task_states(survey, service).first() == Some(&"complete")
    })
}

/// Returns the number of containers that are up, but have only just started again after repeated failures.
pub(super) fn failing(survey: &Survey, member: &Member<'_>) -> usize {
    let ended = member.service.into_iter().flat_map(|service| task_states(survey, service));
    let failures = ended.filter(|state| ["complete", "shutdown", "failed"].contains(state)).take_while(|state| *state == "failed").count();
    let has_failed =
        |container: &Value| failures >= REPEATED_FAILURES || container["RestartCount"].as_u64() >= Some(REPEATED_FAILURES as u64);
    member.running().filter(|(host, container)| has_failed(container) && !has_recovered(host, container)).count()
}

fn has_recovered(host: &Host, container: &Value) -> bool {
    let times = time(&host.info["SystemTime"]).zip(time(&container["State"]["StartedAt"]));
    container["State"]["Restarting"] != true && times.is_none_or(|(now, started)| now.duration_since(started) >= RECOVERY_TIME)
}

/// Returns the host of the last task of a service that has had a container.
pub(super) fn last_host<'s>(survey: &'s Survey, service: &Value) -> Option<&'s Host> {
    let own = survey.swarm.tasks.iter().filter(|task| task["ServiceID"] == service["ID"]);
    let started = own.filter(|task| !text(&task["Status"]["ContainerStatus"]["ContainerID"]).is_empty());
    survey.host_in_swarm(text(&started.max_by_key(|task| text(&task["CreatedAt"]))?["NodeID"]))
}
