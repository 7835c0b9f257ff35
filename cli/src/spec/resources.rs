//! Flags for resource limits, reservations and the restart policy, shared by `create` and `update`.

use std::time::Duration;

use clap::Args;
use cluster_client::spec::value;
use cluster_types::limits::MAX_PIDS;
use cluster_types::{RestartCondition, TaskSpec};

/// Limits, reservations and the restart policy.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Resources and restarts")]
pub(crate) struct ResourceFlags {
    /// CPU limit per task, such as .5
    #[arg(long, value_name = "CPUS", value_parser = value::cpus)]
    limit_cpu: Option<u64>,
    /// Memory limit per task, such as 512M
    #[arg(long, value_name = "BYTES", value_parser = value::bytes)]
    limit_memory: Option<u64>,
    /// Maximum number of processes and threads per task (default 4096; 0: unlimited)
    #[arg(long, value_name = "N")]
    limit_pids: Option<u64>,
    /// CPUs to reserve for each task
    #[arg(long, value_name = "CPUS", value_parser = value::cpus)]
    reserve_cpu: Option<u64>,
    /// Memory to reserve for each task
    #[arg(long, value_name = "BYTES", value_parser = value::bytes)]
    reserve_memory: Option<u64>,
    /// When to restart a task that has exited: none, on-failure or any
    #[arg(long, value_name = "CONDITION", value_parser = value::restart_condition)]
    restart_condition: Option<RestartCondition>,
    /// Delay before the first restart; doubles with each consecutive failure
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    restart_delay: Option<Duration>,
    /// Maximum delay between restarts
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    restart_max_delay: Option<Duration>,
    /// Maximum number of restarts within the restart window (0: unlimited)
    #[arg(long, value_name = "N")]
    restart_max_attempts: Option<u64>,
    /// Time window in which restarts are counted (0: unlimited)
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    restart_window: Option<Duration>,
}

impl ResourceFlags {
    /// Applies the flags that were given.
    pub(crate) fn apply(&self, task: &mut TaskSpec) {
        set(&mut task.limits.nano_cpus, self.limit_cpu);
        set(&mut task.limits.memory, self.limit_memory);
        set(&mut task.limits.pids, self.limit_pids.map(|pids| if pids == 0 { MAX_PIDS } else { pids }));
        set(&mut task.reservation.nano_cpus, self.reserve_cpu);
        set(&mut task.reservation.memory, self.reserve_memory);
        set(&mut task.restart.condition, self.restart_condition);
        set(&mut task.restart.delay, self.restart_delay);
        set(&mut task.restart.max_delay, self.restart_max_delay);
        set(&mut task.restart.max_attempts, self.restart_max_attempts);
        set(&mut task.restart.window, self.restart_window);
        // If `--restart-delay` exceeds the maximum delay, raise the maximum to match, unless the
        // user also gave `--restart-max-delay`.
        if self.restart_delay.is_some() && self.restart_max_delay.is_none() {
            task.restart.max_delay = task.restart.max_delay.max(task.restart.delay);
        }
    }
}

/// Sets `field` if `value` is `Some`.
pub(crate) fn set<T>(field: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *field = value;
    }
}
