//! `cluster backup-target inspect`: prints the settings and the repositories of backup targets.

use clap::Args;
use cluster_client::{BackupTargetView, BackupView, Client, Failure};

use crate::print;
use crate::render::template::{OutputFormat, parse_format};

/// Arguments of `cluster backup-target inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    /// Target names or IDs
    #[arg(required = true, value_name = "TARGET")]
    targets: Vec<String>,
    /// Output format: json (one object per line) or a template such as '{{.Location}}' [default:
    /// indented JSON array]
    #[arg(short, long, value_parser = parse_format, default_value = "table", hide_default_value = true)]
    format: OutputFormat,
}

impl Inspect {
    /// Prints the details of all targets. Prints nothing if any lookup fails.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let (repositories, mut objects) = (BackupView::repositories(client, "").await?, Vec::new());
        for reference in &self.targets {
            objects.push(client.one::<BackupTargetView>(reference).await?.inspect(&repositories));
        }
        print::data(&self.format.print(&objects))
    }
}
