//! Tests that a registry keeps all acknowledged data when it is killed during pushes and garbage
//! collection.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use cluster_registry::{Algorithm, Digest};
use futures::future::join_all;
use http::header::{LOCATION, RANGE};
use reqwest::Client;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

/// A child process that runs `examples/alone.rs`.
struct RegistryProcess {
    process: Child,
    url: String,
}

impl RegistryProcess {
    async fn start(directory: &Path) -> Self {
        let tests = std::env::current_exe().unwrap();
        let program = tests.ancestors().nth(2).unwrap().join("examples/alone");
        let mut process =
            Command::new(program).arg("127.0.0.1:0").arg(directory).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let address = BufReader::new(process.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
        Self { process, url: format!("http://{address}") }
    }

    async fn kill(mut self) {
        self.process.kill().await.unwrap();
    }
}

fn content(seed: u32) -> Vec<u8> {
    seed.to_le_bytes().repeat(usize::try_from(seed % 60_000).unwrap() + 1)
}

/// Pushes blobs until the registry stops responding. Returns the seeds of the acknowledged blobs.
async fn push(client: &Client, url: &str, seeds: impl Iterator<Item = u32>) -> Vec<u32> {
    let mut acknowledged = Vec::new();
    for seed in seeds {
        let bytes = content(seed);
        let path = format!("{url}/v2/app/blobs/uploads/?digest={}", Digest::of(Algorithm::Sha256, &bytes));
        match client.post(path).body(bytes).send().await {
            Ok(answer) if answer.status() == 201 => acknowledged.push(seed),
            Ok(answer) => panic!("{answer:?}"),
            Err(_) => break,
        }
    }
    acknowledged
}

#[tokio::test]
async fn acknowledged_writes_survive_a_kill() {
    let (directory, client) = (tempfile::tempdir().unwrap(), Client::new());
    let mut all = Vec::new();
    for round in 0..6_u32 {
        let alone = RegistryProcess::start(directory.path()).await;
        let begun = client.post(format!("{}/v2/app/blobs/uploads/", alone.url)).send().await.unwrap();
        let upload = begun.headers()[LOCATION].to_str().unwrap().to_owned();
        assert_eq!(client.patch(format!("{}{upload}", alone.url)).body("half").send().await.unwrap().status(), 202);
        let url = alone.url.clone();
        let pushers = (0..4).map(|pusher| push(&client, &url, (0..).map(move |at| round * 1_000_000 + pusher * 100_000 + at * 77)));
        let killed = async {
            tokio::time::sleep(Duration::from_millis(u64::from(40 + round * 67))).await;
            alone.kill().await;
        };
        all.extend(tokio::join!(join_all(pushers), killed).0.concat());

        let again = RegistryProcess::start(directory.path()).await;
        let known = client.get(format!("{}{upload}", again.url)).send().await.unwrap();
        assert_eq!((known.status().as_u16(), known.headers()[RANGE].to_str().unwrap()), (204, "0-3"));
        let path = format!("{}{upload}?digest={}", again.url, Digest::of(Algorithm::Sha256, b"half and half"));
        assert_eq!(client.put(path).body(" and half").send().await.unwrap().status(), 201);
        again.kill().await;
    }
    let last = RegistryProcess::start(directory.path()).await;
    for seed in &all {
        let bytes = content(*seed);
        let path = format!("{}/v2/app/blobs/{}", last.url, Digest::of(Algorithm::Sha256, &bytes));
        let got = client.get(path).send().await.unwrap();
        assert!(got.status() == 200 && got.bytes().await.unwrap() == bytes, "{seed} is lost");
    }
    assert!(all.len() > 50, "only {} were pushed", all.len());
}
