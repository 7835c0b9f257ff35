//! Accepts connections, checks the caller's access level and dispatches each request to its
//! endpoint.

mod hangups;
mod header_limits;
mod limits;

use std::convert::Infallible;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use cluster_listener::{Limits, Listener};
use futures::FutureExt as _;
use http::{HeaderValue, Method, Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::endpoints;
use crate::engine::Engine;
use crate::wire::reply::{self, Reply};
use crate::wire::{Access, ApiError, ApiResult, Call, DrainOnDrop, Version};
use hangups::HangupWatcher;
use header_limits::HeaderTimer;
pub(crate) use limits::{ClientLimits, ConnectionPermit};
use limits::{MAX_CONNECTIONS_PER_READER, MAX_READER_CONNECTIONS};

/// The size of a connection's read and write buffers.
const BUFFER_BYTES: usize = 128 << 10;
/// How long to drain a client's input after its connection has ended.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns a future that serves the API on a socket forever.
///
/// # Errors
/// Fails if the process is out of file descriptors.
pub(crate) fn serve(engine: Arc<Engine>, listener: UnixListener, access: Access) -> io::Result<impl Future<Output = ()>> {
    let hangups = HangupWatcher::new()?;
    Ok(async move { tokio::join!(hangups.run(), accept(&engine, listener, access, &hangups)).0 })
}

async fn accept(engine: &Arc<Engine>, listener: UnixListener, access: Access, hangups: &Arc<HangupWatcher>) {
    let room = ClientLimits::default();
    // The listener itself has no limits, because it can only identify clients by address. `room`
    // enforces the limits instead, and identifies clients by container.
    let mut listener = Listener::new("Docker API socket", listener, Limits::NONE);
    loop {
        let (stream, ..) = listener.accept().await;
        if let Err(error) = spawn_connection(engine, stream, access, &room, hangups) {
            listener.back_off(&error).await;
        }
    }
}

fn spawn_connection(
    engine: &Arc<Engine>,
    stream: UnixStream,
    access: Access,
    room: &ClientLimits,
    hangups: &Arc<HangupWatcher>,
) -> io::Result<()> {
    let Some(permit) = room.try_acquire(access, || client_key(&stream).unwrap_or_default()) else {
        let message = format!(
            "too many connections: the limit is {MAX_CONNECTIONS_PER_READER} per container and {MAX_READER_CONNECTIONS} per host; close some and try again"
        );
        // The response fits in a new socket's buffer, so this write does not block.
        drop(stream.into_std()?.write(&raw_error_response(StatusCode::TOO_MANY_REQUESTS, &message)));
        return Ok(());
    };
    let hung_up = hangups.watch(&stream)?;
    cluster_async::spawn(serve_connection(Arc::clone(engine), stream, permit, hung_up));
    Ok(())
}

/// Identifies a client's container by its mount namespace. Returns `None` if the client's process
/// has already exited, and all such clients share one quota.
fn client_key(stream: &UnixStream) -> Option<String> {
    let process = stream.peer_cred().ok()?.pid()?;
    Some(std::fs::read_link(format!("/proc/{process}/ns/mnt")).ok()?.display().to_string())
}

/// Returns a complete HTTP error response for a client that is rejected before its request is read.
#[must_use]
pub(crate) fn raw_error_response(status: StatusCode, message: &str) -> Vec<u8> {
    let body = reply::line(&json!({ "message": message }));
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: {}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", reply::JSON, body.len());
    [head.as_bytes(), &body].concat()
}

/// Serves one connection. `hung_up` completes when the client disconnects.
pub(crate) async fn serve_connection<S>(engine: Arc<Engine>, stream: S, permit: ConnectionPermit, hung_up: impl Future<Output = ()>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    serve_with(stream, hung_up, |request, gone| permit.throttle(dispatch(Arc::clone(&engine), request, permit.access, gone))).await;
}

/// Serves one connection with any handler. The handler receives a token that is canceled when the
/// client disconnects.
async fn serve_with<S, F>(stream: S, hung_up: impl Future<Output = ()>, answer: impl Fn(Request<DrainOnDrop>, CancellationToken) -> F)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = ApiResult>,
{
    let (gone, heads) = (CancellationToken::new(), HeaderTimer::default());
    let _goes = gone.clone().drop_guard();
    let (stream, dropped) = heads.wrap(stream);
    let service =
        hyper::service::service_fn(|request: Request<Incoming>| answer(request.map(DrainOnDrop::from), gone.clone()).map(respond));
    let connection = http1::Builder::new()
        .timer(heads)
        .half_close(true)
        .title_case_headers(true)
        .max_buf_size(BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    // A hijacked connection continues in another task. Keep watching for a disconnect here until
    // that task drops the stream.
    let served = async {
        drop(connection.with_upgrades().await);
        if let Ok(stream) = dropped.await {
            gone.cancel();
            drop(timeout(LINGER_TIMEOUT, close(stream)).await);
        }
    };
    tokio::select! {
        biased;
        () = served => {}
        () = hung_up => {}
    }
}

/// Shuts down the connection and drains its input. Otherwise a client that is still sending would
/// get a write error and never read the response.
async fn close(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<u64> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
}

fn respond(answer: ApiResult) -> Result<Reply, Infallible> {
    let mut reply = answer.unwrap_or_else(|fault| reply::error_response(&fault));
    let version = HeaderValue::try_from(Version::CURRENT.to_string());
    reply.headers_mut().extend(version.ok().map(|version| (http::HeaderName::from_static("api-version"), version)));
    reply.headers_mut().insert("ostype", HeaderValue::from_static("linux"));
    reply.headers_mut().insert("docker-experimental", HeaderValue::from_static("false"));
    Ok(reply)
}

async fn dispatch(engine: Arc<Engine>, request: Request<DrainOnDrop>, access: Access, gone: CancellationToken) -> ApiResult {
    let (method, path) = (request.method().clone(), percent_decode_str(request.uri().path()).decode_utf8_lossy().into_owned());
    let (version, path) = Version::split(&path)?;
    let (endpoint, object) = endpoints::find(method.as_str(), path).ok_or_else(|| ApiError::not_found("page not found"))?;
    if access < endpoint.needs {
        let message = format!(
            "this client has read-only access, but {method} {path} requires full access: give a service the container label `cluster.docker-access=full`, or issue a certificate with `--docker-access full`"
        );
        return Err(ApiError::new(StatusCode::FORBIDDEN, message));
    }
    let answer = (endpoint.answer)(engine, Call::new(request.into_parts(), version, object, access, gone));
    if endpoint.needs == Access::Read || method == Method::GET || method == Method::HEAD {
        return answer.await;
    }
    // Run the handler in its own task, so that a client disconnect cannot leave a change half done.
    cluster_async::spawn(answer).await.map_err(ApiError::internal)?
}

#[cfg(test)]
mod tests;
