//! Flags for autoscaling and sleep.

use clap::Args;
use cluster_types::ServiceSpec;
use cluster_types::scaling::{Autoscale, Signal};

/// The flags for autoscaling and sleep, shared by `create` and `update`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Scaling")]
pub(crate) struct ScalingFlags {
    /// Let the number of replicas follow the load within this range, or `off`
    #[arg(long, value_name = "MIN..MAX")]
    autoscale: Option<String>,
    /// Target CPU usage of a replica; 0 removes the target [default: 70 if there is no other target]
    #[arg(long, value_name = "PERCENT", value_parser = |text: &str| Signal::Cpu.parse_target(text))]
    autoscale_cpu: Option<u32>,
    /// Target number of requests in flight per replica; 0 removes the target
    #[arg(long, value_name = "N")]
    autoscale_requests: Option<u32>,
    /// Target number of requests per second per replica; 0 removes the target
    #[arg(long, value_name = "N")]
    autoscale_rate: Option<u32>,
    /// Freeze a replica after this time without a connection, or `off`
    #[arg(long, value_name = "DURATION")]
    sleep_after: Option<String>,
}

impl ScalingFlags {
    /// Applies the flags that were given.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        if let Some(text) = &self.sleep_after {
            spec.task.container.set_sleep_after(text).map_err(|reason| format!("--sleep-after: {reason}"))?;
        }
        let (old, given) = (spec.autoscale(), [self.autoscale_cpu, self.autoscale_requests, self.autoscale_rate]);
        let range = match self.autoscale.as_deref() {
            None if given == [None; 3] => return Ok(()),
            None => old,
            Some("off") => None,
            Some(text) => Some(Autoscale::from_range(text).map_err(|reason| format!("--autoscale: {reason}"))?),
        };
        let targets = std::array::from_fn(|signal| given[signal].or(old.map(|old| old.targets[signal])).unwrap_or(0));
        if range.is_none() && given != [None; 3] {
            return Err("a target for autoscaling requires a range: add --autoscale MIN..MAX".to_owned());
        }
        spec.set_autoscale(range.map(|range| Autoscale { targets, ..range }));
        Ok(())
    }
}
