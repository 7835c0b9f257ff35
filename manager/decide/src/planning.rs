//! What a user's request would change, decided before anything is proposed.

pub mod fields;
pub mod future_times;
pub mod influence;
pub mod moved_variables;
pub mod release;
pub mod resubmission;
pub mod revision;
pub mod rollout_report;
pub mod safety;
pub mod scope;
pub mod second_writers;
pub mod stack;
pub mod temporary_stack;
