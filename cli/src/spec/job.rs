//! Flags for jobs: the service mode, concurrency and the cron schedule.

use clap::Args;
use cluster_types::{OverlapPolicy, Schedule, ServiceMode, ServiceSpec};

use super::resources::set;

/// A job's concurrency and schedule, shared by `create` and `update`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Jobs")]
pub(crate) struct JobFlags {
    /// Maximum number of job tasks that run at the same time
    #[arg(long, value_name = "N")]
    max_concurrent: Option<u64>,
    /// Run the job on a cron schedule (five or six fields), such as "0 3 * * *"; an empty value
    /// removes the schedule
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Zurich
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Action when a run is due while the previous one is still active: forbid (skip the new run)
    /// or replace (stop the previous run)
    #[arg(long, value_name = "RULE", value_parser = overlap)]
    overlap: Option<OverlapPolicy>,
    /// Stop a run that takes longer than this, and count it as failed; 0 removes the limit
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration)]
    run_timeout: Option<std::time::Duration>,
}

/// The default time zone of a schedule.
const DEFAULT_TIME_ZONE: &str = "UTC";

/// The value of `--mode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

impl Mode {
    /// Combines the mode with `--replicas`. For a job, `--replicas` sets both the total number of
    /// completions and the concurrency, as in Docker.
    pub(crate) fn with_replicas(self, replicas: Option<u64>) -> Result<ServiceMode, String> {
        let count = replicas.unwrap_or(1);
        match self {
            Self::Replicated => Ok(ServiceMode::Replicated { replicas: count }),
            Self::ReplicatedJob => Ok(ServiceMode::ReplicatedJob { max_concurrent: count, total: count }),
            Self::Global | Self::GlobalJob if replicas.is_some() => {
                Err("--replicas requires --mode replicated or replicated-job".to_owned())
            }
            Self::Global => Ok(ServiceMode::Global),
            Self::GlobalJob => Ok(ServiceMode::GlobalJob),
        }
    }
}

/// Parses `--mode`.
pub(crate) fn mode(text: &str) -> Result<Mode, String> {
    match text {
        "replicated" => Ok(Mode::Replicated),
        "global" => Ok(Mode::Global),
        "replicated-job" => Ok(Mode::ReplicatedJob),
        "global-job" => Ok(Mode::GlobalJob),
        other => Err(format!("invalid mode `{other}`: use replicated, global, replicated-job or global-job")),
    }
}

/// Parses `--overlap`.
fn overlap(text: &str) -> Result<OverlapPolicy, String> {
    match text {
        "forbid" => Ok(OverlapPolicy::Forbid),
        "replace" => Ok(OverlapPolicy::Replace),
        other => Err(format!("invalid overlap policy `{other}`: use forbid or replace")),
    }
}

impl JobFlags {
    /// Applies the flags that were given.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        match (&mut spec.mode, self.max_concurrent) {
            (ServiceMode::ReplicatedJob { max_concurrent, .. }, Some(most)) => *max_concurrent = most,
            (_, Some(_)) => return Err("--max-concurrent requires --mode replicated-job".to_owned()),
            (_, None) => {}
        }
        set(&mut spec.settings.run_timeout, self.run_timeout.map(|limit| Some(limit).filter(|limit| !limit.is_zero())));
        match self.schedule.as_deref().map(str::trim) {
            Some("") => spec.schedule = None,
            Some(cron) if spec.mode.is_job() => {
                let schedule = spec.schedule.get_or_insert_with(|| Schedule {
                    cron: String::new(),
                    time_zone: DEFAULT_TIME_ZONE.to_owned(),
                    overlap: OverlapPolicy::default(),
                });
                cron.clone_into(&mut schedule.cron);
            }
            Some(_) => return Err("--schedule requires --mode replicated-job or global-job".to_owned()),
            None => {}
        }
        match &mut spec.schedule {
            Some(schedule) => {
                set(&mut schedule.time_zone, self.time_zone.clone());
                set(&mut schedule.overlap, self.overlap);
            }
            None if self.time_zone.is_some() || self.overlap.is_some() => {
                return Err("--time-zone and --overlap require a job with a --schedule".to_owned());
            }
            None => {}
        }
        Ok(())
    }
}
