//! Delays a deploy while it would stop a job halfway, such as the migration of the deploy before it.
//! The managers refuse it if a newer deploy arrives meanwhile.

use std::time::Duration;

use cluster_api::status::code;
use cluster_compose::stack::Stack;
use tokio::time::{Instant, sleep};

use super::{DeployEvent, DeployObserver, DeployPlan, PlanOptions};
use crate::{Client, Exit, Failure, ServiceView};

/// This is short enough to find the pause between two attempts of a job that keeps failing.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl<'a> DeployPlan<'a> {
    /// Like [`DeployPlan::new`], but waits until the plan stops no job, or until `deadline`.
    pub async fn after_jobs(
        client: &Client,
        stack: &'a Stack,
        options: &PlanOptions,
        deadline: Option<Instant>,
        observer: DeployObserver<'_>,
    ) -> Result<Self, Failure> {
        let (mut announced, mut ticket) = (String::new(), 0);
        loop {
            let plan = Self::request_plan(client, stack, options.clone(), Some(ticket)).await?;
            ticket = plan.ticket;
            let job = &plan.response.awaited_job;
            if job.is_empty() {
                plan.completed().for_each(|name| observer(DeployEvent::NotRunAgain(name)));
                return Ok(plan);
            }
            if announced != *job {
                observer(DeployEvent::AwaitingJob(job));
                announced.clone_from(job);
            }
            wait_for_attempt(&plan.client, job, deadline).await?;
        }
    }
}

/// Waits until a job has no running task. That is cheaper to poll than a plan, which asks the registries.
async fn wait_for_attempt(client: &Client, job: &str, deadline: Option<Instant>) -> Result<(), Failure> {
    while deadline.is_none_or(|deadline| Instant::now() < deadline) {
        sleep(POLL_INTERVAL).await;
        match client.one::<ServiceView>(job).await {
            Ok(view) if view.running > 0 => {}
            Err(failure) if failure.exit != Exit::NotFound => return Err(failure),
            Ok(_) | Err(_) => return Ok(()),
        }
    }
    Err(Failure::new(code::JOB_RUNNING, format!("the job {job} is still running, and would be stopped halfway"))
        .exit(Exit::Timeout)
        .fix(format!("wait longer with --timeout, or give the job up first: cluster service rm {job}"))
        .note("Nothing was changed."))
}
