//! `cluster why`: every node and its verdict on a task, or on one more task of a service, and what would make it fit.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, Look, ServiceView};

use crate::print;
use crate::render::output::Format;
use crate::render::why;

/// Flags of `why`.
#[derive(Debug, Args)]
pub(crate) struct Why {
    /// Task or service: a name such as web.3 or web, an id, or the host of a route
    #[arg(value_name = "TASK|SERVICE")]
    reference: String,
    /// How to print
    #[arg(long, value_enum, default_value_t, hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: Format,
}

impl Why {
    /// Prints the table.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.showing();
        let request = pb::ExplainRequest { reference: self.reference.clone() };
        let mut explained = match client.read(client.control().explain(request)).await {
            Ok(explained) => explained,
            Err(failure) => return Err(client.suggest::<ServiceView>(&self.reference, failure).await),
        };
        if !explained.routes.is_empty() {
            explained.routes.extend(why::ejections(&Look::at_routes(client, vec![explained.service_name.clone()]).await));
        }
        print::data(&match self.format {
            Format::Table => why::text(&explained),
            Format::Json => format!("{}\n", why::object(&explained)),
        })
    }
}
