//! Takes connections, and leads each request to its endpoint if the caller may ask it.

use std::convert::Infallible;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Method, Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, Interest};
use tokio::net::{UnixListener, UnixStream};
use tokio_util::io::InspectReader;
use tokio_util::sync::CancellationToken;

use super::reply::{self, Answer, Reply};
use super::{Call, Fault, Version};
use crate::endpoints::{self, Access};
use crate::engine::Engine;

/// Bytes of a request's head, and of what waits for a slow reader.
const BUFFER: usize = 128 << 10;
/// Before it is tried again to take a connection: the process may be out of descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// Answers everybody who comes to a socket, for ever.
pub async fn serve(engine: Arc<Engine>, listener: UnixListener, access: Access) {
    loop {
        match listener.accept().await.and_then(|(stream, _)| Ok((watcher(&stream)?, stream))) {
            Ok((watcher, stream)) => drop(tokio::spawn(serve_connection(Arc::clone(&engine), stream, access, hung_up(watcher)))),
            Err(error) => {
                tracing::warn!(%error, "a client of docker's API could not be taken");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Clients close their sending side and read on, so the end of their bytes says nothing. Who listens for urgent data alone is woken only when
/// both sides are closed.
fn watcher(stream: &UnixStream) -> io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::with_interest(stream.as_fd().try_clone_to_owned()?, Interest::PRIORITY)
}

async fn hung_up(watcher: AsyncFd<OwnedFd>) {
    drop(watcher.ready(Interest::PRIORITY).await);
}

/// Answers one client. `hung_up` ends when it is gone.
pub async fn serve_connection<S>(engine: Arc<Engine>, stream: S, access: Access, hung_up: impl Future<Output = ()>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (gone, ended) = (CancellationToken::new(), CancellationToken::new());
    let ends = ended.clone().drop_guard();
    // The closure reads nothing: it holds the guard for as long as the connection lives.
    let stream = InspectReader::new(stream, move |_| _ = &ends);
    let service = hyper::service::service_fn(|request| respond(Arc::clone(&engine), request, access, gone.clone()));
    let connection = http1::Builder::new()
        .half_close(true)
        .title_case_headers(true)
        .max_buf_size(BUFFER)
        .serve_connection(TokioIo::new(stream), service);
    // A connection that was taken over lives on elsewhere, and is watched from here until it is dropped.
    let served = async {
        drop(connection.with_upgrades().await);
        ended.cancelled().await;
    };
    tokio::select! {
        biased;
        () = served => {}
        () = hung_up => {}
    }
    gone.cancel();
}

async fn respond(engine: Arc<Engine>, request: Request<Incoming>, access: Access, gone: CancellationToken) -> Result<Reply, Infallible> {
    let mut reply = answer(engine, request, access, gone).await.unwrap_or_else(|fault| reply::fault(&fault));
    let version = HeaderValue::try_from(Version::OWN.to_string());
    reply.headers_mut().extend(version.ok().map(|version| (http::HeaderName::from_static("api-version"), version)));
    reply.headers_mut().insert("ostype", HeaderValue::from_static("linux"));
    reply.headers_mut().insert("docker-experimental", HeaderValue::from_static("false"));
    Ok(reply)
}

async fn answer(engine: Arc<Engine>, request: Request<Incoming>, access: Access, gone: CancellationToken) -> Answer {
    let (method, path) = (request.method().clone(), percent_decode_str(request.uri().path()).decode_utf8_lossy().into_owned());
    let (version, path) = Version::split(&path)?;
    let (endpoint, object) = endpoints::find(method.as_str(), path).ok_or_else(|| Fault::missing("page not found"))?;
    if access < endpoint.needs {
        let message = format!("this socket is for reading, and {method} {path} is more: give the service `--docker-access full`");
        return Err(Fault::new(StatusCode::FORBIDDEN, message));
    }
    let answer = (endpoint.answer)(engine, Call::new(request.into_parts(), version, object, access, gone));
    match method {
        Method::GET | Method::HEAD => answer.await,
        // A task of its own: a client that goes away leaves nothing half done.
        _ => tokio::spawn(answer).await.map_err(Fault::failed)?,
    }
}
