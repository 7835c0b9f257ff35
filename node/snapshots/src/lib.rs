//! Stores volumes in btrfs subvolumes, and sends and receives their snapshots, with the programs of
//! btrfs-progs. See docs/decisions/0051.
//!
//! A host has one [`Pool`]. It has a [`VolumeSet`] for the volumes that must be captured at one instant, whether
//! the host writes to them or is their standby.

mod error;
mod mirror;
mod pool;
mod program;
mod read_ahead;
mod set;
mod stream;
mod transfer;

pub use error::SnapshotError;
pub use mirror::Mirror;
pub use pool::{Pool, check_support};
pub use set::{SnapshotName, VolumeSet};
pub use stream::StreamError;
