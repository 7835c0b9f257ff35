//! Takes connections, and leads each request to its endpoint if the caller may ask it.

use std::convert::Infallible;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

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

use super::hangups::Hangups;
use super::head::Heads;
use super::reply::{self, Answer, Reply};
use super::room::{ALL, EACH, Room, Seat};
use super::unread::Unread;
use super::{Call, Fault, Version};
use crate::endpoints::{self, Access};
use crate::engine::Engine;

/// Bytes that are read at once, and that wait for a slow reader.
const BUFFER: usize = 128 << 10;
/// How long a client is heard out whose connection has ended.
const LINGER: Duration = Duration::from_secs(1);
/// Before it is tried again to take a connection: the process may be out of descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// What answers everybody who comes to a socket, for ever.
///
/// # Errors
/// When the process is out of descriptors.
pub(crate) fn serve(engine: Arc<Engine>, listener: UnixListener, access: Access) -> io::Result<impl Future<Output = ()>> {
    let hangups = Hangups::new()?;
    Ok(async move { tokio::join!(hangups.tell(), accept(&engine, &listener, access, &hangups)).0 })
}

async fn accept(engine: &Arc<Engine>, listener: &UnixListener, access: Access, hangups: &Arc<Hangups>) {
    let room = Room::default();
    loop {
        if let Err(error) = listener.accept().await.and_then(|(stream, _)| take(engine, stream, access, &room, hangups)) {
            tracing::warn!(%error, "a client of docker's API could not be taken");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn take(engine: &Arc<Engine>, stream: UnixStream, access: Access, room: &Room, hangups: &Arc<Hangups>) -> io::Result<()> {
    let Some(seat) = room.enter(access, || container(&stream).unwrap_or_default()) else {
        let message = format!("too many connections: a container may have {EACH}, and all of a host {ALL}; close some");
        // A new socket has room for it, and nobody is waited for.
        drop(stream.into_std()?.write(&refusal(StatusCode::TOO_MANY_REQUESTS, &message)));
        return Ok(());
    };
    let hung_up = hangups.watch(&stream)?;
    tokio::spawn(serve_connection(Arc::clone(engine), stream, seat, hung_up));
    Ok(())
}

/// Tells the container of a client from others. Those whose process has ended already count as one.
fn container(stream: &UnixStream) -> Option<String> {
    let process = stream.peer_cred().ok()?.pid()?;
    Some(std::fs::read_link(format!("/proc/{process}/ns/mnt")).ok()?.display().to_string())
}

/// All that is said to a client who is not served.
#[must_use]
pub(crate) fn refusal(status: StatusCode, message: &str) -> Vec<u8> {
    let body = reply::line(&json!({ "message": message }));
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: {}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", reply::JSON, body.len());
    [head.as_bytes(), &body].concat()
}

/// Answers one client. `hung_up` ends when it is gone.
pub(crate) async fn serve_connection<S>(engine: Arc<Engine>, stream: S, seat: Seat, hung_up: impl Future<Output = ()>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    converse(stream, hung_up, |request, gone| seat.in_turn(answer(Arc::clone(&engine), request, seat.access, gone))).await;
}

/// The same with anything that answers. That is given what is cancelled when the client is gone.
async fn converse<S, F>(stream: S, hung_up: impl Future<Output = ()>, answer: impl Fn(Request<Unread>, CancellationToken) -> F)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = Answer>,
{
    let (gone, heads) = (CancellationToken::new(), Heads::default());
    let _goes = gone.clone().drop_guard();
    let (stream, dropped) = heads.bound(stream);
    let service = hyper::service::service_fn(|request: Request<Incoming>| answer(request.map(Unread::from), gone.clone()).map(respond));
    let connection = http1::Builder::new()
        .timer(heads)
        .half_close(true)
        .title_case_headers(true)
        .max_buf_size(BUFFER)
        .serve_connection(TokioIo::new(stream), service);
    // A connection that was taken over lives on elsewhere, and is watched from here until it is dropped.
    let served = async {
        drop(connection.with_upgrades().await);
        if let Ok(stream) = dropped.await {
            gone.cancel();
            drop(timeout(LINGER, close(stream)).await);
        }
    };
    tokio::select! {
        biased;
        () = served => {}
        () = hung_up => {}
    }
}

/// A client who still sends would meet an error, and never read why he was refused.
async fn close(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<u64> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
}

fn respond(answer: Answer) -> Result<Reply, Infallible> {
    let mut reply = answer.unwrap_or_else(|fault| reply::fault(&fault));
    let version = HeaderValue::try_from(Version::OWN.to_string());
    reply.headers_mut().extend(version.ok().map(|version| (http::HeaderName::from_static("api-version"), version)));
    reply.headers_mut().insert("ostype", HeaderValue::from_static("linux"));
    reply.headers_mut().insert("docker-experimental", HeaderValue::from_static("false"));
    Ok(reply)
}

async fn answer(engine: Arc<Engine>, request: Request<Unread>, access: Access, gone: CancellationToken) -> Answer {
    let (method, path) = (request.method().clone(), percent_decode_str(request.uri().path()).decode_utf8_lossy().into_owned());
    let (version, path) = Version::split(&path)?;
    let (endpoint, object) = endpoints::find(method.as_str(), path).ok_or_else(|| Fault::missing("page not found"))?;
    if access < endpoint.needs {
        let message = format!("this caller may only read, and {method} {path} is more: it needs `--docker-access full`");
        return Err(Fault::new(StatusCode::FORBIDDEN, message));
    }
    let answer = (endpoint.answer)(engine, Call::new(request.into_parts(), version, object, access, gone));
    if endpoint.needs == Access::Read || method == Method::GET || method == Method::HEAD {
        return answer.await;
    }
    // A task of its own: a client that goes away leaves nothing half done.
    tokio::spawn(answer).await.map_err(Fault::failed)?
}

#[cfg(test)]
mod tests;
