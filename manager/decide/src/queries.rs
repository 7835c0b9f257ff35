//! The questions about the state that several subjects ask. Each has its one answer here.

pub mod adopted_hosts;
pub mod adoptions;
pub mod backup_policy;
pub mod backups;
pub mod companions;
pub mod file_copies;
pub(crate) mod holds;
pub(crate) mod host_ties;
pub(crate) mod job_order;
pub mod job_work;
pub(crate) mod lifecycle;
pub(crate) mod lost_runs;
pub mod ownership;
pub(crate) mod parents;
pub mod releases;
pub(crate) mod replacements;
pub mod routes;
pub mod secret_values;
pub(crate) mod sharing;
pub mod standbys;
pub(crate) mod targets;
pub mod unproven;
pub mod users;
pub mod volumes;
