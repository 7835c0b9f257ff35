//! `cluster alerts set`: changes the alert settings of a service, without restarting it.

use clap::Args;
use cluster_api::pb;
use cluster_client::update::{UpdateOptions, update_spec};
use cluster_client::{Client, Failure, ServiceView};
use cluster_types::alert::AlertPolicy;
use cluster_types::{ServiceSpec, stack_of};

use crate::print;

/// Arguments of `cluster alerts set`.
#[derive(Debug, Args)]
#[command(after_help = "\
A percentage of CPU or memory refers to a replica's limit, or to its node if it has no limit. In a \
Compose file, use x-alerts.

Examples:
  # Be told before a replica reaches its memory limit, and when it logs a panic
  cluster alerts set web --memory 90% --log-pattern 'panic|FATAL'")]
pub(crate) struct Set {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    service: String,
    /// CPU usage of a replica, such as 1.5 or 80%
    #[arg(long, value_name = "CORES")]
    cpu: Option<String>,
    /// Memory usage of a replica, such as 512m or 90%
    #[arg(long, value_name = "SIZE")]
    memory: Option<String>,
    /// Share of a route's responses that are server errors [default: 5%]
    #[arg(long, value_name = "PERCENT")]
    error_rate: Option<String>,
    /// 95th percentile of a route's latency, such as 500ms
    #[arg(long, value_name = "DURATION")]
    latency: Option<String>,
    /// How long a threshold must be exceeded [default: 5m]
    #[arg(long = "for", value_name = "DURATION")]
    delay: Option<String>,
    /// Regular expression for log lines; can be repeated, and replaces the earlier patterns
    #[arg(long, value_name = "PATTERN")]
    log_pattern: Vec<String>,
    /// Turn off all alerts of the service, or turn them on again with --off=false
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    off: Option<bool>,
    /// Start from the defaults instead of the current settings
    #[arg(long)]
    reset: bool,
}

impl Set {
    /// Applies the flags, and prints the resulting settings as JSON.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let service = client.one::<ServiceView>(&self.service).await?;
        let edited = self.edit(service.spec())?;
        if edited != **service.spec() {
            // Managers that have no alerts would accept the label and ignore it.
            client.read(client.alerting().list_channels(pb::ListNamedRequest::default())).await?;
            let options = UpdateOptions { message: "changed the alert settings", check: None, resolve: pb::Resolve::Changed };
            update_spec(client, &self.service, options, |spec| self.edit(spec)).await?;
            if stack_of(&edited.labels).is_some() {
                print::status("The next deploy replaces these settings. To keep them, add x-alerts to the Compose file.");
            }
        }
        print::data(&format!("{}\n", serde_json::to_string(&edited.settings.alerts).unwrap_or_default()))
    }

    fn edit(&self, spec: &ServiceSpec) -> Result<ServiceSpec, Failure> {
        let mut spec = spec.clone();
        let old = if self.reset { AlertPolicy::default() } else { spec.settings.alerts.clone() };
        let policy = AlertPolicy {
            off: self.off.unwrap_or(old.off),
            cpu: self.cpu.clone().or(old.cpu),
            memory: self.memory.clone().or(old.memory),
            error_rate: self.error_rate.clone().or(old.error_rate),
            latency: self.latency.clone().or(old.latency),
            delay: self.delay.clone().or(old.delay),
            log_patterns: if self.log_pattern.is_empty() { old.log_patterns } else { self.log_pattern.clone() },
        };
        policy.check().map_err(|(key, help)| {
            Failure::usage(format!("invalid value for --{}: {help}", key.trim_end_matches('s').replace('_', "-")))
        })?;
        spec.settings.alerts = policy;
        Ok(spec)
    }
}
