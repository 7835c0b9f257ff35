//! Tests for blob transfers between nodes, and for reading blobs while they are downloaded.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_registry::peers::client::{self, PeerError, Source};
use cluster_registry::{Algorithm, BlobStore, BlobStoreError, Digest, Repository};
use cluster_types::time::Timestamp;
use futures::{StreamExt as _, TryStreamExt as _};
use reqwest::Client;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::server::Server;

const NOW: Timestamp = Timestamp(1_000_000_000_000);

/// A blob store with a download whose chunks the test supplies.
struct PendingDownload {
    blob_store: Arc<BlobStore>,
    pieces: mpsc::Sender<Result<Bytes, String>>,
    received: tokio::task::JoinHandle<Result<(), BlobStoreError>>,
    _directory: tempfile::TempDir,
}

impl PendingDownload {
    async fn begin(digest: &Digest, size: u64) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (blob_store, digest) = (Arc::new(BlobStore::open(directory.path()).unwrap()), digest.clone());
        let (pieces, received) = receive(&blob_store, &digest, size);
        while blob_store.read(&digest).await.unwrap().is_none() {
            tokio::task::yield_now().await;
        }
        Self { blob_store, pieces, received, _directory: directory }
    }

    async fn send(&self, piece: &'static str) {
        self.pieces.send(Ok(piece.into())).await.unwrap();
    }
}

type Received = (mpsc::Sender<Result<Bytes, String>>, tokio::task::JoinHandle<Result<(), BlobStoreError>>);

fn receive(blob_store: &Arc<BlobStore>, digest: &Digest, size: u64) -> Received {
    let (pieces, mut stream) = mpsc::channel(1);
    let (blob_store, digest) = (Arc::clone(blob_store), digest.clone());
    let received = tokio::spawn(async move {
        blob_store.receive(&digest, size, futures::stream::poll_fn(move |context| stream.poll_recv(context)), NOW).await
    });
    (pieces, received)
}

#[tokio::test]
async fn a_download_is_readable_immediately_except_for_its_last_byte() {
    let digest = Digest::of(Algorithm::Sha256, b"one two three");
    let arriving = PendingDownload::begin(&digest, 13).await;
    let blob = arriving.blob_store.read(&digest).await.unwrap().unwrap();
    let mut reader = std::pin::pin!(blob.read(0..13));
    arriving.send("one ").await;
    assert_eq!(reader.next().await.unwrap().unwrap(), "one ");
    arriving.send("two three").await;
    assert_eq!(reader.next().await.unwrap().unwrap(), "two thre");
    assert!(timeout(Duration::from_millis(20), reader.next()).await.is_err(), "the digest is not verified yet");
    drop(arriving.pieces);
    assert_eq!(reader.next().await.unwrap().unwrap(), "e");
    assert!(reader.next().await.is_none());
    arriving.received.await.unwrap().unwrap();
    assert_eq!(arriving.blob_store.list_blobs().await.unwrap(), [(digest, 13)]);
}

#[tokio::test]
async fn a_corrupt_download_is_never_read_completely() {
    let digest = Digest::of(Algorithm::Sha256, b"right");
    let arriving = PendingDownload::begin(&digest, 5).await;
    let blob = arriving.blob_store.read(&digest).await.unwrap().unwrap();
    let reader = tokio::spawn(blob.read(0..5).map_ok(|piece| piece.len()).collect::<Vec<_>>());
    arriving.send("wrong").await;
    drop(arriving.pieces);
    let read = reader.await.unwrap();
    assert!(matches!(read.last().unwrap(), Err(BlobStoreError::Mismatch { .. })), "{read:?}");
    assert!(read.iter().flatten().sum::<usize>() < 5, "{read:?}");
    assert!(matches!(arriving.received.await.unwrap(), Err(BlobStoreError::Mismatch { .. })));
    assert!(arriving.blob_store.read(&digest).await.unwrap().is_none());
}

#[tokio::test]
async fn a_waiting_download_takes_over_when_the_first_fails() {
    let digest = Digest::of(Algorithm::Sha256, b"all of it");
    let arriving = PendingDownload::begin(&digest, 9).await;
    let (second, received) = receive(&arriving.blob_store, &digest, 9);
    arriving.send("all").await;
    arriving.pieces.send(Err("the node died".to_owned())).await.unwrap();
    assert!(matches!(arriving.received.await.unwrap(), Err(BlobStoreError::Source(_))));
    second.send(Ok("all of it".into())).await.unwrap();
    drop(second);
    received.await.unwrap().unwrap();
    assert!(arriving.blob_store.read(&digest).await.unwrap().is_some());
}

#[tokio::test]
async fn a_blob_that_differs_from_its_declared_size_is_rejected() {
    let digest = Digest::of(Algorithm::Sha256, b"bomb");
    let directory = tempfile::tempdir().unwrap();
    let blob_store = BlobStore::open(directory.path()).unwrap();
    for size in [3, 5] {
        let received = blob_store.receive(&digest, size, futures::stream::iter([Ok::<_, String>("bomb".into())]), NOW).await;
        assert!(matches!(received, Err(BlobStoreError::Size { found: 4, .. })), "{received:?}");
    }
    assert_eq!(std::fs::read_dir(directory.path().join("arriving")).unwrap().count(), 0);
}

#[tokio::test]
async fn nodes_lease_read_and_write_each_others_blobs() {
    let (one, other, client) = (Server::start().await, Server::start().await, Client::new());
    let digest = one.push("team/app", b"content").await;
    let team = |name: &str| Repository { mirrored: None, name: name.to_owned() };
    assert_eq!(client::lease(&client, &one.url, &digest, None).await, Ok(7));
    assert_eq!(client::lease(&client, &one.url, &digest, Some(&team("team/app"))).await, Ok(7));
    let missing = Err(PeerError::Missing(one.url.clone()));
    assert_eq!(client::lease(&client, &one.url, &digest, Some(&team("other"))).await, missing);
    let rest: Vec<Bytes> = client::read(&client, &source(&one.url, true), &digest, 3).await.unwrap().try_collect().await.unwrap();
    assert_eq!(rest.concat(), b"tent");
    let blob = one.blob_store.read(&digest).await.unwrap().unwrap();
    client::write(&client, &other.url, &digest, blob).await.unwrap();
    assert_eq!(other.blob_store.list_blobs().await.unwrap(), [(digest.clone(), 7)]);
    assert_eq!(other.get(&format!("/v2/team/app/blobs/{digest}")).await.status, 404, "no repository has it there");
    other.advance_minutes(59).await;
    assert_eq!(other.blob_store.list_blobs().await.unwrap().len(), 1, "the blob is leased until its manifest arrives");
    other.advance_minutes(2).await;
    assert_eq!(other.blob_store.list_blobs().await.unwrap(), []);
}

fn source(peer: &str, follow: bool) -> Source {
    Source { peer: peer.to_owned(), follow }
}

/// Starts a node that disconnects in the middle of its response.
async fn dying(begins: &'static str, length: usize) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let _ = stream.read(&mut [0; 4096]).await.unwrap();
        let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{begins}");
        stream.write_all(answer.as_bytes()).await.unwrap();
    });
    url
}

#[tokio::test]
async fn a_node_serves_a_download_in_progress() {
    let (one, two, client) = (Server::start().await, Server::start().await, Client::new());
    let digest = Digest::of(Algorithm::Sha256, b"one two");
    let (pieces, received) = receive(&one.blob_store, &digest, 7);
    pieces.send(Ok("one ".into())).await.unwrap();
    let not_yet = client::read(&client, &source(&one.url, false), &digest, 0).await.map(drop);
    assert_eq!(not_yet, Err(PeerError::Missing(one.url.clone())));
    let stream = client::read_any(client, [source(&one.url, true)], digest.clone(), 7);
    let second = tokio::spawn(async move { two.blob_store.receive(&digest, 7, stream, NOW).await });
    pieces.send(Ok("two".into())).await.unwrap();
    drop(pieces);
    received.await.unwrap().unwrap();
    second.await.unwrap().unwrap();
}

#[tokio::test]
async fn an_interrupted_read_resumes_from_another_node() {
    let (one, two, client) = (Server::start().await, Server::start().await, Client::new());
    let digest = one.push("app", b"in the middle").await;
    // The node lists itself as a source too, but does not follow its own download.
    let dying_one = dying("in the", 13).await;
    let sources = [source(&two.url, false), source(&dying_one, true), source("http://127.0.0.1:1", true), source(&one.url, false)];
    let stream = client::read_any(client.clone(), sources, digest.clone(), 13);
    two.blob_store.receive(&digest, 13, stream, NOW).await.unwrap();
    assert_eq!(two.blob_store.list_blobs().await.unwrap(), [(digest.clone(), 13)]);
    let nobody = client::read_any(client, [source(&dying("in", 13).await, true)], digest, 13).try_collect::<Vec<_>>().await;
    assert!(matches!(nobody, Err(PeerError::Unreachable { .. })), "{nobody:?}");
}
