//! The container runtime of a node.
//!
//! The agent uses the [`Runtime`] trait, which is independent of services, managers and desired
//! states. This crate implements it with one monitor process per container, and
//! `cluster-fake-runtime` implements it in memory. Both pass the same conformance suite.

pub mod allocator;
mod async_fd;
mod base_layer;
mod cgroup;
pub mod changes;
pub mod confinement;
pub mod devices;
pub mod disk;
mod docker_socket;
pub mod embedded;
pub mod exec;
pub mod fence;
pub mod log;
pub mod open_files;
pub mod overlay;
mod page;
mod process_id;
pub mod record;
pub mod requirements;
pub mod runtime;
mod seccomp;
pub mod shim;
mod signal;
pub mod spec;
pub mod standalone;
mod terminal;
pub mod usage;

pub use cgroup::Freezer;
pub use cluster_image::remove_tree;
pub use cluster_trust::reason::{Cut, OutputMask};
pub use docker_socket::DockerSockets;
pub use embedded::{
    EmbeddedConfig, EmbeddedRuntime, FrozenContainer, ImageSource, LocalImage, ShimCommand, UPLOAD_RECORD, VolumeDirectories,
    VolumeWriters, export_directory, forget_generation, kill_orphans, mark_upload_record_as_restored, volume_names,
};
pub use exec::{Control, Exec, Execution, TerminalSize};
pub use log::LogLimits;
pub use record::LayerSubtree;
pub use runtime::{
    ContainerConfig, ContainerEvent, ImageLease, LogLine, LogOptions, LogStream, ProbeOutcome, Runtime, RuntimeError, SearchResults,
};
pub use standalone::StandaloneOptions;
pub use usage::{Counters, Usage, VolumeSize};
