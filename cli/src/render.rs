//! Output formatting: pure functions from data to text, covered by snapshot tests.

pub(crate) mod age;
pub(crate) mod color;
pub(crate) mod error;
pub(crate) mod output;
pub(crate) mod pretty;
pub(crate) mod preview;
pub(crate) mod quorum;
pub(crate) mod requests;
pub(crate) mod row;
pub(crate) mod sanitize;
pub(crate) mod stack;
pub(crate) mod table;
pub(crate) mod template;
pub(crate) mod what_if;
pub(crate) mod why;

#[cfg(test)]
pub(crate) mod tests;
