//! `cluster service history`: lists the revisions of a service.

use clap::Args;
use cluster_client::{Client, Failure, ServiceView};

use crate::render::age;
use crate::render::output::ListFlags;
use crate::render::row::RevisionRow;

/// Arguments of `cluster service history`.
#[derive(Debug, Args)]
pub(crate) struct History {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    service: String,
    #[command(flatten)]
    list: ListFlags,
}

impl History {
    /// Prints the revisions, newest first.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        self.list.filters(&[])?;
        let view = client.one::<ServiceView>(&self.service).await?;
        self.list.show(&RevisionRow::rows(&view, age::now()))
    }
}
