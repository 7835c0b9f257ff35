//! `cluster restart`: restarts some or all services of a Compose project.

use clap::Args;
use cluster_client::{Client, Exit, Failure};

use super::service::message::MessageFlag;
use super::service::restart::restart;
use super::stack::table::stack_services;
use crate::project::Project;
use crate::watch::WaitFlags;

/// Arguments of `cluster restart`.
#[derive(Debug, Args)]
pub(crate) struct Restart {
    /// Services to restart [default: all services of the stack, except scheduled jobs]
    #[arg(value_name = "NAME")]
    services: Vec<String>,
    #[command(flatten)]
    project: Project,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Restart {
    /// Replaces the tasks of the services, and runs jobs again.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut names = Vec::new();
        for reference in &self.services {
            names.push(self.project.expand(client, reference).await);
        }
        if names.is_empty() {
            let stack = self.project.name().map_err(|failure| failure.fix("specify a service: cluster restart NAME"))?;
            let services = stack_services(client, &stack).await?;
            if services.is_empty() {
                return Err(Failure::new("E0401", format!("stack {stack} is not deployed"))
                    .exit(Exit::NotFound)
                    .fix("deploy it: cluster deploy"));
            }
            names.extend(services.iter().filter(|view| view.spec().schedule.is_none()).map(|view| view.name().to_owned()));
        }
        restart(client, &names, &self.note.message, &self.wait).await
    }
}
