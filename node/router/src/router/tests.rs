//! Tests of a router on real sockets, with clients and replicas that write raw HTTP.

mod clients;
mod drain;
mod exchanges;
mod framing;
mod identity;
mod maintenance;
mod middleware;
mod paths;
mod replicas;

use std::net::SocketAddr;

use cluster_types::{
    EndpointView, NetworkId, NodeId, RoutesView, RoutingConfig, RoutingView, Scheme, ServiceId, ServiceNetworkView, ServiceView,
};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::*;
use crate::listener;

/// A timeout that expires only if a test hangs.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);
const MOMENT: Duration = Duration::from_millis(100);

/// A router with its HTTP and HTTPS ports, and one port on which each replica listens at its own
/// address.
struct TestRouter {
    router: Arc<Router>,
    plain: SocketAddr,
    secure: SocketAddr,
    _port: TcpListener,
    port: u16,
}

/// One end of a connection.
struct RawConnection(BufReader<TcpStream>);

impl TestRouter {
    async fn new() -> Self {
        Self::with(Limits::default()).await
    }

    async fn with(limits: Limits) -> Self {
        let (router, bind) = (Router::new(limits).unwrap(), async || TcpListener::bind("127.0.0.1:0").await.unwrap());
        let [plain, secure] = [(bind().await, Scheme::Http), (bind().await, Scheme::Https)].map(|(listener, scheme)| {
            let address = listener.local_addr().unwrap();
            tokio::spawn(listener::accept(Arc::clone(&router), Arc::new(listener), scheme));
            address
        });
        let held = bind().await;
        Self { router, plain, secure, port: held.local_addr().unwrap().port(), _port: held }
    }

    /// Adds the service `web` at `http://a` and returns the listener of its only replica, which the
    /// test scripts.
    async fn scripted_replica(&self, options: &str) -> TcpListener {
        self.serve("web", &[&format!("http://a,{options}")], &[1]);
        self.listen(1).await
    }

    async fn listen(&self, replica: u8) -> TcpListener {
        TcpListener::bind((Ipv4Addr::new(127, 0, 1, replica), self.port)).await.unwrap()
    }

    /// Starts a replica that echoes each request together with its own number, using the status
    /// from `x-status-N`. Returns a receiver for the requests.
    async fn echo(&self, replica: u8) -> mpsc::UnboundedReceiver<String> {
        let (listener, (tell, told)) = (self.listen(replica).await, mpsc::unbounded_channel());
        tokio::spawn(async move {
            loop {
                let (mut wire, tell) = (RawConnection::accept(&listener).await, tell.clone());
                tokio::spawn(async move {
                    while let Some(request) = wire.message().await {
                        let _ = tell.send(request.clone());
                        let status = header(&request, &format!("x-status-{replica}")).unwrap_or("200");
                        wire.respond(&format!("{status} X\nx-replica: {replica}"), &request).await;
                    }
                });
            }
        });
        told
    }

    /// Adds a service in which each replica's revision is its number. Returns the number of
    /// draining replicas.
    fn serve(&self, name: &str, routes: &[&str], replicas: &[u8]) -> usize {
        self.put(ViewItem::Service(self.service(name, routes, replicas)))
    }

    fn service(&self, name: &str, routes: &[&str], replicas: &[u8]) -> ServiceView {
        let endpoint = |number: &u8| EndpointView {
            address: Ipv4Addr::new(127, 0, 1, *number),
            hostname: format!("{name}.{number}").into(),
            replica: Some(cluster_types::ReplicaInfo { node: NodeId::from_bits(1), revision: (*number).into() }.into()),
        };
        let endpoints = replicas.iter().map(endpoint).collect();
        let list = routes.iter().map(|route| format!("{route},port={}", self.port).parse().unwrap()).collect();
        ServiceView {
            id: ServiceId::from_bits(name.bytes().fold(0, |bits, byte| bits << 8 | u128::from(byte))),
            name: name.to_owned(),
            mode: Default::default(),
            affinity: Default::default(),
            networks: vec![ServiceNetworkView {
                network: NetworkId::from_bits(1),
                vip: None,
                containers: None,
                aliases: Vec::new(),
                endpoints,
            }],
            ports: Vec::new(),
            routes: Some(RoutesView { list, ..RoutesView::default() }),
            groups: None,
        }
    }

    fn set(&self, routing: RoutingConfig) {
        self.put(ViewItem::Routing(RoutingView { routing, ..RoutingView::default() }));
    }

    fn put(&self, item: ViewItem) -> usize {
        self.router.apply(&SyncUpdate { put: vec![Arc::new(item)], ..SyncUpdate::default() }).len()
    }

    async fn until_drained(&self) {
        until(|| self.router.apply(&SyncUpdate::default()).is_empty()).await;
    }

    /// Connects a client and sends `text`.
    async fn client(&self, text: &str) -> RawConnection {
        let mut wire = RawConnection(BufReader::new(TcpStream::connect(self.plain).await.unwrap()));
        wire.send(text).await;
        wire
    }

    /// Sends a GET for `HOST/PATH` with extra header lines and returns the response.
    async fn get(&self, place: &str, lines: &str) -> String {
        let (host, path) = place.split_once('/').unwrap_or((place, ""));
        self.client(&format!("GET /{path} HTTP/1.1\nHost: {host}\n{lines}\n")).await.receive().await
    }
}

impl RawConnection {
    async fn accept(listener: &TcpListener) -> Self {
        Self(BufReader::new(timeout(TEST_TIMEOUT, listener.accept()).await.unwrap().unwrap().0))
    }

    /// Sends text with its line endings converted to CRLF.
    async fn send(&mut self, text: &str) {
        let _ = self.0.write_all(text.replace('\n', "\r\n").as_bytes()).await;
    }

    async fn respond(&mut self, head: &str, body: &str) {
        self.send(&format!("HTTP/1.1 {head}\ncontent-length: {}\n\n{body}", body.len() + body.matches('\n').count())).await;
    }

    async fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        timeout(TEST_TIMEOUT, self.0.read_line(&mut line)).await.unwrap().ok().filter(|read| *read > 0).map(|_| line.replace('\r', ""))
    }

    async fn head(&mut self) -> Option<String> {
        let mut head = String::new();
        while !head.ends_with("\n\n") {
            head += &self.line().await?;
        }
        Some(head)
    }

    async fn bytes(&mut self, count: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; count];
        timeout(TEST_TIMEOUT, self.0.read_exact(&mut bytes)).await.unwrap().ok().map(|_| bytes)
    }

    async fn chunk(&mut self) -> Option<Vec<u8>> {
        let count = usize::from_str_radix(self.line().await?.trim(), 16).unwrap();
        self.bytes(count + 2).await.map(|bytes| bytes[..count].into())
    }

    /// Reads the headers and body of a message, or returns `None` if the connection closes first.
    async fn message(&mut self) -> Option<String> {
        let head = self.head().await?;
        let mut body = self.bytes(header(&head, "content-length").map_or(0, |length| length.parse().unwrap())).await?;
        while header(&head, "transfer-encoding").is_some()
            && let chunk @ [_, ..] = &self.chunk().await?[..]
        {
            body.extend(chunk);
        }
        Some(head + &String::from_utf8_lossy(&body).replace('\r', ""))
    }

    async fn receive(&mut self) -> String {
        self.message().await.expect("a whole message")
    }

    async fn is_silent(&mut self) -> bool {
        timeout(MOMENT, self.0.fill_buf()).await.is_err()
    }
}

const GET: &str = "GET / HTTP/1.1\nHost: a\n\n";
const POST: &str = "POST / HTTP/1.1\nHost: a\nContent-Length: 2\n\nok";

fn status(answer: &str) -> u16 {
    answer[9..12].parse().unwrap()
}

/// Returns the first header with this name, from an echo response's own headers or else from the
/// echoed request.
fn header<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    message.lines().find_map(|line| line.split_once(": ").filter(|(own, _)| own.eq_ignore_ascii_case(name))).map(|(_, value)| value)
}

async fn until(holds: impl Fn() -> bool) {
    let wait = async {
        while !holds() {
            sleep(MOMENT / 10).await;
        }
    };
    timeout(TEST_TIMEOUT, wait).await.unwrap();
}
