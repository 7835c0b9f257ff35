//! The scenario of standbys: a database changes its host in takeovers, drains and moves, and notes each write in a
//! ledger outside the cluster.

mod model;
mod plan;
mod run;

pub(crate) use self::run::Run;
