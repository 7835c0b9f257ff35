//! Serves DNS over UDP. Cluster names are answered immediately, and external names are forwarded in
//! background tasks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use super::client_address;
use super::forward::Transport;
use super::resolver::Resolver;
use super::verdict::QueryAction;

/// The size of the receive buffer, which is larger than any query.
const MAX_QUERY_BYTES: usize = 4096;
/// The delay before retrying after a receive error.
const RECEIVE_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Serves queries until the future is dropped, which also cancels all forwarded queries.
pub(super) async fn serve(socket: UdpSocket, resolver: Arc<Resolver>) {
    let socket = Arc::new(socket);
    let mut forwards = JoinSet::new();
    let mut buffer = vec![0; MAX_QUERY_BYTES];
    loop {
        match socket.recv_from(&mut buffer).await {
            Ok((length, from)) => handle_query(&socket, &resolver, &mut forwards, &buffer[..length], from).await,
            Err(error) => {
                tracing::debug!(%error, "the DNS server failed to receive a datagram");
                tokio::time::sleep(RECEIVE_RETRY_DELAY).await;
            }
        }
        while forwards.try_join_next().is_some() {}
    }
}

async fn handle_query(socket: &Arc<UdpSocket>, resolver: &Arc<Resolver>, forwards: &mut JoinSet<()>, query: &[u8], from: SocketAddr) {
    let requester = client_address(from);
    match resolver.evaluate(requester, query) {
        (QueryAction::Ignore, _) => {}
        (QueryAction::Reply(reply), None) => send(socket, &reply.encode_udp(), from).await,
        evaluation => {
            let place = evaluation.0.is_remote().then(|| resolver.forwards.try_acquire(requester));
            if matches!(place, Some(None)) {
                return;
            }
            let (socket, resolver, query) = (Arc::clone(socket), Arc::clone(resolver), query.to_vec());
            forwards.spawn(async move {
                send(&socket, &resolver.respond(requester, &query, evaluation, Transport::Udp).await.unwrap_or_default(), from).await;
                drop(place);
            });
        }
    }
}

async fn send(socket: &UdpSocket, answer: &[u8], to: SocketAddr) {
    if !answer.is_empty()
        && let Err(error) = socket.send_to(answer, to).await
    {
        tracing::debug!(%error, %to, "the DNS server failed to send a response");
    }
}
