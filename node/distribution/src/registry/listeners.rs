//! The listeners of this node's registry: plain HTTP on loopback, which Docker allows by default,
//! and TLS on the node's address for other nodes and for users with an access token.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use cluster_api::{Identity, tls};
use cluster_network::HostNetwork;
use cluster_network::probe::overlay_interface;
use cluster_network::rules::desired::own_view;
use cluster_registry::{Registry, listener, peers};
use cluster_types::{REGISTRY_PORT, ViewItems};
use futures::FutureExt as _;
use http::uri::Scheme;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::backend::ClusterBackend;
use super::{NodeRegistry, clock, now};

/// The delay before retrying to bind a port.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long pulls wait for the loopback port, which another program may hold.
const BIND_TIMEOUT: Duration = Duration::from_secs(1);
const ADDRESS_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Serves clients on this host.
pub(super) async fn serve_loopback(registry: Arc<NodeRegistry>) {
    let routes = registry.routes(true);
    let mut listening = std::pin::pin!(listen(Ipv4Addr::LOCALHOST.into()));
    let listener = match tokio::time::timeout(BIND_TIMEOUT, &mut listening).await {
        Ok(listener) => listener,
        Err(_) => {
            registry.images.await_cluster_registry(false);
            listening.await
        }
    };
    // Point the image store at this port only after binding it. Otherwise the store could pull
    // images from another program that is listening there.
    registry.images.set_cluster_registry(format!("{}:{REGISTRY_PORT}", Ipv4Addr::LOCALHOST));
    registry.images.await_cluster_registry(false);
    listener::serve(listener, move |stream| std::future::ready(Ok((stream, routes.clone())))).await;
}

/// Serves remote clients while this node is in a cluster, and rebinds when its address changes.
pub(super) async fn serve_remote(registry: Arc<NodeRegistry>) {
    let mut places = registry.link.watch();
    loop {
        let address = places.borrow_and_update().as_ref().map(|place| place.address);
        let serving = async {
            match address.filter(|address| !address.is_loopback()) {
                Some(address) => serve_at(&registry, address).await,
                None => std::future::pending().await,
            }
        };
        let moved = async {
            while places.changed().await.is_ok() {
                if places.borrow().as_ref().map(|place| place.address) != address {
                    return;
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            () = serving => {}
            () = moved => {}
        }
    }
}

/// Also serves the node's overlay address if the overlay has tunnels, because that may be the only
/// address at which other nodes can reach it.
pub(super) async fn serve_overlay(registry: Arc<NodeRegistry>, network: HostNetwork) {
    let address_in =
        |view: &ViewItems| own_view(view).filter(|own| own.overlay.is_some()).and_then(|own| own.pool.node_address(own.number));
    let mut views = network.views();
    loop {
        let address = address_in(&views.borrow_and_update());
        let serving = async {
            let Some(address) = address else { return std::future::pending().await };
            // A view is published before its address has been assigned.
            while std::net::UdpSocket::bind((address, 0)).is_err() {
                tokio::time::sleep(ADDRESS_POLL_INTERVAL).await;
            }
            serve_at(&registry, address.into()).await;
        };
        tokio::select! {
            () = serving => {}
            () = views.wait_for(|view| address_in(view) != address).map(drop) => {}
        }
    }
}

async fn serve_at(registry: &Arc<NodeRegistry>, address: IpAddr) {
    let routes = registry.routes(false);
    let copies = Arc::clone(&registry.copies);
    let bring = Box::new(move |digest, size| {
        let copies = Arc::clone(&copies);
        async move {
            let is_coming = copies.fetch(&digest, size).await.map_err(|error| error.to_string())?;
            is_coming.then_some(()).ok_or_else(|| format!("no node has blob {digest}"))
        }
        .boxed()
    });
    let with_peers = routes.clone().merge(peers::routes(Arc::clone(&registry.copies.blob_store), bring, clock()));
    let greeting = Arc::new((Arc::clone(registry), routes, with_peers));
    let serve = async |listener| {
        let greeting = Arc::clone(&greeting);
        listener::serve(listener, move |stream| handshake(Arc::clone(&greeting), stream)).await;
    };
    let listener = tokio::select! {
        biased;
        listener = listen(address) => listener,
        () = async { serve(listen(private_address(address).await).await).await } => return,
    };
    serve(listener).await;
}

/// Waits until this host is found to be behind 1:1 NAT, and returns the private address at which
/// connections to the advertised address arrive. Never returns on a host that is not behind NAT.
async fn private_address(advertised: IpAddr) -> IpAddr {
    loop {
        if let IpAddr::V4(advertised) = advertised
            && let Ok(Some(interface)) = overlay_interface(advertised, None).await
            && interface.address != advertised
        {
            return interface.address.into();
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Performs the TLS handshake and selects the routes for the client. Cluster nodes also get the
/// peer routes, which give direct access to the blob store.
async fn handshake(greeting: Arc<(Arc<NodeRegistry>, Router, Router)>, stream: TcpStream) -> io::Result<(TlsStream<TcpStream>, Router)> {
    let (registry, routes, with_peers) = &*greeting;
    let place = registry.link.local_node().ok_or_else(|| io::Error::other("this host is no longer in a cluster"))?;
    stream.set_nodelay(true)?;
    let acceptor = TlsAcceptor::from(tls::registry_config(&place.credentials).map_err(io::Error::other)?);
    let stream = acceptor.accept(stream).await?;
    let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let node = shown.map(|der| Identity::from_certificate(der)).transpose().map_err(io::Error::other)?;
    let node = node.filter(|node| node.expires_at() > now()).map(|node| node.node);
    // The owner of a standby must get its lease at once, also while the managers are down.
    if let Some((node, standbys)) =
        node.zip(registry.standbys.get()).filter(|_| stream.get_ref().1.alpn_protocol() == Some(tls::STANDBY_PROTOCOL))
    {
        return Ok((stream, standbys.routes(node)));
    }
    // A valid certificate is not enough: the managers must still list the node.
    let is_node = match node {
        Some(node) => registry.copies.is_node(node).await,
        None => false,
    };
    Ok((stream, if is_node { with_peers.clone() } else { routes.clone() }))
}

async fn listen(address: IpAddr) -> TcpListener {
    let address = SocketAddr::new(address, REGISTRY_PORT);
    let mut is_told = false;
    loop {
        match cluster_host::tcp::listen_for_nodes(address).await {
            Ok(listener) => return listener,
            // The address is not on any interface, because the interface is not up yet or the host
            // is behind NAT. No warning is logged, because the node's network status already
            // reports a lost address.
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
            Err(error) if !is_told => {
                tracing::warn!(%address, %error, "the registry failed to listen: this node cannot receive cluster images until the port is available");
                is_told = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

impl NodeRegistry {
    fn routes(&self, is_here: bool) -> Router {
        let own = ClusterBackend { link: Arc::clone(&self.link), copies: Arc::clone(&self.copies), is_here, believed: Mutex::default() };
        let registry = Registry::new(Arc::clone(&self.copies.blob_store), Arc::new(own), clock());
        Arc::new(registry).routes(if is_here { Scheme::HTTP } else { Scheme::HTTPS })
    }
}
