//! `cluster network create`: creates an overlay network.

use clap::Args;
use cluster_api::pb;
use cluster_client::spec::value;
use cluster_client::{Client, Failure, NetworkView, call_with_timeout, request_id};
use cluster_types::{NetworkSpec, Subnet};

use crate::print;
use crate::spec::unsupported::{NetworkFlagSet, UnsupportedFlags};

/// Arguments of `cluster network create`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Create a network
  cluster network create frontend

  # Create a network without external access, with a fixed subnet
  cluster network create --internal --subnet 10.210.0.0/20 backend")]
pub(crate) struct Create {
    /// Name of the network; may contain a-z, 0-9, - and _
    #[arg(value_name = "NETWORK")]
    name: String,
    /// Network driver; only overlay, which spans all nodes, is supported
    #[arg(short, long, value_name = "DRIVER", value_parser = parse_driver, default_value = "overlay")]
    driver: String,
    /// Subnet in CIDR notation, such as 10.210.0.0/20 [default: allocated from the cluster's
    /// address pool]
    #[arg(long, value_name = "SUBNET")]
    subnet: Option<Subnet>,
    /// Allow standalone containers to attach to the network
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    attachable: Option<bool>,
    /// Block external access from the network, and disallow published ports
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    internal: Option<bool>,
    /// Set a label on the network
    #[arg(long, value_name = "KEY=VALUE", value_parser = value::pair)]
    label: Vec<(String, String)>,
    /// Driver option; only `encrypted` is supported, which checks that the overlay is encrypted
    #[arg(short, long, value_name = "OPTION", value_parser = parse_option)]
    opt: Vec<String>,
    #[command(flatten)]
    refused: UnsupportedFlags<NetworkFlagSet>,
}

/// Parses `--driver`.
fn parse_driver(text: &str) -> Result<String, String> {
    match text {
        "overlay" => Ok(text.to_owned()),
        "bridge" | "host" | "ipvlan" | "macvlan" | "none" => Err(format!("the driver `{text}` is not supported: use overlay")),
        other => Err(format!("unknown network driver `{other}`: use overlay")),
    }
}

/// Parses `--opt`. As in Swarm, the value of `encrypted` does not matter.
fn parse_option(text: &str) -> Result<String, String> {
    match text.split('=').next() {
        Some("encrypted") => Ok(text.to_owned()),
        _ => Err("the only supported driver option is `encrypted`".to_owned()),
    }
}

impl Create {
    /// Returns an error if an unsupported flag was given.
    pub(super) fn check(&self) -> Result<(), Failure> {
        self.refused.check()
    }

    /// Creates the network and prints its ID.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if !self.opt.is_empty() {
            cluster_client::overlay::require_encryption(client).await?;
        }
        let spec = NetworkSpec {
            name: self.name,
            labels: self.label.into_iter().collect(),
            subnet: self.subnet,
            attachable: self.attachable.unwrap_or_default(),
            internal: self.internal.unwrap_or_default(),
        };
        let request = pb::CreateNetworkRequest { spec: Some((&spec).into()), request_id: request_id() };
        let made = call_with_timeout(client.control().create_network(request)).await?.network;
        let made = NetworkView::try_from(made.ok_or_else(|| cluster_api::FieldError::new("network", "is missing"))?)?;
        print::data(&format!("{}\n", made.network.id))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        create: Create,
    }

    fn refusal(line: &[&str]) -> Option<String> {
        match Line::try_parse_from(std::iter::once(&"create").chain(line)) {
            Ok(line) => line.create.check().err().map(|failure| failure.what),
            Err(error) => Some(error.to_string()),
        }
    }

    #[test]
    fn unsupported_docker_options_are_rejected_by_name() {
        assert_eq!(
            refusal(&["-d", "overlay", "--subnet", "10.210.0.0/20", "--attachable", "--internal=false", "--label", "a=b", "back"]),
            None
        );
        for (line, why) in [
            (&["--driver", "bridge", "back"][..], "the driver `bridge` is not supported: use overlay"),
            (&["-d", "overly", "back"], "unknown network driver `overly`"),
            (&["--gateway", "10.0.0.1", "back"], "--gateway: custom gateways are not supported yet"),
            (&["--ipv6", "back"], "--ipv6: IPv6 networks are not supported yet"),
            (&["--subnet", "10.210.0.1/20", "back"], "`10.210.0.1/20` is not a valid subnet"),
            (&["--subnet", "10.1.0.0/20", "--subnet", "10.2.0.0/20", "back"], "cannot be used multiple times"),
            (&[], "NETWORK"),
        ] {
            let said = refusal(line).unwrap_or_default();
            assert!(said.contains(why), "{line:?}: {said}");
        }
    }
}
