//! The scenario of adoptions: a database moves between Docker and the cluster while a client writes to it.

mod docker;
mod model;
mod plan;
mod run;

pub(crate) use self::run::Run;
