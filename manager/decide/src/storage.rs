//! Images, and the operations on volumes and their backups.

pub mod backup;
pub mod images;
pub mod standby;
pub mod volume;
pub(crate) mod writers;
