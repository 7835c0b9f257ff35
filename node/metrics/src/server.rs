//! The port for monitors: plain HTTP, two paths, no change of anything. Whoever reaches it gets the same few answers, and holds neither memory
//! nor connections for long.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::Monitor;

/// Connections at the same time; others wait until they are accepted.
const CONNECTIONS: usize = 16;
/// How long one may last, its answer included.
const PATIENCE: Duration = Duration::from_secs(10);
/// Bytes of a request that are read.
const REQUEST: usize = 16 << 10;
/// After a failed accept: the process may have no descriptor left.
const PAUSE: Duration = Duration::from_millis(200);

/// Serves until the daemon ends.
pub(crate) async fn serve(listener: TcpListener, monitor: Arc<Monitor>) {
    let room = Arc::new(Semaphore::new(CONNECTIONS));
    while let Ok(held) = Arc::clone(&room).acquire_owned().await {
        match listener.accept().await {
            Ok((stream, _)) => {
                let monitor = Arc::clone(&monitor);
                tokio::spawn(async move {
                    // Who is slow or gone gets no answer: there is nobody to tell.
                    let _ = timeout(PATIENCE, answer(stream, &monitor)).await;
                    drop(held);
                });
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

async fn answer(stream: TcpStream, monitor: &Monitor) -> hyper::Result<()> {
    let service = service_fn(async |request| Ok::<_, Infallible>(respond(&request, monitor).await));
    let mut connection = http1::Builder::new();
    connection.timer(TokioTimer::new()).header_read_timeout(PATIENCE).max_buf_size(REQUEST).keep_alive(false);
    connection.serve_connection(TokioIo::new(stream), service).await
}

async fn respond(request: &Request<Incoming>, monitor: &Monitor) -> Response<Full<Bytes>> {
    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    match request.uri().path() {
        "/metrics" if reads => text(StatusCode::OK, monitor.metrics().await),
        "/healthz" if reads => match monitor.health().await {
            Ok(()) => text(StatusCode::OK, Bytes::from_static(b"ok\n")),
            Err(why) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n").into()),
        },
        "/metrics" | "/healthz" => text(StatusCode::METHOD_NOT_ALLOWED, Bytes::from_static(b"only GET\n")),
        _ => text(StatusCode::NOT_FOUND, Bytes::from_static(b"there is /metrics and /healthz\n")),
    }
}

fn text(status: StatusCode, text: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(text));
    *response.status_mut() = status;
    let kind = header::HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}
