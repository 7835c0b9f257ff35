//! What users are told: problems, alerts and events.

pub mod alerts;
pub mod events;
