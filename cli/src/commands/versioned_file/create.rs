//! `cluster secret create` and `cluster config create`: create a secret or config from a file.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use cluster_api::pb;
use cluster_client::spec::value;
use cluster_client::{Client, Failure, VersionedFileResource, call_with_timeout, request_id};

use super::read_content;
use crate::print;

/// Arguments of `cluster secret create` and `cluster config create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the secret or config
    name: String,
    /// File with the content, or - for standard input
    file: PathBuf,
    /// Set a label
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = value::pair)]
    label: Vec<(String, String)>,
    /// Render the content as a template for each task, with fields such as {{.Node.Hostname}},
    /// {{env "KEY"}} or {{secret "NAME"}}
    #[arg(long, value_name = "DRIVER")]
    template_driver: Option<Driver>,
}

/// The template engine.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Driver {
    /// Go template syntax with Docker's fields and functions
    Golang,
}

impl Create {
    /// Creates the secret or config and prints its ID.
    pub(crate) async fn run<K: VersionedFileResource>(self, client: &Client) -> Result<(), Failure> {
        let request = pb::CreateValueRequest {
            kind: pb::ValueKind::from(K::KIND).into(),
            name: self.name,
            labels: self.label.into_iter().collect(),
            data: read_content(&self.file)?,
            is_template: self.template_driver.is_some(),
            request_id: request_id(),
        };
        let made = call_with_timeout(client.control().create_value(request)).await?;
        print::data(&format!("{}\n", made.value.unwrap_or_default().id))
    }
}
