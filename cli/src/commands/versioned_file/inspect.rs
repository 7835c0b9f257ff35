//! `cluster secret inspect` and `cluster config inspect`: print the versions and the services that
//! use them, but never the content.

use clap::Args;
use cluster_client::{Client, Failure, VersionedFileResource, VersionedFileView};

use crate::print;
use crate::render::template::{OutputFormat, parse_format};

/// Arguments of `cluster secret inspect` and `cluster config inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    /// Names or IDs
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Output format: json (one object per line) or a template such as '{{.Spec.Name}}' [default:
    /// indented JSON array]
    #[arg(short, long, value_parser = parse_format, default_value = "table", hide_default_value = true)]
    format: OutputFormat,
}

impl Inspect {
    /// Prints the details of all objects. Prints nothing if any lookup fails.
    pub(crate) async fn run<K: VersionedFileResource>(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let mut objects = Vec::with_capacity(self.names.len());
        for reference in &self.names {
            objects.push(client.one::<VersionedFileView<K>>(reference).await?.inspect());
        }
        print::data(&self.format.print(&objects))
    }
}
