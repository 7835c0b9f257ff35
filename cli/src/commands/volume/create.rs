//! `cluster volume create`: creates a volume.

use clap::Args;
use cluster_api::pb;
use cluster_client::spec::value;
use cluster_client::{Client, Failure, call_with_timeout, request_id};

use crate::print;
use crate::spec::mount::driver;

/// Arguments of `cluster volume create`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Create a volume on a specific node
  cluster volume create --node worker1 db

  # Create a volume that is backed by an NFS export
  cluster volume create -o type=nfs -o o=addr=10.0.0.9 -o device=:/media media")]
pub(crate) struct Create {
    /// Name of the volume
    name: String,
    /// Volume driver; only local is supported
    #[arg(short, long, value_name = "DRIVER", value_parser = driver, default_value = "local")]
    driver: String,
    /// Set a driver option, as in Docker: type (none, tmpfs, nfs or cifs), device or o
    #[arg(short, long = "opt", value_name = "KEY=VALUE", value_parser = value::pair)]
    opt: Vec<(String, String)>,
    /// Set a label on the volume
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    label: Vec<(String, String)>,
    /// Node to create the volume on [default: the node of the first task that uses it]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
}

impl Create {
    /// Creates the volume and prints its name, as Docker does.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request = pb::CreateVolumeRequest {
            name: self.name,
            labels: self.label.into_iter().collect(),
            options: self.opt.into_iter().collect(),
            node: self.node.unwrap_or_default(),
            request_id: request_id(),
        };
        let made = call_with_timeout(client.control().create_volume(request)).await?;
        print::data(&format!("{}\n", made.volume.unwrap_or_default().name))
    }
}
