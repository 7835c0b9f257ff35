//! Waits for the result of a release, which only the managers decide, and turns it into the result of the command.

use std::time::Duration;

use cluster_compose::stack::Stack;
use cluster_types::release::ReleaseOutcome;
use tokio::time::Instant;

use super::aftermath;
use super::health::{Changed, await_healthy, first_replaced, services_of};
use crate::releases::{self, ReleaseView};
use crate::wait::{WaitObserver, quoted};
use crate::{Cause, Client, Exit, Failure};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the details of a failure may take.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(15);

/// Shows the progress of the stack's services, and then waits until the release has its result. Number 0 means
/// that the command has created no release. A failure names the uploaded files that do not have the version that their specs ask for.
pub(crate) async fn await_release(
    client: &Client,
    stack: &Stack,
    release: (u64, Changed),
    timeout: Option<Duration>,
    observer: WaitObserver<'_>,
) -> Result<(), Failure> {
    let Err(failure) = follow(client, stack, release, timeout, observer).await else { return Ok(()) };
    let skipped = super::skipped_edits_of(client, |name| stack.services.iter().any(|service| service.spec.name == name));
    let skipped = tokio::time::timeout(DETAILS_TIMEOUT, skipped).await.ok().and_then(Result::ok).unwrap_or_default();
    Err(skipped.into_iter().fold(failure, |failure, (path, source)| {
        let failure = failure.fix(format!("to replace what containers have written to {source}, deploy with: --overwrite {source}"));
        with_notes(failure, [format!("{path} was neither updated nor rolled back, because containers have written to {source}.")])
    }))
}

async fn follow(
    client: &Client,
    stack: &Stack,
    (number, changed): (u64, Changed),
    timeout: Option<Duration>,
    observer: WaitObserver<'_>,
) -> Result<(), Failure> {
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    let number = if number == 0 { release_in_progress(client, stack).await? } else { number };
    let deployed = services_of(client, stack).await?;
    let waited = await_healthy(client, stack, (&deployed, changed), timeout, observer).await;
    if number == 0 {
        return waited;
    }
    let Some(release) = await_result(client, (&stack.name, number), waited.is_err(), deadline).await? else { return waited };
    let (name, pb) = (format!("release {} of {}", release.content.number, stack.name), &release.content);
    let history = format!("see its state: cluster history -p {} {}", stack.name, pb.number);
    match (release.state(), waited) {
        (_, waited) if pb.has_returned => Err(undone(client, &name, &release, waited.err()).await),
        (ReleaseOutcome::InProgress, Err(failure)) if pb.may_undo => {
            Err(with_notes(failure, [format!("The managers undo {name} if it fails.")]))
        }
        (ReleaseOutcome::InProgress, Ok(())) if !pb.awaits_user => {
            let failure = Failure::new("E0303", format!("timed out: {name} has no result yet")).exit(Exit::Timeout);
            Err(failure.fix(history).note("The release continues in the background."))
        }
        (ReleaseOutcome::Failed, waited) => {
            let failure = waited
                .err()
                .unwrap_or_else(|| Failure::new("E0301", format!("{name} has failed")).exit(Exit::Tasks).cause(pb.reason.clone()));
            let failure =
                if pb.may_undo { failure.fix(format!("return the whole stack: cluster rollback -p {}", stack.name)) } else { failure };
            Err(with_notes(failure, pb.notes.clone()))
        }
        (ReleaseOutcome::Succeeded, Err(failure)) if failure.exit == Exit::RolledBack => {
            // The managers try a release again if the earlier version has failed too.
            let is_back = first_replaced(&deployed, &services_of(client, stack).await?).is_none();
            if is_back { Ok(()) } else { Err(failure) }
        }
        (_, waited) => waited,
    }
}

/// Returns the number of a release that may still undo some of these services, or 0. A deploy that changes nothing,
/// such as a repeated one, shares its result.
async fn release_in_progress(client: &Client, stack: &Stack) -> Result<u64, Failure> {
    let is_selected = |name: &String| stack.services.iter().any(|service| service.spec.name == *name);
    let is_shared = |it: &&ReleaseView| {
        it.state() == ReleaseOutcome::InProgress
            && !it.content.has_returned
            && it.content.may_undo
            && it.content.changed.iter().any(is_selected)
    };
    Ok(releases::list(client, &stack.name).await?.iter().find(is_shared).map_or(0, |release| release.content.number))
}

/// Returns the release once it has a result, waits for a user, or the time is up. If a later release has taken
/// its services over, that one decides.
async fn await_result(
    client: &Client,
    (stack, mut number): (&str, u64),
    has_failed: bool,
    deadline: Option<Instant>,
) -> Result<Option<ReleaseView>, Failure> {
    loop {
        let all = releases::list(client, stack).await?;
        let Some(release) = all.iter().find(|release| release.content.number == number) else { return Ok(None) };
        if release.content.is_superseded && !has_failed && all.iter().any(|later| later.content.number == number + 1) {
            number += 1;
            continue;
        }
        let is_over = release.state() != ReleaseOutcome::InProgress || release.content.awaits_user;
        if is_over || deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Ok(Some(release.clone()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the error for a release that the managers have rolled back. `observed` is how its wait has ended.
async fn undone(client: &Client, name: &str, release: &ReleaseView, observed: Option<Failure>) -> Failure {
    let (content, stack) = (&release.content, &release.content.stack);
    let (what, exit, state) = match release.state() {
        ReleaseOutcome::Undone => ("was rolled back", Exit::RolledBack, "The previous version is serving."),
        ReleaseOutcome::InProgress => ("is being rolled back", Exit::RolledBack, "The managers continue to restore the previous version."),
        _ => ("was rolled back", Exit::Tasks, "The previous version is restored, but it does not work either."),
    };
    let mut failure =
        Failure::new(if exit == Exit::Tasks { "E0301" } else { "E0305" }, format!("{name} {what}, because {} failed", content.service))
            .exit(exit);
    let is_about_cause = |observed: &Failure| observed.what.split([' ', ':', ',']).any(|word| word == content.service);
    let details = observed.filter(is_about_cause).map(|observed| observed.causes).unwrap_or_default();
    let is_new = |cause: &Cause| matches!(cause, Cause::Message(text) if *text != content.reason);
    failure.causes = [Cause::Message(content.reason.clone())].into_iter().chain(details.into_iter().filter(is_new)).collect();
    let stored = (!content.output.is_empty()).then(|| format!("the last output of {}:{}", content.service, quoted(&content.output)));
    // The stored output may be that of a health check.
    let logged = aftermath::last_output(client, &content.service, release.created.0).await;
    for output in stored.into_iter().chain(logged) {
        let is_quoted = |line: &str| failure.causes.iter().any(|cause| matches!(cause, Cause::Message(text) if text.contains(line)));
        if !output.lines().last().is_some_and(is_quoted) {
            failure.causes.push(Cause::Message(output));
        }
    }
    let failure = failure.fix(format!("see what it changed: cluster history -p {stack} {}", content.number));
    let failure = failure.fix(format!("read the logs: cluster logs {}", content.service));
    with_notes(failure, [state.to_owned()].into_iter().chain(content.notes.clone()))
}

fn with_notes(mut failure: Failure, notes: impl IntoIterator<Item = String>) -> Failure {
    let all = Vec::from_iter(failure.note.take().into_iter().chain(notes));
    if all.is_empty() { failure } else { failure.note(all.join("\n")) }
}
