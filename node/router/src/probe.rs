//! Sends the request with which the leader finds out whether a container serves. It runs in the
//! daemon, and reaches the container as the router would.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use cluster_types::Scheme;
use cluster_types::evidence::{Answer, PROBE_TIMEOUT, ProbeRequest};
use cluster_types::route::AppProtocol;
use http::{Request, Response, header};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::tls;

/// How long a refused connection is tried again, so that a server is probed as soon as it listens.
const REFUSAL_PERIOD: Duration = Duration::from_millis(500);
const REFUSAL_INTERVAL: Duration = Duration::from_millis(25);

/// How much of a body is read, and for how long. Some servers log an error or exit if a client leaves early.
const MAX_BODY_BYTES: usize = 4 << 20;
const BODY_TIMEOUT: Duration = Duration::from_millis(500);

const USER_AGENT: &str = "cluster-probe";

/// Sends a `GET` request to a container, and returns how it has answered.
pub async fn probe(address: SocketAddr, request: &ProbeRequest) -> Answer {
    let attempt = async {
        let Some(stream) = connect(address).await else { return Answer::Refused };
        let status = match request.protocol {
            AppProtocol::Http => over_http1(stream, request).await,
            AppProtocol::H2c => over_http2(stream, request).await,
            AppProtocol::Https => over_tls(stream, request).await,
        };
        status.map_or(Answer::Closed, Answer::Status)
    };
    timeout(PROBE_TIMEOUT, attempt).await.unwrap_or(Answer::Silent)
}

async fn connect(address: SocketAddr) -> Option<TcpStream> {
    let deadline = Instant::now() + REFUSAL_PERIOD;
    loop {
        match TcpStream::connect(address).await {
            Ok(stream) => return Some(stream),
            Err(_) if Instant::now() >= deadline => return None,
            Err(_) => sleep(REFUSAL_INTERVAL).await,
        }
    }
}

async fn over_tls(stream: TcpStream, request: &ProbeRequest) -> Option<u16> {
    let stream = tls::connect(stream, &request.host, true).await.ok()?;
    match stream.get_ref().1.alpn_protocol() {
        Some(b"h2") => over_http2(stream, request).await,
        _ => over_http1(stream, request).await,
    }
}

async fn over_http1(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, request: &ProbeRequest) -> Option<u16> {
    let (mut sender, connection) = http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await.ok()?;
    let message = head(request).uri(&request.target).header(header::HOST, &request.host).header(header::CONNECTION, "close");
    exchange(sender.send_request(message.body(Empty::<Bytes>::new()).ok()?), connection).await
}

async fn over_http2(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, request: &ProbeRequest) -> Option<u16> {
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.ok()?;
    let scheme = if request.protocol == AppProtocol::Https { "https" } else { "http" };
    let message = head(request).uri(format!("{scheme}://{}{}", request.host, request.target));
    exchange(sender.send_request(message.body(Empty::<Bytes>::new()).ok()?), connection).await
}

/// Returns a request with the headers that keep an application from redirecting it to its own address.
fn head(request: &ProbeRequest) -> http::request::Builder {
    let scheme = if request.scheme == Scheme::Https { "https" } else { "http" };
    Request::builder()
        .header(header::USER_AGENT, USER_AGENT)
        .header(header::ACCEPT, "*/*")
        .header("x-forwarded-proto", scheme)
        .header("x-forwarded-host", &request.host)
}

/// Drives a connection until the response has been read, and returns its status.
async fn exchange(response: impl Future<Output = hyper::Result<Response<Incoming>>>, connection: impl Future) -> Option<u16> {
    let read = async {
        let (head, body) = response.await.ok()?.into_parts();
        let _ = timeout(BODY_TIMEOUT, Limited::new(body, MAX_BODY_BYTES).collect()).await;
        Some(head.status.as_u16())
    };
    let drive = async {
        connection.await;
        std::future::pending().await
    };
    tokio::select! {
        status = read => status,
        never = drive => never,
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    fn request() -> ProbeRequest {
        let (host, target) = ("shop.example.com".to_owned(), "/up?full=1".to_owned());
        ProbeRequest { port: 0, protocol: AppProtocol::Http, scheme: Scheme::Https, host, target }
    }

    /// Returns the answer of a server that sends `response`, and the request that it has received.
    async fn answer(response: &'static str) -> (Answer, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, request) = (listener.local_addr().unwrap(), request());
        let serve = async {
            let (mut stream, mut received) = (listener.accept().await.unwrap().0, vec![0; 1_000]);
            let length = stream.read(&mut received).await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
            String::from_utf8(received[..length].to_vec()).unwrap()
        };
        tokio::join!(probe(address, &request), serve)
    }

    #[tokio::test]
    async fn a_probe_is_a_get_request_as_from_the_router() {
        let (answer, sent) = answer("HTTP/1.0 503 Busy\r\n\r\nlater").await;
        assert_eq!(answer, Answer::Status(503));
        assert!(sent.starts_with("GET /up?full=1 HTTP/1.1\r\n"), "{sent}");
        assert!(sent.contains("Host: shop.example.com\r\n") && sent.contains("X-Forwarded-Proto: https\r\n"), "{sent}");
    }

    #[tokio::test]
    async fn an_open_port_is_no_answer() {
        assert_eq!(answer("").await.0, Answer::Closed);
        assert_eq!(answer("-ERR unknown command\r\n").await.0, Answer::Closed);
        let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        assert_eq!(probe(closed, &request()).await, Answer::Refused);
    }
}
