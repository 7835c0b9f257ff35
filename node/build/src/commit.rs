//! Creates an image from a container (`docker commit`) by adding its writable layer to its image's
//! layers. Mounted data and the mount points created for it are excluded.

use cluster_async::compile_once;
use cluster_dockerfile::{ImageConfig, apply_changes};
use cluster_image::{BuiltImage, HistoryEntry, Image};
use cluster_runtime::record::Record;
use cluster_runtime::{EmbeddedRuntime, RuntimeError};
use cluster_types::{ContainerSpec, TaskId};

use crate::stubs::MountStubs;
use crate::{BuildError, Builder, copy};

/// A request to create an image from a container.
#[derive(Debug, Clone, Default)]
pub struct CommitRequest {
    /// The fully qualified names for the image.
    pub names: Vec<String>,
    /// The image's author.
    pub author: Option<String>,
    /// The commit message.
    pub message: Option<String>,
    /// Dockerfile instructions to apply to the image configuration.
    pub changes: Vec<String>,
    /// Whether to keep the container running while its files are read, instead of pausing it.
    pub goes_on: bool,
}

impl Builder {
    /// Creates an image from a container.
    ///
    /// # Errors
    /// Fails if a task's container is not running, a change is invalid, or an I/O error occurs.
    #[compile_once]
    pub async fn commit(&self, runtime: &EmbeddedRuntime, task: TaskId, order: CommitRequest) -> Result<Image, BuildError> {
        let record = runtime.record(task)?;
        let _hold = self.images.lease(&record.image_id)?;
        let image = self.images.resolve(&record.image_id).ok_or(BuildError::NoImage)?;
        let below = self.images.base_image(&image.digest)?;
        let unread = |error: serde_json::Error| BuildError::Image(record.config.spec.container.image.clone(), error.to_string());
        let settings = settings(serde_json::from_value(below.settings).map_err(unread)?, &record);
        let what = [settings.entrypoint.as_slice(), &settings.cmd].concat().join(" ");
        let settings = apply_changes(settings, &order.changes).map_err(BuildError::Change)?;

        let workshop = self.images.build_dir()?;
        let layer = workshop.path().join("layer");
        let (frozen, into) = (runtime.freeze(task, order.goes_on).await?, layer.clone());
        let copied = move || {
            let stubs = MountStubs::of(&image.layers, record.mount_targets().iter().map(String::as_str))?;
            let copied = std::fs::create_dir(&into).and_then(|()| copy::copy_writable_layer(frozen.upper_dir(), &into));
            drop(frozen);
            copied.and_then(|()| stubs.clear(&into)).map_err(|error| error.to_string())
        };
        let failed = |reason: String| RuntimeError::Failed(format!("cannot read the container's writable layer: {reason}"));
        cluster_async::spawn_blocking(copied).await.map_err(|error| failed(error.to_string()))?.map_err(failed)?;

        let created = jiff::Timestamp::now().to_string();
        let layer = self.images.add_layer(layer, below.layers, None, created.clone()).await?;
        let built = BuiltImage {
            base: Some(image.digest),
            layers: vec![layer],
            settings: serde_json::to_value(&settings).unwrap_or_default(),
            history: vec![HistoryEntry { what, is_layer: true, created: created.clone(), comment: order.message }],
            created,
            names: order.names,
            author: order.author,
        };
        Ok(self.images.add_built(built).await?)
    }
}

/// Returns the new image's configuration: that of the original image with the container's
/// overrides.
fn settings(image: ImageConfig, record: &Record) -> ImageConfig {
    let ContainerSpec { command, args, env, dir, user, labels, stop_signal, .. } = record.config.spec.container.clone();
    let name = |pair: &String| pair.split('=').next().map(str::to_owned);
    let inherited = image.env.iter().filter(|pair| !env.iter().any(|given| name(given) == name(pair)));
    let cmd = if command.is_none() && args.is_empty() { image.cmd } else { args };
    let ports = record.ports.iter().map(|port| (format!("{}/{}", port.target, port.protocol.as_str()), Default::default()));
    ImageConfig {
        env: env.iter().filter(|pair| pair.contains('=')).chain(inherited).cloned().collect(),
        entrypoint: command.unwrap_or(image.entrypoint),
        cmd,
        working_dir: dir.unwrap_or(image.working_dir),
        user: user.unwrap_or(image.user),
        stop_signal: stop_signal.or(image.stop_signal),
        exposed_ports: image.exposed_ports.into_iter().chain(ports).collect(),
        labels: image.labels.into_iter().chain(labels).collect(),
        // ONBUILD triggers apply only to direct children of the original image, so they are not
        // inherited.
        on_build: Vec::new(),
        ..image
    }
}
