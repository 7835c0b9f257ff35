//! Single-valued flags for the container's process, shared by `create` and `update`.

use std::time::Duration;

use clap::Args;
use cluster_client::spec::{shell_split, value};
use cluster_types::ContainerSpec;

use super::resources::set;

/// Settings of the container's process.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Container")]
pub(crate) struct ProcessFlags {
    /// Override the image's entrypoint (split into words like a shell command)
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    entrypoint: Option<String>,
    /// Hostname of the container
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Domain name of the container
    #[arg(long, value_name = "DOMAIN")]
    domainname: Option<String>,
    /// Run a small init as PID 1 that reaps zombies and forwards signals
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    init: Option<bool>,
    /// Mount the root file system read-only
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    read_only: Option<bool>,
    /// Allocate a pseudo-terminal, for `cluster attach`
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    tty: Option<bool>,
    /// Keep stdin open, for `cluster attach`
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    interactive: Option<bool>,
    /// Prevent processes from gaining new privileges
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    no_new_privileges: Option<bool>,
    /// Time to wait after the stop signal before sending SIGKILL
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    stop_grace_period: Option<Duration>,
    /// Signal used to stop the container
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// User and group to run as, by name or ID
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Working directory inside the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
}

impl ProcessFlags {
    /// Applies the flags that were given. An empty string restores the default.
    pub(crate) fn apply(&self, container: &mut ContainerSpec) -> Result<(), String> {
        if let Some(entrypoint) = &self.entrypoint {
            container.command = Some(shell_split::split(entrypoint)?).filter(|words| !words.is_empty());
        }
        set_or_clear(&mut container.hostname, self.hostname.as_ref());
        set_or_clear(&mut container.domain, self.domainname.as_ref());
        set_or_clear(&mut container.user, self.user.as_ref());
        set_or_clear(&mut container.dir, self.workdir.as_ref());
        set_or_clear(&mut container.stop_signal, self.stop_signal.as_ref());
        set(&mut container.init, self.init);
        set(&mut container.read_only, self.read_only);
        set(&mut container.no_new_privileges, self.no_new_privileges);
        set(&mut container.tty, self.tty);
        set(&mut container.interactive, self.interactive);
        set(&mut container.stop_grace, self.stop_grace_period);
        Ok(())
    }
}

fn set_or_clear(field: &mut Option<String>, value: Option<&String>) {
    if let Some(value) = value {
        *field = Some(value.clone()).filter(|value| !value.is_empty());
    }
}
