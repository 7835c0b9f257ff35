//! `cluster volume inspect`: prints the details of volumes.

use clap::Args;
use cluster_client::{Client, Failure, VolumeView};

use crate::print;
use crate::render::template::{OutputFormat, parse_format};

/// Arguments of `cluster volume inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    /// Volume names or IDs. Use NAME@NODE for a volume that exists on several nodes
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
    /// Output format: json (one object per line) or a template such as '{{.Node.Hostname}}'
    /// [default: indented JSON array]
    #[arg(short, long, value_parser = parse_format, default_value = "table", hide_default_value = true)]
    format: OutputFormat,
}

impl Inspect {
    /// Prints the details of all objects. Prints nothing if any lookup fails.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let mut volumes = Vec::with_capacity(self.volumes.len());
        for reference in &self.volumes {
            volumes.push(client.one::<VolumeView>(reference).await?);
        }
        let warnings = VolumeView::fetch_sizes(client, &mut volumes).await?;
        print::data(&self.format.print(&volumes.iter().map(VolumeView::inspect).collect::<Vec<_>>()))?;
        warnings.iter().for_each(|warning| print::status(&format!("warning: {warning}")));
        Ok(())
    }
}
