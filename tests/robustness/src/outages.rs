//! The scenario of outages: a stack is updated and broken while hosts fail, and the reported problems
//! must match what its clients experience.

mod clients;
mod commands;
mod ending;
mod model;
mod plan;
mod run;
mod sample;
mod stack;

pub(crate) use self::run::Run;
