//! BuildKit sessions: reverse gRPC connections on which the client is the server and provides
//! files, secrets and credentials to a build.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_image::{Credentials, IDENTITY_TOKEN};
use cluster_types::DEFAULT_REGISTRY;
use futures::stream::{self, BoxStream, Stream, StreamExt as _, TryStreamExt as _};
use http::HeaderMap;
use http::uri::PathAndQuery;
use hyper::rt::{Read, Write};
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::io::{ReaderStream, StreamReader};
use tokio_util::sync::CancellationToken;
use tonic::client::Grpc;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Extensions, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use super::messages::{Data, Empty, Login, Text};
use crate::engine::Engine;
use crate::image::upload::ByteStream;
use crate::wire::ApiError;

/// How long a build waits for its session to be opened.
const SESSION_WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// The buffer size in each direction of a tunneled session.
const BUFFER_BYTES: usize = 64 << 10;

/// The open sessions, by ID.
#[derive(Default)]
pub(super) struct Sessions(watch::Sender<BTreeMap<String, Session>>);

/// A gRPC channel to a client.
#[derive(Clone)]
pub(super) struct Session {
    channel: Channel,
    /// A key that stays the same across builds by the same client from the same context directory.
    /// May be empty.
    pub(super) key: String,
}

/// The ID and shared key that a client sends when it opens a session.
pub(super) struct SessionHeaders {
    id: String,
    key: String,
}

impl SessionHeaders {
    pub(super) fn parse(headers: &HeaderMap) -> Result<Self, ApiError> {
        let text = |name: &str| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        let id = text("x-docker-expose-session-uuid").ok_or_else(|| ApiError::bad_request("the session has no ID"))?;
        Ok(Self { id, key: text("x-docker-expose-session-sharedkey").unwrap_or_default() })
    }
}

/// Runs a session that is tunneled through the messages of the `Control/Session` RPC. Clients use
/// such a session when several builds share a directory. Returns the stream to send to the client.
pub(super) fn tunnel_session(engine: Arc<Engine>, names: SessionHeaders, incoming: Streaming<Data>) -> BoxStream<'static, Data> {
    let ((ours, theirs), gone) = (tokio::io::duplex(BUFFER_BYTES), CancellationToken::new());
    let (outgoing, mut inwards) = tokio::io::split(theirs);
    let (over, ends) = (gone.clone(), gone.drop_guard());
    cluster_async::spawn(async move { engine.state::<Sessions>().register(names, TokioIo::new(ours), over).await });
    let passing = async move {
        let _ends = ends;
        let mut incoming = StreamReader::new(incoming.map_ok(|Data { data }| Bytes::from(data)).map_err(io::Error::other));
        tokio::io::copy(&mut incoming, &mut inwards).await
    };
    let pieces = ReaderStream::new(outgoing).filter_map(|piece| std::future::ready(piece.ok()));
    pieces.map(|piece| Data { data: piece.into() }).take_until(passing).boxed()
}

impl Sessions {
    /// Registers a session until its client disconnects.
    pub(super) async fn register(
        &self,
        SessionHeaders { id, key }: SessionHeaders,
        connection: impl Read + Write + Send + Unpin + 'static,
        gone: CancellationToken,
    ) {
        let mut connection = Some(connection);
        let dial =
            tower::service_fn(move |_| std::future::ready(connection.take().ok_or_else(|| io::Error::other("the session has ended"))));
        let Ok(channel) = Endpoint::from_static("http://session").connect_with_connector(dial).await else { return };
        let is_new =
            |all: &mut BTreeMap<String, Session>| !all.contains_key(&id) && all.insert(id.clone(), Session { channel, key }).is_none();
        if self.0.send_if_modified(is_new) {
            gone.cancelled().await;
            self.0.send_modify(|all| drop(all.remove(&id)));
        }
    }

    pub(super) async fn find(&self, id: &str) -> Result<Session, ApiError> {
        let mut all = self.0.subscribe();
        let found =
            timeout(SESSION_WAIT_TIMEOUT, all.wait_for(|all| all.contains_key(id))).await.ok().and_then(|all| all.ok()?.get(id).cloned());
        found.ok_or_else(|| ApiError::bad_request("the client did not open a session for the build context"))
    }
}

impl Session {
    /// Makes a streaming call to the client. On the wire, a unary call is a stream of one message.
    pub(super) async fn call<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        metadata: MetadataMap,
        asked: impl Stream<Item = Q> + Send + 'static,
    ) -> Result<Streaming<A>, Status> {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let request = Request::from_parts(metadata, Extensions::default(), asked);
        Ok(grpc.streaming(request, PathAndQuery::from_static(path), ProstCodec::default()).await?.into_inner())
    }

    /// Makes a unary call to the client. Returns `None` if the client reports not found or
    /// unimplemented.
    pub(super) async fn unary<A: Message + Default + 'static>(
        &self,
        path: &'static str,
        asked: impl Message + 'static,
    ) -> Result<Option<A>, ApiError> {
        match async { self.call(path, MetadataMap::new(), stream::iter([asked])).await?.message().await }.await {
            Err(status) if [Code::NotFound, Code::Unimplemented].contains(&status.code()) => Ok(None),
            answer => answer.map_err(session_error),
        }
    }

    pub(super) async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>, ApiError> {
        Ok(self.unary("/moby.buildkit.secrets.v1.Secrets/GetSecret", Text { text: id.to_owned() }).await?.map(|Data { data }| data))
    }

    pub(super) async fn login(self, registry: String) -> Result<Option<Credentials>, ApiError> {
        let host = if registry == DEFAULT_REGISTRY { format!("registry-1.{registry}") } else { registry };
        match self.unary::<Login>("/moby.filesync.v1.Auth/Credentials", Text { text: host }).await?.filter(|login| !login.secret.is_empty())
        {
            Some(Login { name, secret }) if name.is_empty() => Ok(Some((IDENTITY_TOKEN.to_owned(), secret))),
            login => Ok(login.map(|Login { name, secret }| (name, secret))),
        }
    }

    /// Streams the data from the client's stdin.
    pub(super) async fn upload(&self, path: &str) -> Result<ByteStream, ApiError> {
        let mut metadata = MetadataMap::new();
        metadata.insert("urlpath", path.parse().map_err(ApiError::bad_request)?);
        metadata.insert("urlhost", "buildkit-session".parse().map_err(ApiError::bad_request)?);
        let pieces = self.call("/moby.upload.v1.Upload/Pull", metadata, stream::empty::<Empty>()).await.map_err(session_error)?;
        Ok(pieces.map_ok(|Data { data }| data.into()).map_err(io::Error::other).boxed())
    }
}

pub(super) fn session_error(status: Status) -> ApiError {
    ApiError::internal(format!("a request to the client's build session failed: {}", status.message()))
}
