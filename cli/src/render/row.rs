//! Rows of list output: the table columns of each resource, and its JSON object with the Docker
//! client's keys.

mod alert;
mod backup;
mod certificate;
mod context;
mod disk;
#[cfg(feature = "node")]
mod docker_client;
mod history;
mod image;
mod image_history;
mod login;
mod network;
mod node;
mod ports;
mod revision;
mod route;
mod service;
mod stack;
mod task;
mod token;
mod usage;
mod versioned_file;
mod volume;

pub(crate) use context::ContextRow;
pub(crate) use disk::{DiskItemRow, DiskSummaryRow};
pub(crate) use history::{RouteHistoryRow, UsageHistoryRow};
pub(crate) use image::ImageRow;
pub(crate) use image_history::ImageHistoryRow;
pub(crate) use login::LoginRow;
pub(crate) use node::{availability as node_availability, state as node_state};
pub(crate) use ports::ports;
pub(crate) use revision::{RevisionRow, scaled, short_pin};
pub(crate) use route::RouteRow;
pub(crate) use service::{ServiceRow, state as service_state};
pub(crate) use stack::{ReleaseRow, StackRow};
pub(crate) use task::TaskRow;
pub(crate) use usage::{StatsRow, UsageRow};

/// An item that can be printed in a list.
pub(crate) trait Row {
    /// The column headings.
    const HEADINGS: &'static [&'static str];

    /// The headings of columns that are omitted when they are empty in every row.
    const OPTIONAL: &'static [&'static str] = &[];

    /// The heading of the column that is truncated when the terminal is too narrow.
    const ELASTIC: &'static str = "";

    /// Returns the full ID.
    fn id(&self) -> String;

    /// Returns the table cells.
    fn cells(&self, no_trunc: bool) -> Vec<String>;

    /// Returns the JSON object. IDs are not truncated.
    fn json(&self) -> serde_json::Value;

    /// Returns extra lines to print below the row in a table.
    fn detail_lines(&self, _no_trunc: bool) -> Vec<String> {
        Vec::new()
    }
}

/// Truncates an ID for display in a table.
fn short_id(id: &str, no_trunc: bool) -> String {
    if no_trunc { id.to_owned() } else { id.chars().take(12).collect() }
}

/// Capitalizes the first letter, as Docker does for states.
pub(crate) fn capitalize(word: &str) -> String {
    let mut characters = word.chars();
    characters.next().map(|first| first.to_uppercase().chain(characters).collect()).unwrap_or_default()
}
