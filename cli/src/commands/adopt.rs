//! `cluster adopt`: moves running stacks from Docker to the cluster, and back. The leader performs the steps, so
//! this command only shows the plan, sets the direction and follows the record.

mod files;
mod progress;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use cluster_api::pb::{self, AdoptAction};
use cluster_client::{Client, Failure, ServiceView, adoptions};
use cluster_types::adoption::Step;
use cluster_types::compose::dns_label;

use crate::consent::{self, Action};
use crate::print;
use crate::render::sanitize::sanitize;
use crate::render::table::table;

/// Arguments of `cluster adopt`.
#[derive(Debug, Args)]
#[command(after_help = "\
Every host of the stack must be a node of the cluster. New connections wait during the switch, and volumes are not copied.

Examples:
  # List what Docker runs on the nodes
  cluster adopt

  # Show what would happen to a Swarm stack or a Compose project
  cluster adopt shop --plan

  # Move it to the cluster
  cluster adopt shop

  # Return it to Docker, with everything that it has written since
  cluster adopt shop --back

  # Keep it, write its Compose file, and remove it from Docker
  cluster adopt shop --finish")]
pub(crate) struct Adopt {
    /// Swarm stacks, Compose projects, or services and containers that belong to neither
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Show the plan and change nothing
    #[arg(long, group = "action", requires = "names")]
    plan: bool,
    /// Return to Docker
    #[arg(long, group = "action", requires = "names")]
    back: bool,
    /// Write the Compose files and remove the stacks from Docker, which ends the way back
    #[arg(long, group = "action", requires = "names")]
    finish: bool,
    /// Let deploys disregard an adoption that is over: the volumes that have returned to Docker, or the hosts of its services
    #[arg(long, group = "action", requires = "names")]
    forget: bool,
    /// Directory for the Compose files [default: the current one]
    #[arg(short, long, value_name = "DIRECTORY", requires = "finish")]
    output: Option<PathBuf>,
    /// Let the cluster's routes take the place of Traefik, with its certificates
    #[arg(long, requires = "names", conflicts_with_all = ["back", "finish", "forget"])]
    replace_traefik: bool,
    /// How long the services may take to start before the other side takes over again [default: 2m, or the previous
    /// value if longer]
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration, requires = "names")]
    timeout: Option<Duration>,
    /// Do not prompt for confirmation, and accept the loss of files outside volumes
    #[arg(short, long)]
    yes: bool,
}

impl Adopt {
    /// Lists, plans, or sets the direction of an adoption and waits for its result.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (name, goal) = match self {
            _ if self.names.is_empty() => return self.list(client).await,
            Self { plan: true, .. } => return self.show_plan(client).await.map(drop),
            Self { forget: true, .. } => return self.forget(client).await,
            Self { back: true, .. } => (self.go_back(client).await?, Step::Returned),
            Self { finish: true, .. } => (self.finish(client).await?, Step::Finished),
            _ => (self.begin(client).await?, Step::Switched),
        };
        progress::follow(client, &name, goal).await
    }

    async fn send(&self, client: &Client, action: AdoptAction) -> Result<pb::AdoptResponse, Failure> {
        let timeout_ms = self.timeout.map_or(0, |timeout| u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
        let request =
            pb::AdoptRequest { action: action.into(), names: self.names.clone(), replace_traefik: self.replace_traefik, timeout_ms };
        adoptions::request(client, request).await
    }

    async fn list(&self, client: &Client) -> Result<(), Failure> {
        let response = self.send(client, AdoptAction::List).await?;
        let (mut rows, mut details) = (Vec::new(), Vec::new());
        let services = client.all::<ServiceView>().await?;
        for record in adoptions::list(client, "").await?.iter().filter(|record| !record.adoption.step.is_final()) {
            let stacks = Vec::from_iter(record.adoption.stacks.iter().cloned());
            let state = progress::state(&record.adoption, &services);
            rows.push(vec![record.name.clone(), "adoption".to_owned(), String::new(), stacks.join(","), state]);
        }
        for found in &response.found {
            let state = match (&found.refusals[..], &found.companions[..]) {
                ([], []) => "can be adopted".to_owned(),
                ([], companions) => format!("can be adopted together with {}", companions.join(", ")),
                _ => "cannot be adopted yet".to_owned(),
            };
            rows.push(vec![found.name.clone(), found.kind.clone(), found.hosts.join(","), found.services.join(","), state]);
            details.extend(found.refusals.iter().filter(|refusal| !details.contains(*refusal)).cloned().collect::<Vec<_>>());
        }
        print::data(&(table(&["NAME", "KIND", "HOSTS", "SERVICES", "STATE"], &rows) + &section("Obstacles", &details)))?;
        if response.refusals.is_empty() {
            return Ok(());
        }
        Err(response.refusals.iter().fold(Failure::new("E0309", "the list is incomplete"), Failure::cause))
    }

    /// Prints the plan, and fails if something prevents it.
    async fn show_plan(&self, client: &Client) -> Result<pb::AdoptResponse, Failure> {
        let plan = self.send(client, AdoptAction::Plan).await?;
        if !plan.adoption.is_empty() {
            let record = adoptions::list(client, "").await?.into_iter().find(|record| record.name == plan.adoption).unwrap_or_default();
            print::status(&format!("{}: {}", record.name, progress::state(&record.adoption, &client.all().await?)));
            return Ok(plan);
        }
        let sections = [
            ("Plan", &plan.steps),
            ("Notes", &plan.notes),
            ("Files outside volumes, which the new containers will not have", &plan.losses),
        ];
        let text = sections.map(|(heading, lines)| section(heading, lines)).concat();
        if self.plan {
            print::data(text.trim_start())?
        } else {
            print::status(text.trim())
        }
        self.check(plan)
    }

    fn check(&self, response: pb::AdoptResponse) -> Result<pb::AdoptResponse, Failure> {
        if response.refusals.is_empty() {
            return Ok(response);
        }
        let failure = Failure::new("E0309", format!("{} cannot be adopted yet", self.names.join(" ")));
        Err(response.refusals.iter().fold(failure, Failure::cause).note("Nothing was changed."))
    }

    async fn begin(&self, client: &Client) -> Result<String, Failure> {
        let plan = self.show_plan(client).await?;
        if plan.adoption.is_empty() {
            let loss = Action::Destructive("lose the files that containers have written outside their volumes");
            consent::require(client, if plan.losses.is_empty() { Action::Reversible } else { loss }, self.yes)?;
        }
        Ok(self.check(self.send(client, AdoptAction::Begin).await?)?.adoption)
    }

    async fn go_back(&self, client: &Client) -> Result<String, Failure> {
        let is_named = |stack: &String| self.names.iter().any(|name| dns_label(name) == dns_label(stack));
        let records = adoptions::list(client, "").await?;
        // Without a switched adoption, the plan would be that of a new one.
        let has_switched = records.iter().any(|it| it.adoption.step == Step::Switched && it.adoption.stacks.iter().any(is_named));
        let plan = if has_switched { self.send(client, AdoptAction::Plan).await? } else { Default::default() };
        if !plan.adoption.is_empty() && !plan.losses.is_empty() {
            print::status(section("The return puts data at risk", &plan.losses).trim());
            consent::require(
                client,
                Action::Destructive("risk that data, unless you copy it to its old place and stop other writers"),
                self.yes,
            )?;
        }
        Ok(warn(self.send(client, AdoptAction::Back).await?).adoption)
    }

    async fn forget(&self, client: &Client) -> Result<(), Failure> {
        self.send(client, AdoptAction::Forget).await?;
        print::status(&format!(
            "{} can be deployed like any other stack; make sure that Docker no longer writes to its directories",
            self.names.join(", ")
        ));
        Ok(())
    }

    /// The files are written first, because the cluster forgets them with the finish.
    async fn finish(&self, client: &Client) -> Result<String, Failure> {
        let response = warn(self.send(client, AdoptAction::Files).await?);
        if !response.files.is_empty() {
            let loss = "remove the stacks and their containers' files from Docker, so that they cannot return";
            consent::require(client, Action::Destructive(loss), self.yes)?;
        }
        for (stack, content) in &response.files {
            let path = files::write(self.output.as_deref(), stack, content)?;
            print::status(&format!("wrote {0}; deploy changes with: cluster deploy -f {0}", path.display()));
        }
        Ok(self.send(client, AdoptAction::Finish).await?.adoption)
    }
}

/// Prints the notes of a response as warnings.
fn warn(response: pb::AdoptResponse) -> pb::AdoptResponse {
    response.notes.iter().for_each(|note| print::status(&format!("warning: {note}")));
    response
}

fn section(heading: &str, lines: &[String]) -> String {
    let text: String = lines.iter().flat_map(|line| ["  ".into(), sanitize(line), "\n".into()]).collect();
    if lines.is_empty() { text } else { format!("\n{heading}:\n{text}") }
}
