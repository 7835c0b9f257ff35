//! `bench network`: measures the data path of one host with thousands of services. The `data_path`
//! module runs the benchmark in temporary namespaces.

use std::time::Duration;

use crate::data_path::{BenchConfig, BenchResults, measure};
use crate::runtime::host_cpu_time;
use clap::Args;
use cluster_client::Failure;
use serde_json::{Value, json};

use crate::bench_failure;
use crate::meter::{Meter, percentiles, print_result};

/// Arguments of `cluster-bench network`.
#[derive(Debug, Args)]
pub(crate) struct Network {
    /// Number of services
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    services: u32,
    /// Number of endpoints per service
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=8))]
    endpoints: u16,
    /// Number of connections per path (direct, service address, published port)
    #[arg(long, default_value_t = 2_000)]
    connections: usize,
}

impl Network {
    /// Runs the benchmark and prints the result.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let plan = BenchConfig { services: self.services, endpoints: usize::from(self.endpoints), connections: self.connections };
        let (meter, busy) = (Meter::start(), host_cpu_time().as_secs_f64());
        let measured = measure(plan).map_err(bench_failure)?;
        let (reading, busy) = (meter.read(), host_cpu_time().as_secs_f64() - busy);
        let mut figures = results_json(measured);
        figures["services"] = json!(self.services);
        figures["endpoints"] = json!(self.endpoints);
        figures["connections"] = json!(self.connections);
        figures["seconds"] = json!(reading.seconds);
        figures["cpu_seconds"] = json!(reading.cpu_seconds);
        // This includes the CPU time of `nft` and of every other process on the machine.
        figures["machine_cpu_seconds"] = json!(busy);
        figures["optimised"] = json!(!cfg!(debug_assertions));
        print_result("network", figures)
    }
}

fn results_json(mut measured: BenchResults) -> Value {
    let (direct, direct_p99) = microseconds(&mut measured.direct);
    let (service, service_p99) = microseconds(&mut measured.service);
    let (published, published_p99) = microseconds(&mut measured.published);
    let (endpoint, endpoint_worst) = percentiles(&mut measured.endpoint);
    let (port, port_worst) = percentiles(&mut measured.port);
    json!({
        "load_ms": measured.load.as_secs_f64() * 1e3, "document_bytes": measured.document,
        "endpoint_change_ms": endpoint, "endpoint_change_worst_ms": endpoint_worst,
        "port_change_ms": port, "port_change_worst_ms": port_worst,
        "direct_us": direct, "direct_p99_us": direct_p99,
        "service_us": service, "service_p99_us": service_p99, "service_ratio": service / direct,
        "published_us": published, "published_p99_us": published_p99, "published_ratio": published / direct,
    })
}

/// Returns the median and the 99th percentile, in microseconds.
fn microseconds(times: &mut [Duration]) -> (f64, f64) {
    let (median, worst) = percentiles(times);
    (median * 1e3, worst * 1e3)
}
