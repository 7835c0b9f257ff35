//! Tests of the commands' output, help texts and errors.

mod alerts;
mod events;
mod install_script;
mod monitoring;
mod project;
mod reference;
mod release_script;
mod scaling;
mod usage;
mod walk;
mod why;
