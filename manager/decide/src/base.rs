//! What all subjects build on: the draft of a pass, and small rules about single objects.

pub(crate) mod age;
pub(crate) mod cadence;
pub mod constraint;
pub mod cron;
pub mod dirty;
pub(crate) mod draft;
pub mod evidence;
pub mod measurements;
pub(crate) mod merge_join;
pub(crate) mod node_loss;
pub mod plan;
pub(crate) mod pools;
pub(crate) mod slots;
pub mod stack_objects;
pub(crate) mod stale;
pub(crate) mod stop_timeout;
pub(crate) mod template;
