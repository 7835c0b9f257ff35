//! A web application for the route tests. It serves pages, form posts, uploads, server-sent events,
//! WebSockets and gRPC on the port in `PORT`, or else 80.
//!
//! Like many real applications, it exits immediately on SIGTERM and drops its connections. If
//! `FAIL` is set in its environment, every fifth page is an error. If `MUTE` is set, it closes the
//! connection instead of sending a page.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use http::{Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tokio_tungstenite::tungstenite::protocol::Role;
use tonic::body::Body;
use tonic::{Status, Streaming};
use tonic_prost::ProstCodec;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let address = format!("0.0.0.0:{}", std::env::var("PORT").as_deref().unwrap_or("80"));
    let (listener, mut ends) = (tokio::net::TcpListener::bind(address).await?, signal(SignalKind::terminate())?);
    loop {
        let (stream, _) = tokio::select! {
            accepted = listener.accept() => accepted?,
            _ = ends.recv() => std::process::exit(0),
        };
        stream.set_nodelay(true)?;
        tokio::spawn(async {
            Builder::new(TokioExecutor::new())
                .serve_connection_with_upgrades(TokioIo::new(stream), hyper::service::service_fn(handle_request))
                .await
        });
    }
}

async fn handle_request(request: Request<Incoming>) -> anyhow::Result<Response<Body>> {
    static PAGES: AtomicU64 = AtomicU64::new(0);
    match request.uri().path() {
        "/events" => {
            let events = stream::iter(0..).then(async |number: u64| {
                sleep(Duration::from_millis(100)).await;
                Ok::<_, Infallible>(Frame::data(Bytes::from(format!("data: {number}\n\n"))))
            });
            Ok(Response::builder().header("content-type", "text/event-stream").body(Body::new(StreamBody::new(events)))?)
        }
        "/socket" => {
            let agreed = create_response_with_body(&request, Body::empty)?;
            tokio::spawn(echo(request));
            Ok(agreed)
        }
        path if path.starts_with("/path/") => Ok(Response::new(Body::new(path.to_owned()))),
        "/site/Echo" => {
            let echo = tower::service_fn(async |call: tonic::Request<Streaming<String>>| {
                Ok(tonic::Response::new(
                    call.into_inner().and_then(async |word| if word == "no" { Err(Status::not_found(word)) } else { Ok(word) }),
                ))
            });
            Ok(tonic::server::Grpc::new(ProstCodec::<String, String>::default()).streaming(echo, request).await)
        }
        _ => {
            let client = request.headers().get("x-real-ip").map_or(Ok(""), |client| client.to_str())?.to_owned();
            let bytes = request.into_data_stream().try_fold(0, async |sum, piece| Ok(sum + piece.len())).await?;
            anyhow::ensure!(std::env::var("MUTE").is_err());
            let fails = PAGES.fetch_add(1, Ordering::Relaxed).is_multiple_of(5) && std::env::var("FAIL").is_ok();
            Ok(Response::builder().status(if fails { 500 } else { 200 }).body(Body::new(format!("{bytes} bytes from {client}")))?)
        }
    }
}

async fn echo(request: Request<Incoming>) -> anyhow::Result<()> {
    let (to, from) = WebSocketStream::from_raw_socket(TokioIo::new(hyper::upgrade::on(request).await?), Role::Server, None).await.split();
    Ok(from.try_filter(|message| future::ready(message.is_text())).forward(to).await?)
}
