//! `cluster port-forward`: forwards local ports, on loopback by default, to a container. Each
//! connection is routed separately, so if a replica exits, new connections go to another replica.

use std::net::Ipv4Addr;

use clap::Args;
use cluster_api::pb;
use cluster_api::pb::relay_request::What;
use cluster_client::{Client, Failure, RelayStream};
use futures::future::try_join_all;
use tokio::net::TcpListener;

use crate::print;

/// Arguments of `cluster port-forward`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Reach a database at 127.0.0.1:5432
  cluster port-forward db 5432

  # Forward local port 8080 to port 80 of a specific replica
  cluster port-forward web.2 8080:80")]
pub(crate) struct PortForward {
    #[command(flatten)]
    _project: crate::project::Project,
    /// Local address to listen on
    #[arg(long, value_name = "ADDRESS", default_value_t = Ipv4Addr::LOCALHOST)]
    address: Ipv4Addr,
    /// Service or task, by name (web, web.3) or ID
    #[arg(value_name = "SERVICE")]
    reference: String,
    /// Container port, optionally with a different local port; 0:PORT picks a free local port
    #[arg(required = true, value_name = "[LOCAL:]PORT", value_parser = parse_ports)]
    ports: Vec<(u16, u16)>,
}

/// Parses `LOCAL:PORT`, or a single port that is used on both sides.
fn parse_ports(text: &str) -> Result<(u16, u16), String> {
    let (local, remote) = text.split_once(':').unwrap_or((text, text));
    let wrong = || format!("invalid port `{text}`: expected PORT or LOCAL:PORT, such as 80 or 8080:80");
    let (local, remote) = (local.parse().map_err(|_| wrong())?, remote.parse().map_err(|_| wrong())?);
    if remote == 0 { Err(wrong()) } else { Ok((local, remote)) }
}

impl PortForward {
    /// Forwards connections until the process is interrupted.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut listeners = Vec::with_capacity(self.ports.len());
        for (local, remote) in &self.ports {
            let listener = TcpListener::bind((self.address, *local)).await;
            let taken = |error| {
                Failure::new("E0902", format!("cannot listen on {}:{local}: {error}", self.address))
                    .fix(format!("use a free local port: cluster port-forward {} 0:{remote}", self.reference))
            };
            listeners.push((listener.map_err(taken)?, *remote));
        }
        // Connect once up front, so that an unknown name or a service without containers is
        // reported immediately.
        let port = self.ports.first().map_or(0, |(_, remote)| u32::from(*remote));
        let first = RelayStream::open(client, &self.reference, What::Connect(pb::Connect { port })).await?.reached.clone();
        for (listener, remote) in &listeners {
            let here = listener.local_addr()?;
            print::data(&format!("{here} -> {}:{remote} ({} on {})\n", self.reference, first.task_name, first.node_hostname))?;
        }
        let forwards = listeners.into_iter().map(|(listener, remote)| serve(client, &self.reference, listener, remote));
        try_join_all(forwards).await.map(drop)
    }
}

async fn serve(client: &Client, reference: &str, listener: TcpListener, port: u16) -> Result<(), Failure> {
    loop {
        let (connection, _) = listener.accept().await?;
        let (client, reference) = (client.clone(), reference.to_owned());
        cluster_async::spawn(async move {
            let forward = async {
                RelayStream::open(&client, &reference, What::Connect(pb::Connect { port: port.into() })).await?.proxy(connection).await
            };
            if let Err(failure) = forward.await {
                print::status(&format!("! {failure}"));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::parse_ports;

    #[test]
    fn the_local_port_defaults_to_the_remote_port() {
        assert_eq!((parse_ports("80"), parse_ports("8080:80"), parse_ports("0:80")), (Ok((80, 80)), Ok((8080, 80)), Ok((0, 80))));
        for wrong in ["", "x", "80:", ":80", "80:0", "0", "70000", "1:2:3"] {
            assert!(parse_ports(wrong).is_err(), "{wrong}");
        }
    }
}
