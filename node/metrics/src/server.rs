//! The read-only HTTP server for `/metrics` and `/healthz`. It has no authentication, so it limits
//! the number, duration and buffer size of connections.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use cluster_listener::{Limits, Listener};
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::Exporter;

/// The maximum number of concurrent connections. Further ones wait in the listen backlog.
const MAX_CONNECTIONS: usize = 16;
/// The maximum duration of a connection, including the response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a request.
const MAX_REQUEST_BYTES: usize = 16 << 10;
/// The delay after a failed accept, which may mean that the process is out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Serves connections until the daemon exits.
pub(crate) async fn serve(listener: TcpListener, monitor: Arc<Exporter>) {
    let mut listener =
        Listener::new("metrics", listener, Limits { connections: Some(MAX_CONNECTIONS), retry_delay: ACCEPT_RETRY_DELAY, ..Limits::NONE });
    loop {
        let (stream, _, admission) = listener.accept().await;
        let monitor = Arc::clone(&monitor);
        cluster_async::spawn(async move {
            // Ignore errors from slow or disconnected clients, which cannot receive a response.
            let _ = timeout(CONNECTION_TIMEOUT, handle_connection(stream, &monitor)).await;
            drop(admission);
        });
    }
}

async fn handle_connection(stream: TcpStream, monitor: &Exporter) -> hyper::Result<()> {
    let service = service_fn(async |request| Ok::<_, Infallible>(respond(&request, monitor).await));
    let mut connection = http1::Builder::new();
    connection.timer(TokioTimer::new()).header_read_timeout(CONNECTION_TIMEOUT).max_buf_size(MAX_REQUEST_BYTES).keep_alive(false);
    connection.serve_connection(TokioIo::new(stream), service).await
}

async fn respond(request: &Request<Incoming>, monitor: &Exporter) -> Response<Full<Bytes>> {
    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    match request.uri().path() {
        "/metrics" if reads => text(StatusCode::OK, monitor.metrics().await),
        "/healthz" if reads => match monitor.health().await {
            Ok(()) => text(StatusCode::OK, Bytes::from_static(b"ok\n")),
            Err(why) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n").into()),
        },
        "/metrics" | "/healthz" => text(StatusCode::METHOD_NOT_ALLOWED, Bytes::from_static(b"method not allowed: use GET\n")),
        _ => text(StatusCode::NOT_FOUND, Bytes::from_static(b"not found: use /metrics or /healthz\n")),
    }
}

fn text(status: StatusCode, text: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(text));
    *response.status_mut() = status;
    let kind = header::HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}
