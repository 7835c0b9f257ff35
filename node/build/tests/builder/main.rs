//! Tests of the image builder with real containers.

mod cache;
mod golden;
mod layers;
mod steps;
