//! `cluster up`: a deploy with the flags and defaults of `docker compose up`.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, ValueEnum};
use cluster_api::pb::Resolve;
use cluster_client::update::scaled;
use cluster_client::{Client, Failure, ServiceView};
use cluster_compose::stack::service_name;

use super::deploy::{Settings, deploy};
use super::files::ComposeFiles;
use super::selection::{Application, Selection};
use crate::commands::service::scale::parse_target;
use crate::print;
use crate::watch::WaitFlags;

/// Arguments of `cluster up`.
#[derive(Debug, Args)]
// Compose's `-V` must not print the version and succeed.
#[command(disable_version_flag = true)]
#[command(after_help = "\
Returns once the services are healthy. To follow their output, run `cluster logs -f`.

Examples:
  # Deploy the Compose file in the current directory
  cluster up -d --remove-orphans

  # Replace the containers of one service
  cluster up -d --force-recreate --no-deps web")]
pub(crate) struct Up {
    #[command(flatten)]
    files: ComposeFiles,
    #[command(flatten)]
    selection: Selection,
    /// Run the containers in the background; this is always the case
    #[arg(short, long)]
    detach: bool,
    /// Wait until the services are healthy; this is always the case
    #[arg(long)]
    wait: bool,
    /// Maximum number of seconds to wait (0: no limit)
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    wait_timeout: u32,
    /// Build the images first; this is the default
    #[arg(long, conflicts_with = "no_build")]
    build: bool,
    /// Do not build images; use the existing ones
    #[arg(long)]
    no_build: bool,
    /// When to look for a newer image in its registry
    #[arg(long, value_enum, value_name = "WHEN", default_value = "missing")]
    pull: Pull,
    /// Replace the containers even if their configuration has not changed
    #[arg(long, conflicts_with = "no_recreate")]
    force_recreate: bool,
    /// Only create the services that do not exist yet
    #[arg(long, conflicts_with_all = ["remove_orphans", "scale"])]
    no_recreate: bool,
    /// Remove the services that are no longer in the Compose files
    #[arg(long)]
    remove_orphans: bool,
    /// Set the number of replicas of a service, such as web=5
    #[arg(long, value_name = "NAME=REPLICAS", value_parser = parse_target)]
    scale: Vec<(String, u64)>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Reason for the change, recorded in the services' history
    #[arg(short, long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    message: String,
    /// Accepted for compatibility; the progress of pulls is never shown
    #[arg(long, hide = true)]
    quiet_pull: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Pull {
    Always,
    #[value(alias = "policy")]
    Missing,
    Never,
}

impl Up {
    /// Deploys the selected services and waits for them.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut application = self.selection.load(client, self.files.clone()).await?;
        let deployed = super::table::stack_services(client, &application.stack.name).await?;
        self.report_orphans(&application, &deployed);
        if self.no_recreate {
            let names = application.stack.services.iter().map(|service| service.spec.name.clone());
            let missing: BTreeSet<String> = names.filter(|name| deployed.iter().all(|view| view.name() != name)).collect();
            application.retain(&missing);
        }
        if self.force_recreate {
            check_no_migration_is_stopped(&application, &deployed)?;
        }
        let mut scale = Vec::new();
        for (key, replicas) in &self.scale {
            let name = application.service(key)?.spec.name.clone();
            for service in application.stack.services.iter_mut().filter(|service| service.spec.name == name) {
                (service.spec.mode, service.keeps_scale) = (scaled(&service.spec, *replicas)?, false);
            }
            scale.push((name, *replicas));
        }
        let resolve = match self.pull {
            Pull::Always => Resolve::Always,
            Pull::Missing => Resolve::Changed,
            Pull::Never => Resolve::Never,
        };
        let settings = Settings {
            prune: self.remove_orphans,
            no_build: self.no_build,
            resolve,
            yes: self.yes,
            message: self.message,
            recreate: self.force_recreate,
            scale,
            ..Settings::new(WaitFlags::with_timeout(Duration::from_secs(self.wait_timeout.into())))
        };
        deploy(client, application, &settings).await
    }

    fn report_orphans(&self, application: &Application, deployed: &[ServiceView]) {
        if self.remove_orphans && !application.is_partial {
            return;
        }
        let is_known = |name: &str| application.keys.iter().any(|key| service_name(&application.stack.name, key) == name);
        let orphans: Vec<&str> = deployed.iter().map(ServiceView::name).filter(|name| !is_known(name)).collect();
        if !orphans.is_empty() {
            let fix = "to remove them, run `cluster up --remove-orphans` without service names";
            print::status(&format!("warning: these services are no longer in the Compose files: {}; {fix}", orphans.join(", ")));
        }
    }
}

/// Checks that the selected services include neither a running migration nor what it depends on.
fn check_no_migration_is_stopped(application: &Application, deployed: &[ServiceView]) -> Result<(), Failure> {
    let is_selected = |name: &str| application.stack.services.iter().any(|service| service.spec.name == name);
    let is_running = |job: &&ServiceView| job.running > 0 && deployed.iter().any(|other| other.spec().waits_for_job(job.spec()));
    let is_affected = |job: &&ServiceView| is_selected(job.name()) || job.spec().dependencies().any(is_selected);
    let Some(name) = deployed.iter().filter(is_running).find(is_affected).map(ServiceView::name) else { return Ok(()) };
    Err(Failure::new("E0420", format!("the job {name} is running, and would be stopped halfway"))
        .fix(format!("wait until it has ended, or give it up first: cluster service rm {name}"))
        .note("Nothing was changed."))
}
