//! `cluster service create`: creates a service and waits for its tasks to start.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id, service_from_response};

use super::message::MessageFlag;
use super::networks::look_up;
use super::preview::{DryRun, preview};
use crate::print;
use crate::spec::create::CreateFlags;
use crate::watch::progress::WaitGoal;
use crate::watch::{WaitFlags, wait};

/// Arguments of `cluster service create`.
#[derive(Debug, Args)]
#[command(override_usage = "cluster service create [OPTIONS] IMAGE [ARGUMENT...]")]
#[command(after_help = "\
Examples:
  # Run three replicas and publish port 8080 on every node
  cluster service create --name web --replicas 3 -p 8080:80 nginx:1.27

  # Serve a domain over HTTPS with an automatic certificate
  cluster service create --name shop --route https://shop.example.com shop:1

  # Run a database with a volume and a secret
  cluster service create --name db --secret db-password \\
    --mount type=volume,source=db,target=/var/lib/postgresql/data \\
    -e POSTGRES_PASSWORD_FILE=/run/secrets/db-password postgres:17")]
pub(crate) struct Create {
    #[command(flatten)]
    spec: CreateFlags,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    dry: DryRun,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Create {
    /// Returns an error if an unsupported flag was given.
    pub(super) fn check(&self) -> Result<(), Failure> {
        self.spec.check()
    }

    /// Creates the service, prints its ID and waits until it is running.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request_id = request_id();
        let networks = look_up(client, self.spec.networks()).await?;
        let resolve = self.spec.resolve();
        let inline = self.spec.inline_variables();
        let spec = self.spec.spec(&request_id[..6], &networks)?;
        if self.dry.dry_run {
            return preview(client, None, &spec, resolve, self.dry.format, |name| inline.iter().all(|other| other != name)).await;
        }
        let resolve = resolve.into();
        let request = pb::CreateServiceRequest { spec: Some((&spec).into()), request_id, message: self.note.message, resolve };
        let made = call_with_timeout(client.control().create_service(request)).await?;
        made.warnings.iter().for_each(|warning| print::status(&format!("warning: {warning}")));
        let made = service_from_response(made.service)?;
        print::data(&format!("{}\n", made.service.id))?;
        if self.wait.detached() {
            return Ok(());
        }
        let goal = WaitGoal { name: made.name().to_owned(), version: made.service.spec_version, ..WaitGoal::default() };
        wait(client, vec![goal], &self.wait).await
    }
}
