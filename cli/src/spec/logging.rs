//! The `--log-driver` and `--log-opt` flags.

use clap::Args;
use cluster_client::spec::value;
use cluster_types::{ContainerSpec, LogDriver, Logging};

/// Logging settings, shared by `create` and `update`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Container")]
pub(crate) struct LogFlags {
    /// Logging driver: local or json-file (log on the host only); syslog, journald, gelf or fluentd
    /// (also forward the log); none (no log)
    #[arg(long, value_name = "DRIVER", value_parser = driver)]
    log_driver: Option<LogDriver>,
    /// Set a logging driver option, such as max-size=10m, max-file=3 or
    /// syslog-address=udp://logs:514
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    log_opt: Vec<(String, String)>,
}

impl LogFlags {
    /// Applies the flags that were given. As in Docker, changing the driver clears the options, and
    /// an empty value removes an option.
    pub(crate) fn apply(&self, container: &mut ContainerSpec) {
        let logging = &mut container.logging;
        if let Some(driver) = self.log_driver.filter(|driver| *driver != logging.driver) {
            *logging = Logging { driver, ..Logging::default() };
        }
        logging.options.extend(self.log_opt.iter().cloned());
        logging.options.retain(|_, value| !value.is_empty());
    }
}

fn driver(text: &str) -> Result<LogDriver, String> {
    let all = LogDriver::ALL.map(LogDriver::as_str).join(", ");
    LogDriver::from_name(text).ok_or_else(|| format!("unknown logging driver `{text}`: use one of {all}"))
}
