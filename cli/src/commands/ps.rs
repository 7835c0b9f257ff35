//! `cluster ps` and `cluster stack ps`: list the tasks of a stack.

use clap::Args;
use cluster_client::{Client, Exit, Failure, ServiceView, one_off};
use cluster_types::{TaskState, stack_of};

use super::service::ls::print_problems;
use super::service::ps::print_tasks;
use crate::project::Project;
use crate::render::output::ListFlags;

/// Arguments of `cluster ps`.
#[derive(Debug, Args)]
pub(crate) struct Ps {
    /// Services to list [default: all services of the stack]
    #[arg(value_name = "NAME")]
    services: Vec<String>,
    /// Also list the tasks that have completed or were replaced
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    project: Project,
    #[command(flatten)]
    list: ListFlags,
}

/// Arguments of `cluster stack ps`.
#[derive(Debug, Args)]
pub(crate) struct StackPs {
    /// Name of the stack [default: the stack of the Compose file in the current directory]
    #[arg(value_name = "STACK")]
    name: Option<String>,
    #[command(flatten)]
    project: Project,
    #[command(flatten)]
    list: ListFlags,
}

impl Ps {
    /// Prints the tasks of the named services, or of the project.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (client, mut services) = (&client.allow_stale(), Vec::new());
        for reference in &self.services {
            services.push(client.one::<ServiceView>(&self.project.expand(client, reference).await).await?);
        }
        if self.services.is_empty() {
            let fix = "specify a stack: cluster ps -p NAME     or list the tasks of this node: cluster node ps";
            services = members(client, &self.project.name().map_err(|failure| failure.fix(fix))?).await?;
        }
        show(client, &services, self.all, &self.list).await
    }
}

impl StackPs {
    /// Prints all tasks of the stack, including their history.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (client, name) = (&client.allow_stale(), self.project.name_or(self.name)?);
        let services = members(client, &name).await?;
        if services.is_empty() {
            return Err(Failure::new("E0401", format!("no stack has the name `{name}`"))
                .exit(Exit::NotFound)
                .fix("list stacks: cluster stack ls"));
        }
        show(client, &services, true, &self.list).await
    }
}

/// Returns the services and one-off jobs of a stack.
async fn members(client: &Client, stack: &str) -> Result<Vec<ServiceView>, Failure> {
    let mut services = client.all::<ServiceView>().await?;
    services.retain(|view| stack_of(&view.spec().labels).or_else(|| one_off::stack_of(view)) == Some(stack));
    Ok(services)
}

async fn show(client: &Client, services: &[ServiceView], all: bool, list: &ListFlags) -> Result<(), Failure> {
    let mut tasks = Vec::new();
    for view in services {
        tasks.extend(client.tasks_of(view).await?);
    }
    tasks.retain(|view| {
        let state = view.task.status.state;
        all || state == TaskState::Running && !view.task.status.is_unknown() || view.task.should_run() && state != TaskState::Complete
    });
    print_tasks(tasks, list)?;
    print_problems(services, list);
    Ok(())
}
