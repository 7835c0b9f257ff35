//! What would happen after a change or a loss, found by running real passes on a copy of the state.

pub mod preview;
pub(crate) mod scratch;
pub mod what_if;
