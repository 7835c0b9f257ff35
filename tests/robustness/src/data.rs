//! The scenario of data safety: a client writes numbered records to a database, and none may be lost.

mod advice;
mod client;
mod commands;
mod database;
mod disasters;
mod disks;
mod faults;
mod model;
mod observe;
mod plan;
mod run;
mod views;

pub(crate) use self::client::Client;
pub(crate) use self::database::PORT;
pub(crate) use self::model::{Records, Response};
pub(crate) use self::run::Run;
