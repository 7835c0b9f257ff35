//! Runs `RUN` commands on a stage's file system. Each command gets its own container, with the same
//! privileges as a service's container.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use cluster_dockerfile::{ImageConfig, Network, Run};
use cluster_image::TempTree;
use cluster_runtime::{
    ContainerConfig, EmbeddedConfig, EmbeddedRuntime, ImageLease, ImageSource, LayerSubtree, LocalImage, LogLimits, LogOptions,
    Runtime as _, RuntimeError,
};
use cluster_types::{
    ContainerPhase, ContainerSpec, FileKind, FileMount, Limits, Mount, MountKind, NetworkMode, Payload, ServiceId, TaskId, TaskSpec,
};
use futures::StreamExt as _;
use futures::future::join_all;

use crate::error::StepError;
use crate::files::StageLayers;
use crate::progress::{OutputSender, ProgressKind};
use crate::run_mounts::RunMounts;
use crate::sandbox::Sandbox;
use crate::stubs::MountStubs;
use crate::{BuildRequest, Builder, RunSettings};

/// The mount point of shared memory.
const SHM_PATH: &str = "/dev/shm";

/// Gives each build a unique runtime tag.
static NEXT_BUILD_NUMBER: AtomicUsize = AtomicUsize::new(0);

/// Runs the commands of one build.
pub(crate) struct Runner {
    runtime: EmbeddedRuntime,
    stacks: Arc<StepImages>,
    /// The resource limits of each command.
    limits: Limits,
    containers: RunSettings,
}

/// An image source that gives the runtime each command's layers and mounted file trees, looked up
/// by the image name in the command's container spec.
#[derive(Default)]
struct StepImages(Mutex<BTreeMap<String, StepImage>>);

type StepImage = (Vec<PathBuf>, BTreeMap<String, LayerSubtree>);

impl StepImages {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, StepImage>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl ImageSource for StepImages {
    async fn ensure(&self, reference: &str) -> Result<(LocalImage, ImageLease), RuntimeError> {
        let (layers, trees) = self.lock().remove(reference).unwrap_or_default();
        Ok((LocalImage { id: reference.to_owned(), settings: Default::default(), layers, trees }, Box::new(())))
    }

    fn hold(&self, _: &str) -> Option<ImageLease> {
        Some(Box::new(()))
    }
}

impl Runner {
    pub(crate) async fn open(builder: &Builder, workshop: &TempTree, order: &BuildRequest) -> Result<Self, RuntimeError> {
        let stacks = Arc::new(StepImages::default());
        let config = EmbeddedConfig {
            data_dir: workshop.path().join("run"),
            volumes_dir: workshop.path().join("volumes"),
            tag: format!("{}{}", tag(&builder.tag), NEXT_BUILD_NUMBER.fetch_add(1, Ordering::Relaxed)),
            images: Arc::clone(&stacks) as Arc<dyn ImageSource>,
            network: order.sandbox.clone(),
            shim: builder.shim.clone(),
            log: LogLimits::default(),
            docker: None,
        };
        Ok(Self { runtime: EmbeddedRuntime::open(config).await?, stacks, limits: order.limits, containers: order.containers.clone() })
    }

    /// Runs a command to completion and adds its changes as the next layer.
    pub(crate) async fn run(
        &self,
        files: &mut StageLayers,
        settings: &ImageConfig,
        (run, mounted): (&Run, &RunMounts),
        (step, say): (usize, &OutputSender),
        sandbox: Option<&Sandbox>,
    ) -> Result<(), StepError> {
        let mut config = config(step, settings, (run, mounted), self.limits, &self.containers);
        if let Some(sandbox) = sandbox.filter(|_| run.network == Network::Isolated) {
            config.addresses.push(sandbox.address(config.task).await?);
        }
        let stubs = MountStubs::of(files.layers(), mounted.targets())?;
        self.stacks.lock().insert(config.spec.container.image.clone(), (files.layers().to_vec(), mounted.trees.clone()));
        let ended = self.run_container(&config, (run, mounted), say).await;
        let written = self.runtime.upper_dir(config.task);
        let kept = ended.and_then(|()| stubs.clear(&written).and_then(|()| files.add(&written)).map_err(|error| error.to_string().into()));
        let removed = self.runtime.remove(config.task).await.map_err(|error| error.to_string().into());
        kept.and(removed)
    }

    async fn run_container(
        &self,
        config: &ContainerConfig,
        (run, mounted): (&Run, &RunMounts),
        say: &OutputSender,
    ) -> Result<(), StepError> {
        let script = run.script.iter().map(|(_, script)| Payload::from(script.clone().into_bytes()));
        let secrets = mounted.files.iter().map(|(_, content)| content).chain(&mounted.variables).cloned();
        let values: Vec<Payload> = script.chain(secrets).collect();
        self.runtime.prepare(config).await.map_err(|error| error.to_string())?;
        let mut changes = self.runtime.events();
        self.runtime.start(config.task, &values).await.map_err(|error| error.to_string())?;
        let follow = LogOptions { follow: true, ..LogOptions::default() };
        let mut lines = self.runtime.logs(config.task, follow).await.map_err(|error| error.to_string())?;
        while let Some(line) = lines.next().await {
            let line = line.map_err(|error| error.to_string())?;
            let text = mounted.redact(visible_text(&String::from_utf8_lossy(&line.text)).to_owned());
            let _ = say.send(if line.stderr { ProgressKind::ErrorLine(text) } else { ProgressKind::Line(text) }).await;
        }
        // Wait for the exit status, because the log stream can end before the exit is reported.
        let ended = loop {
            let now = self.runtime.observe(config.task).await.map_err(|error| error.to_string())?;
            if now.phase == ContainerPhase::Exited {
                break now;
            }
            let _ = changes.recv().await;
        };
        match (ended.container.exit_code, ended.error) {
            (Some(0), None) => Ok(()),
            (_, Some(why)) => Err(why.into()),
            (exit_code, None) => Err(StepError { reason: format!("it ended with exit code {}", exit_code.unwrap_or(-1)), exit_code }),
        }
    }

    /// Removes any containers that are still running.
    pub(crate) async fn close(&self) {
        let left = self.runtime.list().await.unwrap_or_default();
        // Remove them concurrently, so that canceling a build is fast.
        join_all(left.into_iter().map(|task| self.runtime.remove(task))).await;
    }
}

/// Returns the prefix of the runtime tags of a daemon's builds.
pub(crate) fn tag(daemon: &str) -> String {
    format!("{daemon}b")
}

/// Returns the part of a line that a terminal would finally show. apt ends lines with a carriage
/// return, and other tools use one to redraw progress bars.
fn visible_text(line: &str) -> &str {
    line.trim_end_matches('\r').rsplit('\r').next().unwrap_or_default()
}

fn config(
    step: usize,
    settings: &ImageConfig,
    (run, mounted): (&Run, &RunMounts),
    limits: Limits,
    options: &RunSettings,
) -> ContainerConfig {
    let task = TaskId::from_bits(rand::random());
    let script = |(path, _): &(String, String)| FileMount { mode: 0o755, ..FileMount::newest(FileKind::Config, "script", path) };
    let shm = Some(options.shm_size).filter(|size| *size > 0 && mounted.targets().all(|target| target != SHM_PATH));
    let shm = shm.map(|size| Mount {
        kind: MountKind::Tmpfs { size: Some(size), mode: None },
        target: SHM_PATH.to_owned(),
        read_only: false,
        sharing: Default::default(),
    });
    let container = ContainerSpec {
        image: task.to_string(),
        command: Some(run.command.clone()),
        env: run.env.clone(),
        dir: Some(settings.working_dir.clone()).filter(|dir| !dir.is_empty()),
        user: Some(settings.user.clone()).filter(|user| !user.is_empty()),
        hostname: Some("build".to_owned()),
        mounts: shm.into_iter().chain(mounted.mounts.iter().cloned()).collect(),
        hosts: options.hosts.clone(),
        ulimits: options.ulimits.clone(),
        values: run.script.iter().map(script).chain(mounted.files.iter().map(|(file, _)| file.clone())).collect(),
        init: false,
        stop_grace: Duration::ZERO,
        ..ContainerSpec::default()
    };
    let network = match run.network {
        Network::Host => NetworkMode::Host,
        Network::None => NetworkMode::None,
        Network::Isolated => NetworkMode::Default,
    };
    ContainerConfig {
        task,
        service: ServiceId::from_bits(1),
        name: format!("build.{step}"),
        spec: Arc::new(TaskSpec { container, network, limits, ..TaskSpec::default() }),
        ports: Vec::new(),
        addresses: Vec::new(),
        generic: Default::default(),
        network_parent: None,
        counts_ports: false,
        standalone: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_overwritten_by_carriage_returns_shows_its_final_text() {
        let lines = ["Setting up curl\r", "10 %\r50 %\r100 %", "plain", "\r", ""];
        assert_eq!(lines.map(visible_text), ["Setting up curl", "100 %", "plain", "", ""]);
    }
}
