//! `cluster run`: runs a command in a one-off container with the configuration of a service.

mod session;
mod source;

use std::io::IsTerminal as _;
use std::time::Duration;

use clap::Args;
use cluster_client::spec::{shell_split, value};
use cluster_client::{Client, Failure, one_off, request_id};
use cluster_types::{ContainerSpec, ServiceSpec};

use super::exec::exit_with_code;
use super::stack::files::ComposeFiles;
use crate::spec::env;
use crate::{print, terminal};
use session::Interrupts;

/// Arguments of `cluster run`.
#[derive(Debug, Args)]
#[command(after_help = "\
The container has the service's image, environment, secrets, networks and volumes. It has no \
published ports, routes, aliases or health check, and it is never restarted.

Examples:
  # Run a management command
  cluster run web python manage.py migrate

  # Open a shell without starting the service's dependencies
  cluster run --no-deps --entrypoint sh web")]
pub(crate) struct Run {
    #[command(flatten)]
    files: ComposeFiles,
    /// Set an environment variable; KEY alone copies the value from the local environment
    #[arg(short, long, value_name = "KEY=VALUE")]
    env: Vec<String>,
    /// User and optional group, by name or numeric ID
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Override the entrypoint; an empty value removes it
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Do not allocate a pseudo-TTY [default: allocate one if the input and output are terminals]
    #[arg(short = 'T', long, alias = "no-TTY")]
    no_tty: bool,
    /// Accepted for compatibility; a terminal is detected automatically
    #[arg(short, long, hide = true)]
    tty: bool,
    /// Forward standard input to the command
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true")]
    interactive: bool,
    /// Run the command in the background, and print the name of its job
    #[arg(short, long)]
    detach: bool,
    /// With --detach, let a later `cluster run` remove the job once it has ended. Without --detach,
    /// it is always removed
    #[arg(long)]
    rm: bool,
    /// Neither deploy nor wait for the services that this one depends on
    #[arg(long)]
    no_deps: bool,
    /// Build the image, even if the service is deployed
    #[arg(long)]
    build: bool,
    /// Maximum time to wait for the container to start (0: no limit)
    #[arg(long, value_name = "DURATION", value_parser = value::duration, default_value = "5m", env = "CLUSTER_TIMEOUT")]
    timeout: Duration,
    /// A service of the Compose file or of the cluster, followed by the command and its arguments
    #[arg(required = true, num_args = 1.., value_names = ["NAME", "COMMAND"], trailing_var_arg = true)]
    words: Vec<String>,
}

impl Run {
    /// Runs the command and passes its exit code through.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (service, stack) = source::service(client, &self).await?;
        let spec = self.spec(&service, stack.as_deref())?;
        // From here on, a signal must not end the process before the job is removed.
        let mut interrupts = Interrupts::catch()?;
        let result = self.create_and_attach(client, &spec, &mut interrupts).await;
        if self.detach && result.is_ok() {
            return print::data(&format!("{}\n", spec.name));
        }
        if let Err(failure) = one_off::remove(client, &spec.name).await {
            print::status(&format!("warning: cannot remove {0}: {failure}; to try again: cluster service rm {0}", spec.name));
        }
        exit_with_code(result)
    }

    async fn create_and_attach(&self, client: &Client, spec: &ServiceSpec, interrupts: &mut Interrupts) -> Result<u8, Failure> {
        let (job, warnings) = one_off::create(client, spec).await?;
        warnings.iter().for_each(|warning| print::status(&format!("warning: {warning}")));
        let timeout = Some(self.timeout).filter(|timeout| !timeout.is_zero());
        let task = tokio::select! {
            task = one_off::wait_for_container(client, &job, timeout, |reason| print::status(&format!("{}: {reason}", spec.name))) => task?,
            _ = interrupts.next() => return Err(session::interrupted("the command was not run")),
        };
        if let Some(warning) = one_off::copy_warning(client, job.spec(), &task).await {
            print::status(&format!("warning: {warning}"));
        }
        let reference = task.task.id.to_string();
        if self.detach { session::release(client, &reference).await } else { session::attach(client, &reference, spec, interrupts).await }
    }

    fn spec(&self, service: &ServiceSpec, stack: Option<&str>) -> Result<ServiceSpec, Failure> {
        let id = request_id();
        let mut spec = one_off::spec(service, stack, &id[id.len() - 8..], self.rm || !self.detach);
        if self.no_deps {
            spec.depends_on.clear();
        }
        self.override_container(&mut spec.task.container)?;
        Ok(spec)
    }

    fn override_container(&self, container: &mut ContainerSpec) -> Result<(), Failure> {
        env::merge(&mut container.env, env::variables(&[], &self.env)?);
        container.user = self.user.clone().or(container.user.take());
        container.dir = self.workdir.clone().or(container.dir.take());
        container.interactive = self.interactive && !self.detach;
        container.tty = container.interactive && !self.no_tty && terminal::stdin_is_terminal() && std::io::stdout().is_terminal();
        let command = self.words.get(1..).unwrap_or_default();
        let command = command.strip_prefix(&["--".to_owned()]).unwrap_or(command);
        if !command.is_empty() || self.entrypoint.is_some() {
            container.args = command.to_vec();
        }
        if let Some(text) = &self.entrypoint {
            let mut words = shell_split::split(text).map_err(|reason| Failure::usage(format!("--entrypoint: {reason}")))?;
            if words.is_empty() {
                words = std::mem::take(&mut container.args);
            }
            if words.is_empty() {
                return Err(Failure::usage("an empty --entrypoint needs a command").fix("add the command after the service's name"));
            }
            container.command = Some(words);
        }
        Ok(())
    }
}
