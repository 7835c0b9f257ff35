//! Operations on volumes: moves, imports, renames, and the comparison with the directories on the nodes. The
//! scheduler places new volumes, and [`crate::storage::backup`] plans their backups.

pub mod generations;
pub mod inventory;
pub mod marks;
pub mod moves;
pub mod renames;
pub mod rollbacks;
pub mod stale_copies;
pub mod surveys;

#[cfg(test)]
mod tests;
