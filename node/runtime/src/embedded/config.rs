//! The configuration and dependencies that the daemon passes to the embedded runtime.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use cluster_network::HostNetwork;

use crate::log::LogLimits;
use crate::record::LayerSubtree;
use crate::spec::ImageSettings;
use crate::{DockerSockets, ImageLease, RuntimeError};

/// The configuration of the embedded runtime.
#[derive(Clone)]
pub struct EmbeddedConfig {
    /// The directory for the runtime's state. Only root may enter it.
    pub data_dir: PathBuf,
    /// The directory for volume data, which outlives all other state.
    pub volumes_dir: PathBuf,
    /// A short alphanumeric tag in the names of host-wide resources, so that several daemons on one
    /// host do not conflict.
    pub tag: String,
    /// The source of images.
    pub images: Arc<dyn ImageSource>,
    /// The container network. Without it, only the network modes `host` and `none` work.
    pub network: Option<HostNetwork>,
    /// The command that starts the shim.
    pub shim: ShimCommand,
    /// The default log rotation limits.
    pub log: LogLimits,
    /// The Docker API sockets for containers that mount the Docker socket. If `None`, such mounts
    /// are omitted.
    pub docker: Option<DockerSockets>,
}

/// The command that starts the shim. Given these arguments, the program must call
/// [`crate::shim::shim_main`] before doing anything else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShimCommand {
    /// The path of the executable.
    pub program: PathBuf,
    /// The command-line arguments.
    pub args: Vec<OsString>,
}

impl Default for ShimCommand {
    /// The current executable with the argument `shim`.
    fn default() -> Self {
        // `/proc/self/exe` refers to the running binary even if the file has been replaced.
        Self { program: PathBuf::from("/proc/self/exe"), args: vec!["shim".into()] }
    }
}

/// An image whose layers are unpacked on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalImage {
    /// The image ID, as accepted by [`ImageSource::hold`].
    pub id: String,
    /// The image's defaults for running a container.
    pub settings: ImageSettings,
    /// The layer directories, lowest first. They are not removed while a container uses them.
    pub layers: Vec<PathBuf>,
    /// The image layers that provide the contents of anonymous volumes, keyed by mount target. A
    /// volume that is not listed here is backed by a directory of its own.
    pub trees: BTreeMap<String, LayerSubtree>,
}

/// Provides images to the runtime.
#[async_trait]
pub trait ImageSource: Send + Sync {
    /// Returns the image for a reference, pulling it if necessary, and a lease that protects it
    /// from removal.
    ///
    /// # Errors
    /// Returns [`RuntimeError::Image`] with the underlying cause.
    async fn ensure(&self, reference: &str) -> Result<(LocalImage, ImageLease), RuntimeError>;

    /// Returns a lease that protects an image from removal until it is dropped, or `None` if the
    /// image is not on this host.
    fn hold(&self, id: &str) -> Option<ImageLease>;
}
