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

    async fn work(mut self, done: &AtomicU64) -> Self {
        for at in 0..IMAGES {
            self.push(format!("v{at}")).await;
            self.pull().await;
            while self.images.len() > 2 {
                self.delete().await;
            }
            done.fetch_add(1, Ordering::Relaxed);
        }
        self
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_collection_does_not_affect_clients() {
    let rounds = std::env::var("CLUSTER_REGISTRY_ROUNDS").map_or(1, |rounds| rounds.parse().unwrap());
    for round in 0..rounds {
        let seed: u64 = rand::random();
        println!("round {round}: seed {seed}");
        let (server, done) = (Server::start().await, AtomicU64::new(0));
        let client = |number| Client {
            server: &server,
            repository: format!("client{number}/app"),
            chance: StdRng::seed_from_u64(seed + number),
            images: Vec::new(),
        };
        // Time advances with the work, so that leases expire after a few images but never during a
        // push.
        let prune = async {
            let mut passed = 0;
            loop {
                let minutes = done.load(Ordering::Relaxed) * 4 - passed;
                server.advance_minutes(minutes).await;
                passed += minutes;
            }
        };
        let worked = join_all((0..4).map(|number| client(number).work(&done)));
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
