//! Checks of the project's layout, dependencies and documentation.

mod docs;
mod edges;
mod failures;
mod layers;
mod paths;
mod shape;
mod stored;
mod tiers;
mod wording;
mod words;
