//! Runs one client of each kind against the `site` server, through each address of a host name.
//! Usage: `visitors NAME ROOT_CERTIFICATE PAUSE_MS ADDRESS…`.
//!
//! For each line of input it prints the successful and lost requests as JSON, and it exits when the
//! input closes. A request is retried only if the protocol guarantees that it was not processed. As
//! in a browser, an address that refuses the connection gets no request; such failures are counted
//! too.

#![expect(clippy::print_stdout, reason = "the counts are its result")]

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use futures::{SinkExt as _, StreamExt as _, TryStreamExt as _, stream};
use http::{Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_tungstenite::tungstenite::Message;
use tonic::body::Body;
use tonic_prost::ProstCodec;

/// The client kinds, each with the milliseconds that it adds to the requested pause.
const KINDS: [(&str, u64); 9] = [
    ("get", 0),
    ("post", 0),
    ("get-h2", 0),
    ("post-h2", 0),
    ("post-new", 50),
    ("upload", 0),
    ("events", 0),
    ("websocket", 50),
    ("grpc", 20),
];
/// A request that takes longer counts as lost.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(45);

type Tls = tokio_rustls::client::TlsStream<TcpStream>;

#[derive(Default)]
struct Counts {
    answered: BTreeMap<&'static str, u64>,
    lost: Vec<Value>,
    /// When each client last received a response, by address and kind.
    served: BTreeMap<String, BTreeMap<&'static str, u128>>,
}

/// One client.
struct Visitor {
    kind: &'static str,
    name: String,
    address: String,
    pause: Duration,
    tls: TlsConnector,
    counts: Arc<Mutex<Counts>>,
    /// When the current operation started, in Unix milliseconds.
    asked: u128,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, name, root, pause, addresses @ ..] = &arguments[..] else { bail!("visitors NAME ROOT_CERTIFICATE PAUSE_MS ADDRESS…") };
    let (mut roots, counts) = (rustls::RootCertStore::empty(), Arc::<Mutex<Counts>>::default());
    roots.add(CertificateDer::from_pem_file(root)?)?;
    for (address, (kind, rest)) in addresses.iter().flat_map(|address| KINDS.map(|kind| (address.clone(), kind))) {
        let mut config = rustls::ClientConfig::builder().with_root_certificates(roots.clone()).with_no_client_auth();
        config.alpn_protocols = vec![if kind.ends_with("h2") || kind == "grpc" { "h2" } else { "http/1.1" }.into()];
        // Disable resumption, so that each connection verifies the current certificate.
        config.resumption = rustls::client::Resumption::disabled();
        let (tls, pause) = (Arc::new(config).into(), Duration::from_millis(pause.parse::<u64>()? + rest));
        tokio::spawn(Visitor { kind, name: name.clone(), address, pause, tls, counts: Arc::clone(&counts), asked: 0 }.run());
    }
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while lines.next_line().await?.is_some() {
        let counts = counts.lock().await;
        let oldest: BTreeMap<_, _> = counts.served.iter().map(|(address, kinds)| (address, kinds.values().min())).collect();
        println!("{}", json!({ "answered": counts.answered, "oldest_ms": oldest, "lost": counts.lost }));
    }
    Ok(())
}

impl Visitor {
    async fn run(mut self) {
        loop {
            self.asked = now();
            let (kind, error) = match with_timeout(TcpStream::connect((self.address.as_str(), 443))).await {
                Err(error) => ("connect", error),
                Ok(stream) => match self.use_connection(stream).await {
                    Ok(()) => continue,
                    Err(error) => (self.kind, error),
                },
            };
            let lost =
                json!({ "kind": kind, "address": self.address, "asked_ms": self.asked, "ended_ms": now(), "error": format!("{error:#}") });
            self.counts.lock().await.lost.push(lost);
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Sends requests over one connection until it closes.
    async fn use_connection(&mut self, stream: TcpStream) -> Result<()> {
        stream.set_nodelay(true)?;
        let stream = with_timeout(self.tls.connect(self.name.clone().try_into()?, stream)).await?;
        match self.kind {
            "websocket" => self.run_websocket(stream).await,
            "get-h2" | "post-h2" | "grpc" => self.run_http2(stream).await,
            _ => self.run_http1(stream).await,
        }
    }

    async fn run_http1(&mut self, stream: Tls) -> Result<()> {
        let (mut sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(driver);
        loop {
            sender.ready().await.context("the connection was closed without notice")?;
            let (request, bytes) = self.request()?;
            let answer = with_timeout(sender.send_request(request)).await?;
            let is_last = self.kind == "post-new" || answer.headers().get("connection").is_some_and(|said| said == "close");
            if self.kind == "events" {
                self.read_events(answer).await?
            } else {
                check(answer, bytes).await?
            }
            self.done(self.kind).await;
            if is_last {
                return Ok(());
            }
        }
    }

    async fn run_http2(&mut self, stream: Tls) -> Result<()> {
        let (mut sender, driver) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        tokio::spawn(driver);
        while !sender.is_closed() {
            let (request, bytes) = self.request()?;
            let asked = match self.kind {
                "grpc" => with_timeout(call(sender.clone(), request.uri().clone())).await,
                _ => async { check(with_timeout(sender.send_request(request)).await?, bytes).await }.await,
            };
            match asked {
                Err(error) if is_unprocessed(&error) => break,
                asked => asked?,
            }
            self.done(self.kind).await;
        }
        Ok(())
    }

    fn request(&self) -> Result<(Request<Body>, usize)> {
        let piece = async |_| {
            sleep(Duration::from_millis(100)).await;
            Ok::<_, Infallible>(Frame::data(Bytes::from_static(&[7; 1 << 17])))
        };
        let (method, path, body, bytes) = match self.kind {
            "upload" => ("POST", "/", Body::new(StreamBody::new(stream::iter(0..10).then(piece))), 10 << 17),
            "post" | "post-h2" | "post-new" => ("POST", "/", Body::new("an order".to_owned()), 8),
            "events" => ("GET", "/events", Body::empty(), 0),
            _ => ("GET", "/", Body::empty(), 0),
        };
        Ok((Request::builder().method(method).uri(format!("https://{}{path}", self.name)).header("host", &self.name).body(body)?, bytes))
    }

    /// Reads an event stream. The stream may end, but only cleanly and after a complete event.
    async fn read_events(&mut self, answer: Response<Incoming>) -> Result<()> {
        let (mut pieces, mut text, mut number) = (answer.into_data_stream(), String::new(), 0);
        while let Some(piece) = with_timeout(pieces.try_next()).await? {
            text += str::from_utf8(&piece)?;
            while let Some(rest) = text.strip_prefix(&format!("data: {number}\n\n")) {
                (text, number) = (rest.to_owned(), number + 1);
                self.count("(events within)").await;
            }
        }
        ensure!(text.is_empty(), "the stream ends with {text:.80}");
        Ok(())
    }

    /// Exchanges WebSocket messages. The server may close the socket, but only with code 1012
    /// (service restart).
    async fn run_websocket(&mut self, stream: Tls) -> Result<()> {
        let (mut socket, _) = with_timeout(tokio_tungstenite::client_async(format!("wss://{}/socket", self.name), stream)).await?;
        loop {
            let said = Message::text(self.asked.to_string());
            socket.send(said.clone()).await?;
            match with_timeout(socket.try_next()).await? {
                Some(heard) if heard == said => self.done("(messages within)").await,
                Some(Message::Close(Some(frame))) if u16::from(frame.code) == 1012 => break,
                other => bail!("{other:?}"),
            }
        }
        let _ = socket.flush().await;
        self.count(self.kind).await;
        Ok(())
    }

    async fn done(&mut self, what: &'static str) {
        if self.pause.is_zero() {
            tokio::task::yield_now().await
        } else {
            sleep(self.pause).await
        }
        self.count(what).await;
    }

    async fn count(&mut self, what: &'static str) {
        let mut counts = self.counts.lock().await;
        *counts.answered.entry(what).or_default() += 1;
        self.asked = now();
        counts.served.entry(self.address.clone()).or_default().insert(self.kind, self.asked);
    }
}

async fn check(answer: Response<Incoming>, bytes: usize) -> Result<()> {
    let (status, text) = (answer.status(), with_timeout(answer.collect()).await?.to_bytes());
    ensure!(status == 200 && text.starts_with(format!("{bytes} bytes").as_bytes()), "{status} {text:?}");
    Ok(())
}

/// Makes a bidirectional streaming call. Each message waits for the echo of the previous one, and
/// the status arrives in the trailers.
async fn call(mut sender: http2::SendRequest<Body>, origin: http::Uri) -> Result<()> {
    let mut client = tonic::client::Grpc::with_origin(tower::service_fn(move |request| sender.send_request(request)), origin);
    let (say, words) = futures::channel::mpsc::unbounded();
    let mut echoes =
        client.streaming(tonic::Request::new(words), "/site/Echo".parse()?, ProstCodec::<String, String>::default()).await?.into_inner();
    for word in ["one", "two"] {
        say.unbounded_send(word.to_owned())?;
        ensure!(echoes.message().await?.as_deref() == Some(word), "no echo");
    }
    say.unbounded_send("no".to_owned())?;
    let end = echoes.message().await;
    ensure!(end.as_ref().is_err_and(|status| status.code() == tonic::Code::NotFound), "{end:?}");
    Ok(())
}

/// Returns whether the server did not process the request because it had sent GOAWAY (RFC 9113,
/// 8.7).
fn is_unprocessed(error: &anyhow::Error) -> bool {
    let is_goodbye = |said: &h2::Error| said.is_go_away() && said.reason() == Some(h2::Reason::NO_ERROR);
    error.chain().any(|cause| cause.downcast_ref().is_some_and(is_goodbye) || cause.downcast_ref().is_some_and(hyper::Error::is_canceled))
}

async fn with_timeout<T, E: Into<anyhow::Error>>(work: impl Future<Output = Result<T, E>>) -> Result<T> {
    timeout(REQUEST_TIMEOUT, work).await?.map_err(Into::into)
}

fn now() -> u128 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()
}
