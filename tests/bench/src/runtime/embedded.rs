//! Measures the embedded runtime.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Instant;

use cluster_types::{ContainerPhase, ContainerSpec, NetworkMode, ServiceId, TaskId, TaskSpec};
use futures::future::try_join_all;

use super::{StartBench, StartBenchResult, figures, host_cpu_time};
use cluster_runtime::{ContainerConfig, Runtime, RuntimeError};

pub(super) async fn measure(bench: &StartBench) -> Result<StartBenchResult, RuntimeError> {
    // Warm up: the first container also starts the shim.
    run_container(bench, 1).await?;
    let (next, last) = (AtomicU32::new(2), bench.containers + 2);
    let (begun, cpu) = (Instant::now(), host_cpu_time());
    let worker = async || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= last {
                return Ok::<(), RuntimeError>(());
            }
            run_container(bench, number).await?;
        }
    };
    try_join_all((0..bench.parallel).map(|_| worker())).await?;
    let (wall, cpu) = (begun.elapsed(), host_cpu_time().saturating_sub(cpu));
    Ok(figures(bench, "cluster", wall, cpu))
}

/// Prepares, starts, waits for and removes one container.
async fn run_container(bench: &StartBench, number: u32) -> Result<(), RuntimeError> {
    let config = config(bench, number);
    let mut events = bench.runtime.events();
    bench.runtime.prepare(&config).await?;
    bench.runtime.start(config.task, &[]).await?;
    let ended = loop {
        let observed = bench.runtime.observe(config.task).await?;
        if observed.phase == ContainerPhase::Exited {
            break observed;
        }
        // Ignore the error for missed events, because the loop checks the container's state again.
        let _ = events.recv().await;
    };
    bench.runtime.remove(config.task).await?;
    match ended.container.exit_code {
        Some(0) => Ok(()),
        code => Err(RuntimeError::Failed(format!("the command exited with code {code:?} instead of 0: {:?}", ended.error))),
    }
}

/// Returns the configuration of a benchmark container.
pub(super) fn config(bench: &StartBench, number: u32) -> ContainerConfig {
    let container = ContainerSpec { image: bench.image.clone(), args: bench.command.clone(), init: false, ..ContainerSpec::default() };
    // Put the number in the high bits of the task ID, so that the abbreviated IDs also differ.
    let task = TaskId::from_bits((u128::from(number) + 1) << 96);
    let spec = Arc::new(TaskSpec { container, network: NetworkMode::None, ..TaskSpec::default() });
    ContainerConfig {
        task,
        service: ServiceId::from_bits(1),
        name: format!("bench.{number}"),
        spec,
        ports: Vec::new(),
        addresses: Vec::new(),
        generic: Default::default(),
        network_parent: None,
        counts_ports: false,
        standalone: None,
    }
}
