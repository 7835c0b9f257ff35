//! Four clients push, mount, pull and delete images that share a few layers, while garbage
//! collection runs continuously. No client may see an error or a corrupt image.
//!
//! Set `CLUSTER_REGISTRY_ROUNDS=100` to run 100 rounds.

use std::sync::atomic::{AtomicU64, Ordering};

use cluster_registry::blob_store::LEASE_DURATION;
use cluster_registry::{Algorithm, BlobStore, Digest};
use cluster_types::time::Timestamp;
use futures::future::{join_all, select};
use http::Method;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

use crate::server::{MANIFEST, Server, descriptor, image};

/// The number of images that each client pushes per round.
const IMAGES: u64 = 15;
/// The number of distinct layers.
const LAYERS: u32 = 12;
/// The most minutes that pass during a push, which is half of a lease.
const PUSH_MINUTES: u64 = LEASE_DURATION.as_secs() / 60 / 2;

/// The simulated time in minutes. It advances with the work, so that leases expire after a few images but never during a push.
#[derive(Default)]
struct Clock {
    passed: AtomicU64,
    images: AtomicU64,
    /// When each client began its latest push.
    pushes: [AtomicU64; 4],
}

impl Clock {
    async fn advance(&self, server: &Server) {
        let oldest = self.pushes.iter().map(|began| began.load(Ordering::Relaxed)).min().unwrap();
        let next = (self.images.load(Ordering::Relaxed) * 4).min(oldest.saturating_add(PUSH_MINUTES));
        server.advance_minutes(next - self.passed.load(Ordering::Relaxed)).await;
        self.passed.store(next, Ordering::Relaxed);
    }
}

/// A simulated client that expects to find every image it has pushed until it deletes it.
struct Client<'a> {
    server: &'a Server,
    repository: String,
    chance: StdRng,
    images: Vec<(String, Digest, Vec<u32>)>,
}

fn layer(seed: u32) -> Vec<u8> {
    seed.to_le_bytes().repeat(1 + usize::try_from(seed * 3000).unwrap())
}

impl Client<'_> {
    async fn send(&self, method: Method, path: &str, body: Vec<u8>, expected: u16) -> crate::server::TestResponse {
        let answer = self.server.send(method.clone(), path, &[("content-type", MANIFEST)], body).await;
        assert_eq!(answer.status, expected, "{method} {path}: {}", String::from_utf8_lossy(&answer.body));
        answer
    }

    /// Pushes a blob as real clients do: checks whether it exists, tries to mount it, and otherwise
    /// uploads it.
    async fn ensure_blob(&mut self, bytes: Vec<u8>) -> (Digest, usize) {
        let (digest, size) = (Digest::of(Algorithm::Sha256, &bytes), bytes.len());
        let uploads = format!("/v2/{}/blobs/uploads/", self.repository);
        if self.server.head(&format!("/v2/{}/blobs/{digest}", self.repository)).await.status == 200 {
            return (digest, size);
        }
        let from = self.chance.random_range(0..4);
        let begun = self.server.send(Method::POST, &format!("{uploads}?mount={digest}&from=client{from}/app"), &[], "").await;
        if begun.status == 202 {
            let half = bytes.len() / 2;
            self.send(Method::PATCH, begun.location(), bytes[..half].to_vec(), 202).await;
            self.send(Method::PUT, &format!("{}?digest={digest}", begun.location()), bytes[half..].to_vec(), 201).await;
        }
        (digest, size)
    }

    async fn push(&mut self, tag: String) {
        let layers: Vec<u32> = (0..3).map(|_| self.chance.random_range(0..LAYERS)).collect();
        let (config, size) = self.ensure_blob(format!("{{\"layers\":{layers:?}}}").into_bytes()).await;
        let mut parts = Vec::new();
        for seed in &layers {
            parts.push(self.ensure_blob(layer(*seed)).await);
        }
        let parts: Vec<_> = parts.iter().map(|(digest, size)| (digest, *size)).collect();
        let manifest = image(&descriptor(&config, size), &parts).to_string().into_bytes();
        let pushed = self.send(Method::PUT, &format!("/v2/{}/manifests/{tag}", self.repository), manifest, 201).await;
        self.images.push((tag, pushed.digest(), layers));
    }

    async fn pull(&mut self) {
        let (tag, digest, layers) = self.images.choose(&mut self.chance).unwrap().clone();
        let got = self.send(Method::GET, &format!("/v2/{}/manifests/{tag}", self.repository), Vec::new(), 200).await;
        assert_eq!(Digest::of(Algorithm::Sha256, &got.body), digest);
        for (seed, descriptor) in layers.iter().zip(got.json()["layers"].as_array().unwrap()) {
            let path = format!("/v2/{}/blobs/{}", self.repository, descriptor["digest"].as_str().unwrap());
            assert!(self.send(Method::GET, &path, Vec::new(), 200).await.body == layer(*seed), "{path} is corrupt");
        }
    }

    async fn delete(&mut self) {
        let (_, digest, _) = self.images.swap_remove(self.chance.random_range(0..self.images.len()));
        self.images.retain(|(_, other, _)| *other != digest);
        self.send(Method::DELETE, &format!("/v2/{}/manifests/{digest}", self.repository), Vec::new(), 202).await;
    }

    async fn work(mut self, clock: &Clock, began: &AtomicU64) -> Self {
        for at in 0..IMAGES {
            began.store(clock.passed.load(Ordering::Relaxed), Ordering::Relaxed);
            self.push(format!("v{at}")).await;
            self.pull().await;
            while self.images.len() > 2 {
                self.delete().await;
            }
            clock.images.fetch_add(1, Ordering::Relaxed);
        }
        began.store(u64::MAX, Ordering::Relaxed);
        self
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_collection_does_not_affect_clients() {
    let rounds = std::env::var("CLUSTER_REGISTRY_ROUNDS").map_or(1, |rounds| rounds.parse().unwrap());
    for round in 0..rounds {
        let seed: u64 = rand::random();
        println!("round {round}: seed {seed}");
        let (server, clock) = (Server::start().await, Clock::default());
        let client = |number| Client {
            server: &server,
            repository: format!("client{number}/app"),
            chance: StdRng::seed_from_u64(seed + number),
            images: Vec::new(),
        };
        let prune = async {
            loop {
                clock.advance(&server).await;
            }
        };
        let worked = join_all((0..).zip(&clock.pushes).map(|(number, began)| client(number).work(&clock, began)));
        let futures::future::Either::Left((clients, _)) = select(Box::pin(worked), Box::pin(prune)).await;
        for mut client in clients {
            client.pull().await;
            while !client.images.is_empty() {
                client.delete().await;
            }
        }
        server.advance_minutes(61).await;
        assert_eq!(server.blob_store.list_blobs().await.unwrap(), [], "no blob is referenced any more");
    }
}

#[tokio::test]
async fn concurrent_garbage_collections_do_not_conflict() {
    let directory = tempfile::tempdir().unwrap();
    let blob_store = BlobStore::open(directory.path()).unwrap();
    for seed in 0..100_u32 {
        let bytes = seed.to_le_bytes().to_vec();
        let digest = Digest::of(Algorithm::Sha256, &bytes);
        blob_store.receive(&digest, 4, futures::stream::iter([Ok::<_, String>(bytes.into())]), Timestamp(0)).await.unwrap();
    }
    let later = Timestamp(0).plus(LEASE_DURATION * 2);
    let collect = || blob_store.collect_garbage(|_| false, later).unwrap().blobs;
    let (one, other) = std::thread::scope(|scope| {
        let one = scope.spawn(collect);
        (collect(), one.join().unwrap())
    });
    assert_eq!(one + other, 100);
}
