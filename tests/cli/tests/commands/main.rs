//! Tests of the commands' output, help texts and errors.

mod alerts;
mod events;
mod monitoring;
mod project;
mod reference;
mod scaling;
mod usage;
mod walk;
mod why;
