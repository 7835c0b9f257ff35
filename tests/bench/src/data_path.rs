//! The data path benchmark of `cluster-bench network`, for one host with many services. It measures
//! how long it takes to load all rules and to apply one change, and compares connections through a
//! service VIP or a published port with direct ones.
//!
//! The benchmark runs in its own network and mount namespaces, which disappear however it exits, so
//! the host's network is never touched. It drives `HostNetwork` in the same way as the agent and
//! the runtime. It requires root.

mod connect_latency;
mod services;
mod testbed;

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_types::{Version, ViewItems};

use cluster_network::NetworkError;
use connect_latency::ConnectTimes;
use testbed::Testbed;

/// The number of changes of each kind. The median time is reported.
const CHANGES_PER_KIND: u16 = 10;

/// The parameters of the benchmark.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BenchConfig {
    /// The number of services, each with a VIP.
    pub(crate) services: u32,
    /// The number of endpoints per service.
    pub(crate) endpoints: usize,
    /// The number of connections of each kind.
    pub(crate) connections: usize,
}

/// The results of the benchmark. Each list of times is in measurement order.
#[derive(Debug)]
pub(crate) struct BenchResults {
    /// The time to load all services at once.
    pub(crate) load: Duration,
    /// The times to apply a view in which one endpoint of one service is replaced.
    pub(crate) endpoint: Vec<Duration>,
    /// The times to apply a view in which one more port is published.
    pub(crate) port: Vec<Duration>,
    /// The TCP connect times from one container directly to another.
    pub(crate) direct: Vec<Duration>,
    /// The TCP connect times through the VIPs of all services in turn.
    pub(crate) service: Vec<Duration>,
    /// The TCP connect times from outside the host through a published port.
    pub(crate) published: Vec<Duration>,
    /// The size of the complete nftables document in bytes.
    pub(crate) document: usize,
}

/// Runs the benchmark.
///
/// # Errors
/// Fails if a kernel operation fails. The benchmark requires root and `nft`.
pub(crate) fn measure(plan: BenchConfig) -> Result<BenchResults, NetworkError> {
    let step = "starting the benchmark";
    // The benchmark needs a dedicated thread because it leaves the host's namespaces permanently.
    // The threads and processes that it starts inherit the new namespaces.
    let thread = std::thread::Builder::new().name("bench".to_owned()).spawn(move || {
        testbed::enter_new_namespaces()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(NetworkError::file(step))?;
        runtime.block_on(run(plan))
    });
    thread.map_err(NetworkError::file(step))?.join().unwrap_or_else(|_| Err(NetworkError::kernel(step)("the benchmark thread panicked")))
}

async fn run(plan: BenchConfig) -> Result<BenchResults, NetworkError> {
    let stage = Testbed::open().await?;
    let figures = run_in(&stage, plan).await;
    stage.network.close().await;
    figures
}

async fn run_in(stage: &Testbed, plan: BenchConfig) -> Result<BenchResults, NetworkError> {
    let mut version = 2;
    let mut view = services::view(plan);
    let load = apply(stage, &view, &mut version).await?;
    let document = stage.network.document_bytes().await;
    let mut endpoint = Vec::new();
    let mut port = Vec::new();
    for number in 0..CHANGES_PER_KIND {
        services::change_endpoint(&mut view, plan, number);
        endpoint.push(apply(stage, &view, &mut version).await?);
        services::publish_one_more(&mut view, plan, number);
        port.push(apply(stage, &view, &mut version).await?);
    }
    let ConnectTimes { direct, service, published } = connect_latency::measure(stage, plan).await?;
    Ok(BenchResults { load, endpoint, port, direct, service, published, document })
}

async fn apply(stage: &Testbed, view: &ViewItems, version: &mut u64) -> Result<Duration, NetworkError> {
    *version += 1;
    let (view, begun) = (Arc::new(view.clone()), Instant::now());
    stage.network.apply(&view, Version(*version)).await?;
    Ok(begun.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requires root and `nft`. Fails if any connection fails.
    #[test]
    fn the_data_path_benchmark_runs_on_a_small_configuration() {
        let figures = measure(BenchConfig { services: 20, endpoints: 3, connections: 16 }).unwrap();
        let changes = usize::from(CHANGES_PER_KIND);
        assert_eq!((figures.endpoint.len(), figures.port.len()), (changes, changes));
        assert_eq!((figures.direct.len(), figures.service.len(), figures.published.len()), (16, 16, 16));
        assert!(figures.document > 20 * 50, "a chain for each service");
    }
}
