//! A standalone registry for testing clients: `alone ADDRESS DIRECTORY [PASSWORD]`. Only blobs
//! persist after it exits; tags and repositories are kept in memory. Garbage collection runs every
//! second. `HASTE=60` makes the clock run 60 times faster.

#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "example program for manual use and tests")]

#[path = "../tests/registry/memory.rs"]
mod memory;

use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use cluster_registry::{BlobStore, Clock, Registry, listener, peers};
use cluster_types::time::Timestamp;
use http::uri::Scheme;
use memory::MemoryCluster;
use tokio::net::TcpListener;

#[tokio::main]
async fn main() {
    let mut arguments = std::env::args().skip(1);
    let (address, directory) = (arguments.next().unwrap(), arguments.next().unwrap());
    let cluster = Arc::new(MemoryCluster::new(arguments.next()));
    let haste: u32 = std::env::var("HASTE").map_or(1, |haste| haste.parse().unwrap());
    let (start, begun) = (Timestamp::from_unix(SystemTime::UNIX_EPOCH.elapsed().unwrap()), Instant::now());
    let clock: Clock = Arc::new(move || start.plus(begun.elapsed() * haste));
    let blob_store = Arc::new(BlobStore::open(directory).unwrap());
    let (kept, known, now) = (Arc::clone(&blob_store), Arc::clone(&cluster), Arc::clone(&clock));
    tokio::spawn(async move {
        loop {
            let (kept, known, now) = (Arc::clone(&kept), Arc::clone(&known), now());
            tokio::task::spawn_blocking(move || kept.collect_garbage(|digest| known.needs(digest), now)).await.unwrap().unwrap();
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    let registry = Arc::new(Registry::new(Arc::clone(&blob_store), cluster, Arc::clone(&clock)));
    let routes = registry.routes(Scheme::HTTP).merge(peers::routes(
        blob_store,
        Box::new(|_, _| Box::pin(async { Err("there is no external registry".to_owned()) })),
        clock,
    ));
    let listener = TcpListener::bind(address).await.unwrap();
    println!("{}", listener.local_addr().unwrap());
    listener::serve(listener, move |stream| ready(Ok((stream, routes.clone())))).await;
}
