//! `cluster-bench daemon`: the product's daemon with the fake runtime. It needs no privileges, and holds thousands of
//! containers.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use cluster_client::Failure;
use cluster_fake_runtime::FakeRuntime;
use cluster_host::config::Settings;

use crate::bench_failure;

/// Arguments of `cluster-bench daemon`.
#[derive(Debug, Args)]
pub(crate) struct Daemon {
    /// Configuration file, as for `cluster daemon`
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl Daemon {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let config = Settings::read(self.config.as_deref()).and_then(Settings::into_config).map_err(bench_failure)?;
        cluster_daemon::run_with_fake_runtime(config, Arc::new(FakeRuntime::without_history())).map_err(bench_failure)
    }
}
