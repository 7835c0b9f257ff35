//! What a user's request would change, decided before anything is proposed.

pub mod influence;
pub mod preview;
pub mod resubmission;
pub mod revision;
pub(crate) mod scratch;
pub mod stack;
pub mod what_if;
