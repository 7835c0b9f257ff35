//! Runs the DNS server for this host's containers. If another program uses its port, the error
//! appears in the node's network report and binding is retried. The daemon still runs containers in
//! the meantime.

use std::time::Duration;

use cluster_network::HostNetwork;
use cluster_network::dns::{DnsServer, PORT, RESOLVER};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// The delay before retrying to bind the port.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// A handle to the DNS server, which stops when the handle is dropped.
pub(crate) struct DnsService {
    last_error: watch::Receiver<Option<String>>,
    _monitor: AbortOnDropHandle<()>,
}

impl DnsService {
    /// Starts the DNS server. `network` identifies the container that sent each query.
    pub(crate) fn start(network: HostNetwork) -> Self {
        let (said, last_error) = watch::channel(None);
        Self { last_error, _monitor: AbortOnDropHandle::new(cluster_async::spawn(run(network, said))) }
    }

    /// Subscribes to the error that keeps the server from listening. The value is `None` while it
    /// is running.
    pub(crate) fn last_error(&self) -> watch::Receiver<Option<String>> {
        self.last_error.clone()
    }
}

async fn run(network: HostNetwork, said: watch::Sender<Option<String>>) {
    let upstreams = network.upstreams();
    let lookup = move |requester| network.client_info(requester);
    let _server = loop {
        match DnsServer::serve(RESOLVER, PORT, lookup.clone(), upstreams.clone()).await {
            Ok(server) => break server,
            Err(error) => {
                let text = format!("container DNS is unavailable: {error}");
                if said.borrow().as_ref() != Some(&text) {
                    tracing::error!(%error, "failed to start the DNS server; retrying");
                }
                said.send_replace(Some(text));
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    };
    said.send_replace(None);
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use cluster_network::NetworkConfig;
    use tokio::net::UdpSocket;

    use super::*;

    /// Set in the process that runs inside a network namespace of its own.
    const INSIDE: &str = "CLUSTER_TEST_INSIDE";

    #[tokio::test(flavor = "multi_thread")]
    async fn a_port_in_use_is_reported_and_retried_until_it_is_free() {
        if std::env::var_os(INSIDE).is_some() {
            return wait_for_the_port().await;
        }
        let mut inside = Command::new("unshare");
        inside.args(["--net", "--mount", "--propagation", "private"]).arg(std::env::current_exe().unwrap()).env(INSIDE, "1");
        inside.args(["--exact", "dns::tests::a_port_in_use_is_reported_and_retried_until_it_is_free", "--nocapture"]);
        let output = tokio::task::spawn_blocking(move || inside.output().unwrap()).await.unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && stdout.contains("1 passed"), "{stdout}{}", String::from_utf8_lossy(&output.stderr));
    }

    async fn wait_for_the_port() {
        assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
        let dir = tempfile::tempdir().unwrap();
        let config = NetworkConfig { tag: "nm".to_owned(), dir: dir.path().to_owned() };
        let network = HostNetwork::open(config).await.unwrap();
        let other = UdpSocket::bind((RESOLVER, PORT)).await.unwrap();
        let names = DnsService::start(network.clone());
        let mut last_error = names.last_error();
        let said = last_error.wait_for(Option::is_some).await.unwrap().clone();
        assert!(said.unwrap().starts_with("container DNS is unavailable"));
        drop(other);
        last_error.wait_for(Option::is_none).await.unwrap();
        assert!(UdpSocket::bind((RESOLVER, PORT)).await.is_err(), "the DNS server did not bind the port");
        drop(names);
        network.close().await;
    }
}
