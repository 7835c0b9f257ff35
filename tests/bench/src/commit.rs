//! `bench commit`: measures write throughput and latency through the control API. Each writer
//! updates a label on its own service, which has no replicas, so writers never conflict and no
//! containers run.

use std::time::{Duration, Instant};

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, Target, call_with_timeout, request_id};
use cluster_types::{ContainerSpec, ServiceMode, ServiceSpec, TaskSpec};
use serde_json::json;

use crate::etcd::EtcdWriter;
use crate::meter::{Meter, percentiles, print_result};

/// The key of the label that the writers update.
const LABEL: &str = "bench";

/// Arguments of `cluster-bench commit`.
#[derive(Debug, Args)]
pub(crate) struct Commit {
    /// Number of connections
    #[arg(long, default_value_t = 10)]
    connections: usize,
    /// Number of concurrent writers per connection
    #[arg(long, default_value_t = 10)]
    streams: usize,
    /// Duration of the benchmark
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration, default_value = "5s")]
    time: Duration,
    /// Write to this etcd server instead, for comparison
    #[arg(long, value_name = "URL")]
    etcd: Option<String>,
}

impl Commit {
    /// Runs the benchmark and prints the result.
    pub(crate) async fn run(self, target: &Target) -> Result<(), Failure> {
        let mut writers = Vec::new();
        for _ in 0..self.connections {
            if let Some(url) = &self.etcd {
                writers.extend(EtcdWriter::connect(url, self.streams).await?.into_iter().map(|writer| AnyWriter::Etcd(Box::new(writer))));
                continue;
            }
            let client = Client::open(target, crate::status).await?;
            for _ in 0..self.streams {
                writers.push(AnyWriter::Cluster(Box::new(Writer::new(client.clone()).await?)));
            }
        }
        let meter = Meter::start();
        let end = Instant::now() + self.time;
        let writing: Vec<_> = writers.into_iter().map(|writer| cluster_async::spawn(writer.write_until(end))).collect();
        let mut outcomes = Vec::new();
        for writer in writing {
            outcomes.push(writer.await.map_err(super::bench_failure)?);
        }
        let reading = meter.read();
        let mut times = Vec::new();
        for (writer, outcome) in outcomes {
            if let AnyWriter::Cluster(writer) = writer {
                writer.remove().await?;
            }
            times.extend(outcome?);
        }
        let (median, worst) = percentiles(&mut times);
        #[expect(clippy::cast_precision_loss, reason = "an approximate rate is sufficient")]
        let rate = times.len() as f64 / reading.seconds;
        let figures = json!({
            "connections": self.connections, "streams": self.streams, "writes": times.len(), "seconds": reading.seconds,
            "writes_per_second": rate.round(), "median_ms": median, "p99_ms": worst, "client_cpu_seconds": reading.cpu_seconds,
        });
        print_result("commit", figures)
    }
}

enum AnyWriter {
    Cluster(Box<Writer>),
    Etcd(Box<EtcdWriter>),
}

impl AnyWriter {
    async fn write(&mut self) -> Result<(), Failure> {
        match self {
            Self::Cluster(writer) => writer.write().await,
            Self::Etcd(writer) => writer.write().await,
        }
    }

    async fn write_until(mut self, end: Instant) -> (Self, Result<Vec<Duration>, Failure>) {
        let mut times = Vec::new();
        while Instant::now() < end {
            let begun = Instant::now();
            if let Err(failure) = self.write().await {
                return (self, Err(failure));
            }
            times.push(begun.elapsed());
        }
        (self, Ok(times))
    }
}

/// Repeatedly updates one service.
pub(crate) struct Writer {
    client: Client,
    service: pb::Service,
}

impl Writer {
    /// Creates the service that this writer updates.
    pub(crate) async fn new(client: Client) -> Result<Self, Failure> {
        let request_id = request_id();
        let container = ContainerSpec { image: "bench".to_owned(), ..ContainerSpec::default() };
        let spec = ServiceSpec {
            name: format!("bench-{request_id}"),
            task: TaskSpec { container, ..TaskSpec::default() },
            mode: ServiceMode::Replicated { replicas: 0 },
            ..ServiceSpec::default()
        };
        let request = pb::CreateServiceRequest { spec: Some((&spec).into()), request_id, ..Default::default() };
        let service = call_with_timeout(client.control().create_service(request)).await?.service.unwrap_or_default();
        Ok(Self { client, service })
    }

    /// Performs one write. Skips the version check, because no other client changes the service.
    pub(crate) async fn write(&mut self) -> Result<(), Failure> {
        let request_id = request_id();
        let mut spec = self.service.spec.clone().unwrap_or_default();
        spec.labels.insert(LABEL.to_owned(), request_id.clone());
        let request =
            pb::UpdateServiceRequest { reference: self.service.id.clone(), expect: 0, spec: Some(spec), request_id, ..Default::default() };
        call_with_timeout(self.client.control().update_service(request)).await.map(|_| ())
    }

    /// Removes the service.
    pub(crate) async fn remove(self) -> Result<(), Failure> {
        let request = pb::RemoveServiceRequest { reference: self.service.id, request_id: request_id() };
        call_with_timeout(self.client.control().remove_service(request)).await.map(|_| ())
    }
}
