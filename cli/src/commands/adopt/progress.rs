//! Follows the record of an adoption, and turns its result into that of the command.

use std::time::{Duration, Instant};

use cluster_client::{Client, Exit, Failure, ServiceView, adoptions};
use cluster_types::adoption::{Adoption, Step};
use cluster_types::stack_of;

use crate::print;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the managers may be unreachable before the command gives up.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);

fn describe(step: Step) -> &'static str {
    match step {
        Step::Prepare => "copying secrets, configs and images",
        Step::Protect => "protecting the volumes",
        Step::Hold | Step::HoldReturn => "holding new connections",
        Step::StopDocker => "stopping Docker's containers",
        Step::TakeVolumes => "taking over the volumes",
        Step::Start => "starting the services in the cluster",
        Step::Release | Step::ReleaseReturn => "releasing the connections",
        Step::Switched => "runs in the cluster, and can still return to Docker",
        Step::PrepareReturn => "preparing Docker",
        Step::Stop => "stopping the services in the cluster",
        Step::ReturnVolumes => "returning the volumes",
        Step::StartDocker => "starting Docker's containers",
        Step::CleanUp => "removing the copies",
        Step::Returned => "runs in Docker",
        Step::Finish => "removing the stacks from Docker",
        Step::Finished => "runs in the cluster, and has been removed from Docker",
    }
}

pub(super) fn state(adoption: &Adoption, services: &[ServiceView]) -> String {
    let is_deployed = services.iter().filter_map(|view| stack_of(&view.spec().labels)).any(|stack| adoption.stacks.contains(stack));
    match adoption.error.as_str() {
        "" if adoption.step == Step::Switched && !is_deployed => "has no service in the cluster, and can still return to Docker".to_owned(),
        "" => describe(adoption.step).to_owned(),
        error if adoption.step == Step::Switched => format!("{}; {error}", describe(adoption.step)),
        error => format!("stuck while {}: {error}", describe(adoption.step)),
    }
}

/// Waits until the adoption rests or is stuck, and fails unless it has reached `goal`.
pub(super) async fn follow(client: &Client, name: &str, goal: Step) -> Result<(), Failure> {
    let adoption = tokio::select! {
        adoption = wait(client, name) => adoption,
        _ = tokio::signal::ctrl_c() => Err(Failure::usage("interrupted").exit(Exit::Interrupted)),
    };
    let adoption = adoption.map_err(|failure| failure.fix("see its state: cluster adopt").note("The leader continues the adoption."))?;
    let causes = [&adoption.reversed_by].into_iter().filter(|cause| **cause != adoption.error).chain([&adoption.error]);
    let causes = causes.filter(|cause| !cause.is_empty());
    let failure = |code: &str, what: String| causes.fold(Failure::new(code, what), Failure::cause);
    if adoption.step == goal {
        adoption.stacks.iter().for_each(|stack| print::status(&format!("{stack} {}", describe(goal))));
        if goal == Step::Switched {
            print::status(&format!("to keep it: cluster adopt {name} --finish     to return: cluster adopt {name} --back"));
        }
        Ok(())
    } else if adoption.step.next().is_none() {
        let failed = if goal == Step::Returned { "the return has failed" } else { "the switch has failed" };
        let what = if adoption.reversed_by.is_empty() { "another command has turned it around" } else { failed };
        Err(failure("E0305", format!("{name} {}, because {what}", describe(adoption.step).split(',').next().unwrap_or_default()))
            .exit(Exit::RolledBack))
    } else {
        let other = if adoption.step.is_return() { String::new() } else { " --back".to_owned() };
        let failure = failure("E0310", format!("the adoption of {name} is stuck while {}", describe(adoption.step))).exit(Exit::Tasks);
        let failure = failure.fix("remove the cause; the leader repeats the step until it succeeds");
        let failure = match adoption.step.opposite() {
            Some(_) => failure.fix(format!("or turn around: cluster adopt {name}{other}")),
            None => failure.fix("if a host is gone for good: cluster node rm --force HOST"),
        };
        Err(if adoption.step.holds_ports() { failure.note("Its services may be down, and connections no longer wait.") } else { failure })
    }
}

async fn wait(client: &Client, name: &str) -> Result<Adoption, Failure> {
    let (mut shown, mut last_response) = (Adoption { step: Step::Finished, ..Adoption::default() }, Instant::now());
    loop {
        match adoptions::list(client, "").await.map(|all| all.into_iter().find(|record| record.name == name)) {
            Ok(Some(record)) if record.adoption.step.next().is_none() || !record.adoption.error.is_empty() => {
                // The record of an adoption that is over has only its own stack.
                return Ok(Adoption { stacks: &shown.stacks | &record.adoption.stacks, ..record.adoption });
            }
            Ok(Some(record)) => {
                if !record.adoption.reversed_by.is_empty() && shown.reversed_by.is_empty() {
                    print::status(&format!("turning around: {}", record.adoption.reversed_by));
                }
                if record.adoption.step != shown.step {
                    print::status(describe(record.adoption.step));
                }
                (shown, last_response) = (record.adoption, Instant::now());
            }
            Ok(None) => return Err(Failure::new("E0401", format!("the cluster has no adoption of {name}")).exit(Exit::NotFound)),
            Err(failure) if last_response.elapsed() > LEADER_TIMEOUT => return Err(failure),
            Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
