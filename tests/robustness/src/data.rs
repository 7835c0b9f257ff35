//! The scenario of data safety: a client writes numbered records to a database, and none may be lost.

mod advice;
pub(crate) mod client;
mod commands;
pub(crate) mod database;
mod disasters;
mod faults;
pub(crate) mod model;
mod observe;
pub(crate) mod plan;
pub(crate) mod run;
mod views;
