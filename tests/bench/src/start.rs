//! `cluster-bench start`: measures container starts per second and the CPU time per start. The embedded
//! runtime, runc and crun take turns on the same bundle. Each container runs `busybox true` and is
//! counted once it has exited and been removed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::runtime::{StartBench, StartBenchResult, start};
use clap::Args;
use cluster_client::Failure;
use cluster_runtime::spec::ImageSettings;
use cluster_runtime::{EmbeddedConfig, EmbeddedRuntime, ImageLease, ImageSource, LocalImage, LogLimits, RuntimeError, ShimCommand};
use serde_json::{Value, json};

use crate::bench_failure;
use crate::meter::print_result;

/// Arguments of `cluster-bench start`.
#[derive(Debug, Args)]
pub(crate) struct Start {
    /// Number of containers per runtime and round
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    containers: u32,
    /// Number of containers to start concurrently
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..))]
    parallel: u32,
    /// Number of rounds; the median is reported
    #[arg(long, default_value_t = 5)]
    rounds: u32,
    /// Path to a statically linked busybox binary
    #[arg(long, default_value = "/bin/busybox", value_name = "FILE")]
    busybox: PathBuf,
    /// Scratch directory for the containers; removed afterwards
    #[arg(long, default_value = "/var/tmp/cluster-bench", value_name = "DIR")]
    dir: PathBuf,
}

impl Start {
    /// Benchmarks each runtime in turn.
    pub(crate) async fn run(self) -> Result<(), Failure> {
        std::fs::create_dir(&self.dir).map_err(|error| bench_failure(format!("{}: {error}", self.dir.display())))?;
        let measured = self.measure().await;
        std::fs::remove_dir_all(&self.dir).map_err(|error| bench_failure(format!("{}: {error}", self.dir.display())))?;
        print_result("start", measured?)
    }

    async fn measure(&self) -> Result<Value, Failure> {
        let root = self.dir.join("rootfs");
        std::fs::create_dir_all(root.join("bin"))?;
        std::fs::copy(&self.busybox, root.join("bin/busybox"))
            .map_err(|error| bench_failure(format!("{}: {error}", self.busybox.display())))?;
        let (runtime, command) = (self.runtime(&root).await?, ["/bin/busybox", "true"].map(str::to_owned).to_vec());
        let bench = StartBench { runtime, image: "bench".to_owned(), command, containers: self.containers, parallel: self.parallel };
        let mut turns: BTreeMap<String, Vec<StartBenchResult>> = BTreeMap::new();
        for _ in 0..self.rounds {
            start(&bench)
                .await
                .map_err(bench_failure)?
                .into_iter()
                .for_each(|turn| turns.entry(turn.runtime.clone()).or_default().push(turn));
        }
        let mut figures = json!({ "containers": self.containers, "parallel": self.parallel, "rounds": self.rounds });
        turns.into_iter().for_each(|(runtime, turns)| figures[runtime] = medians(&turns));
        Ok(figures)
    }

    async fn runtime(&self, root: &Path) -> Result<EmbeddedRuntime, Failure> {
        let config = EmbeddedConfig {
            data_dir: self.dir.join("runtime"),
            volumes_dir: self.dir.join("volumes"),
            tag: "bench".to_owned(),
            images: Arc::new(SingleImageSource(root.to_owned())),
            network: None,
            shim: ShimCommand::default(),
            log: LogLimits::default(),
            docker: None,
        };
        EmbeddedRuntime::open(config).await.map_err(bench_failure)
    }
}

/// Returns the median results of one runtime, or its first error.
fn medians(turns: &[StartBenchResult]) -> Value {
    if let Some(error) = turns.iter().find_map(|turn| turn.error.as_ref()) {
        return json!({ "error": error });
    }
    let median = |figure: fn(&StartBenchResult) -> f64| {
        let mut all: Vec<f64> = turns.iter().map(figure).collect();
        all.sort_by(f64::total_cmp);
        all.get(all.len() / 2).copied()
    };
    json!({ "containers_per_second": median(|turn| turn.per_second.round()), "cpu_ms_each": median(|turn| turn.cpu_ms) })
}

/// An image source that serves one root file system for every image name.
struct SingleImageSource(PathBuf);

#[tonic::async_trait]
impl ImageSource for SingleImageSource {
    async fn ensure(&self, _: &str) -> Result<(LocalImage, ImageLease), RuntimeError> {
        Ok((
            LocalImage {
                id: "bench".to_owned(),
                settings: ImageSettings::default(),
                layers: vec![self.0.clone()],
                trees: Default::default(),
            },
            Box::new(()),
        ))
    }

    fn hold(&self, _: &str) -> Option<ImageLease> {
        Some(Box::new(()))
    }
}
