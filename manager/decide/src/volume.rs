//! Decisions about volumes: who uses them, where their data is, and what may happen to it. The
//! scheduler places new volumes, and [`crate::backup`] plans their backups.

pub(crate) mod file_copies;
pub mod moves;
pub mod stale_copies;
pub mod users;
