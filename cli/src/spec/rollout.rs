//! Flags for rolling updates and rollbacks, shared by `create` and `update`.

use std::time::Duration;

use clap::Args;
use cluster_client::spec::value;
use cluster_types::verdict::{ProbePath, ReleasePolicy};
use cluster_types::{FailureAction, Ratio, ServiceSpec, UpdateConfig, UpdateOrder};

use super::resources::set;

/// Rolling update settings.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Updates")]
pub(crate) struct RolloutFlags {
    /// Maximum number of tasks updated at the same time (0: all)
    #[arg(long, value_name = "N")]
    update_parallelism: Option<u64>,
    /// Delay between update batches
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    update_delay: Option<Duration>,
    /// Update order: stop-first or start-first
    #[arg(long, value_name = "ORDER", value_parser = value::update_order)]
    update_order: Option<UpdateOrder>,
    /// Time to monitor each new task after it starts; an exit during this time counts as a failure
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    update_monitor: Option<Duration>,
    /// Action when too many new tasks fail: pause, continue or rollback
    #[arg(long, value_name = "ACTION", value_parser = failure_action)]
    update_failure_action: Option<FailureAction>,
    /// Fraction of tasks that may fail during an update, from 0 to 1
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    update_max_failure_ratio: Option<Ratio>,
    /// Fail the update if it makes no progress for this long
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    update_progress_deadline: Option<Duration>,
    /// The path that a new container must answer as well as the old one, or off (default: that of the first route)
    #[arg(long, value_name = "PATH")]
    probe: Option<ProbePath>,
    /// How long a failure still undoes an update after it has begun to serve (default: 10m)
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    probation: Option<Duration>,
    /// Whether an automatic rollback may start an older image on data that the new one has written
    #[arg(long, value_name = "POLICY", value_parser = ["allow", "refuse", "auto"])]
    older_image: Option<String>,
    /// Update only N tasks (or a percentage, such as 10%), then wait for `cluster rollout promote`;
    /// applies until the promotion or a rollback
    #[arg(long, value_name = "N|N%", value_parser = canaries)]
    canary: Option<Canaries>,
    /// Compare the canaries' HTTP error rate and response time with the other replicas for this
    /// long (default 2m), then promote or roll back automatically
    #[arg(long = "analyze", value_name = "DURATION", value_parser = value::duration, requires = "canary")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "2m")]
    judge: Option<Duration>,
    #[command(flatten)]
    rollback: RollbackFlags,
}

/// Rollback settings.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Rollbacks")]
struct RollbackFlags {
    /// Maximum number of tasks rolled back at the same time (0: all)
    #[arg(long, value_name = "N")]
    rollback_parallelism: Option<u64>,
    /// Delay between rollback batches
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    rollback_delay: Option<Duration>,
    /// Rollback order: stop-first or start-first
    #[arg(long, value_name = "ORDER", value_parser = value::update_order)]
    rollback_order: Option<UpdateOrder>,
    /// Time to monitor each rolled-back task after it starts; an exit during this time counts as a
    /// failure
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    rollback_monitor: Option<Duration>,
    /// Action when too many tasks fail during a rollback: pause or continue
    #[arg(long, value_name = "ACTION", value_parser = rollback_failure_action)]
    rollback_failure_action: Option<FailureAction>,
    /// Fraction of tasks that may fail during a rollback, from 0 to 1
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    rollback_max_failure_ratio: Option<Ratio>,
}

impl RolloutFlags {
    pub(super) fn has_canary_flag(&self) -> bool {
        self.canary.is_some()
    }

    /// Gives a service safe updates, whichever client has created it.
    fn apply_policy(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        if spec.mode.is_job() {
            let has_flag = self.probe.is_some() || self.probation.is_some() || self.older_image.is_some();
            return if has_flag { Err("--probe, --probation and --older-image do not apply to a job".to_owned()) } else { Ok(()) };
        }
        let policy = spec.release_policy_mut();
        policy.has_own_order |= self.update_order.is_some();
        policy.has_own_parallelism |= self.update_parallelism.is_some();
        set(&mut policy.probe, self.probe.clone());
        set(&mut policy.probation, self.probation.map(Some));
        set(&mut policy.allows_older_image, self.older_image.as_deref().map(ReleasePolicy::parse_older_image).transpose()?);
        Ok(())
    }

    /// Applies the flags that were given. Canary settings apply to one release only, so they are
    /// reset if their flags are absent.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        self.apply_policy(spec)?;
        let ServiceSpec { update, rollback, mode, routes, .. } = spec;
        set(&mut update.parallelism, self.update_parallelism);
        set(&mut update.delay, self.update_delay);
        set(&mut update.order, self.update_order);
        set(&mut update.monitor, self.update_monitor);
        set(&mut update.failure_action, self.update_failure_action);
        set(&mut update.max_failure_ratio, self.update_max_failure_ratio);
        set(&mut update.progress_deadline, self.update_progress_deadline);
        (update.canary, update.canary_share) = match self.canary.unwrap_or(Canaries::Tasks(0)) {
            Canaries::Tasks(tasks) => (tasks, None),
            Canaries::Share(share) => {
                // Convert the percentage to a task count. Leave at least one task on the old
                // version, to serve the clients that are not routed to the canaries.
                let tasks = mode.tasks().unwrap_or_default();
                (
                    tasks.saturating_mul(share.0.into()).div_ceil(1_000).min(tasks.saturating_sub(1)).max(1),
                    Some(share).filter(|_| !routes.is_empty()),
                )
            }
        };
        update.judge = self.judge;
        self.rollback.apply(rollback);
        if self.judge.is_some() && mode.tasks().is_some_and(|tasks| tasks <= update.canary) {
            return Err(
                "--analyze compares the canaries with the other replicas, but all replicas would be canaries: scale the service up first"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

impl RollbackFlags {
    fn apply(&self, rollback: &mut UpdateConfig) {
        set(&mut rollback.parallelism, self.rollback_parallelism);
        set(&mut rollback.delay, self.rollback_delay);
        set(&mut rollback.order, self.rollback_order);
        set(&mut rollback.monitor, self.rollback_monitor);
        set(&mut rollback.failure_action, self.rollback_failure_action);
        set(&mut rollback.max_failure_ratio, self.rollback_max_failure_ratio);
    }
}

/// The size of an update's canary phase.
#[derive(Debug, Clone, Copy)]
enum Canaries {
    Tasks(u64),
    /// A fraction of the tasks. If the service has routes, the same fraction of their clients is
    /// sent to the canaries.
    Share(Ratio),
}

fn canaries(text: &str) -> Result<Canaries, String> {
    let share = text.strip_suffix('%').and_then(|percent| percent.parse::<u32>().ok()).filter(|percent| (1..100).contains(percent));
    let read = share.map(|percent| Canaries::Share(Ratio(10 * percent))).or_else(|| text.parse().map(Canaries::Tasks).ok());
    read.ok_or_else(|| format!("invalid canary size `{text}`: use a number of tasks or a percentage from 1% to 99%"))
}

/// Parses `--update-failure-action`.
fn failure_action(text: &str) -> Result<FailureAction, String> {
    match text {
        "pause" => Ok(FailureAction::Pause),
        "continue" => Ok(FailureAction::Continue),
        "rollback" => Ok(FailureAction::Rollback),
        other => Err(format!("invalid failure action `{other}`: use pause, continue or rollback")),
    }
}

/// Parses `--rollback-failure-action`. A rollback cannot itself be rolled back.
fn rollback_failure_action(text: &str) -> Result<FailureAction, String> {
    match text {
        "pause" => Ok(FailureAction::Pause),
        "continue" => Ok(FailureAction::Continue),
        other => Err(format!("invalid rollback failure action `{other}`: use pause or continue")),
    }
}

/// Parses a fraction such as `0.25` into thousandths.
fn ratio(text: &str) -> Result<Ratio, String> {
    let wrong = || format!("invalid ratio `{text}`: use a number from 0 to 1, such as 0.25");
    let value: f64 = text.parse().map_err(|_| wrong())?;
    if !(0.0..=1.0).contains(&value) {
        return Err(wrong());
    }
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "checked to be between 0 and 1000")]
    let thousandths = (value * 1_000.0).round() as u32;
    Ok(Ratio(thousandths))
}
