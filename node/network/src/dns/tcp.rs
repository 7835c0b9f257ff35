//! Serves DNS over TCP, which clients use for responses that do not fit in a datagram.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::forward::Transport;
use super::resolver::Resolver;
use super::{client_address, frame};

/// The timeout for reading the next query and for writing a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before retrying after `accept` fails.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Serves queries until the future is dropped, which also closes all connections.
pub(super) async fn serve(listener: TcpListener, resolver: Arc<Resolver>) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                let requester = client_address(from);
                if let Some(place) = resolver.connections.try_acquire(requester) {
                    let resolver = Arc::clone(&resolver);
                    connections.spawn(async move {
                        serve_connection(stream, requester, &resolver).await;
                        drop(place);
                    });
                }
            }
            Err(error) => {
                tracing::debug!(%error, "the DNS server failed to accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
}

/// Serves queries one at a time until the connection closes, fails or times out.
async fn serve_connection(mut stream: TcpStream, requester: Ipv4Addr, resolver: &Resolver) {
    while let Ok(Ok(query)) = timeout(IDLE_TIMEOUT, frame::read(&mut stream)).await {
        let Some(answer) = reply(&query, requester, resolver).await else { return };
        if !matches!(timeout(IDLE_TIMEOUT, frame::write(&mut stream, &answer)).await, Ok(Ok(()))) {
            return;
        }
    }
}

async fn reply(query: &[u8], requester: Ipv4Addr, resolver: &Resolver) -> Option<Vec<u8>> {
    let evaluation = resolver.evaluate(requester, query);
    let _place = if evaluation.0.is_remote() { Some(resolver.forwards.try_acquire(requester)?) } else { None };
    resolver.respond(requester, query, evaluation, Transport::Tcp).await
}
