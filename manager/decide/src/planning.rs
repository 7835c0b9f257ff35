//! What a user's request would change, decided before anything is proposed.

pub mod future_times;
pub mod influence;
pub mod moved_variables;
pub mod preview;
pub mod release;
pub mod resubmission;
pub mod revision;
pub mod rollout_report;
pub mod scope;
pub(crate) mod scratch;
pub mod second_writers;
pub mod stack;
pub mod temporary_stack;
pub mod what_if;
