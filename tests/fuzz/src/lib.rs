//! Fuzz targets, one for each kind of untrusted input. A target panics if an invariant is violated.
//!
//! `tests/fuzz/run NAME` runs a target under libFuzzer. Its findings are kept in `corpus/NAME`, and
//! every test run replays them (`tests/replay.rs`).

#![expect(clippy::expect_used, reason = "a failed setup or a violated invariant must abort the run")]

mod compose;
mod dockerfile;
mod http1;
mod images;
mod log;
mod requests;
mod texts;

/// A function that tests one input.
pub type Target = Box<dyn Fn(&[u8])>;

/// A function that sets up a target.
type TargetConstructor = fn() -> Target;

/// The targets by name. Each name is also a directory in `corpus`.
const TARGETS: [(&str, TargetConstructor); 7] = [
    ("compose", compose::open),
    ("dockerfile", dockerfile::open),
    ("http1", http1::open),
    ("images", images::open),
    ("log", log::open),
    ("requests", requests::open),
    ("texts", texts::open),
];

/// Returns the names of all targets.
pub fn names() -> impl Iterator<Item = &'static str> {
    TARGETS.iter().map(|(name, _)| *name)
}

/// Sets up the target with this name, which can then test many inputs.
///
/// # Panics
/// Panics if there is no such target.
#[must_use]
pub fn target(name: &str) -> Target {
    let known = TARGETS.iter().find(|(known, _)| *known == name);
    known.expect("the name of a target, which is a directory in tests/fuzz/corpus").1()
}
