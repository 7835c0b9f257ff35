//! `cluster network inspect`: prints the details of networks.

use clap::Args;
use cluster_client::{Client, Failure, NetworkView, NodeView};

use crate::print;
use crate::render::template::{OutputFormat, parse_format};

/// Arguments of `cluster network inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    /// Network names or IDs
    #[arg(required = true, value_name = "NETWORK")]
    networks: Vec<String>,
    /// Output format: json (one object per line) or a template such as '{{.Spec.Name}}' [default:
    /// indented JSON array]
    #[arg(short, long, value_parser = parse_format, default_value = "table", hide_default_value = true)]
    format: OutputFormat,
    /// Accepted for compatibility with Docker; services and peers are always shown
    #[arg(short = 'v', long = "verbose", hide = true)]
    _verbose: bool,
}

impl Inspect {
    /// Prints the details of all objects. Prints nothing if any lookup fails.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let mut networks = Vec::with_capacity(self.networks.len());
        for reference in &self.networks {
            networks.push(client.one::<NetworkView>(reference).await?);
        }
        let nodes = client.all::<NodeView>().await?;
        let objects: Vec<_> = networks.iter().map(|network| network.inspect(&nodes)).collect();
        print::data(&self.format.print(&objects))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verbose_flag_is_accepted() {
        assert!(Inspect::augment_args(clap::Command::new("inspect")).try_get_matches_from(["inspect", "-v", "back"]).is_ok());
    }
}
