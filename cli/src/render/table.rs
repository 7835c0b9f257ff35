//! Tables in Docker's style: upper-case headings, three spaces between columns and no borders.
//! Values are never truncated here.

use comfy_table::{ColumnConstraint, ContentArrangement, Table, presets};

use super::sanitize::sanitize;

/// Formats a table with a trailing newline. Without rows, only the headings are printed.
pub(crate) fn table(headings: &[&str], rows: &[Vec<String>]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(headings);
    for row in rows {
        table.add_row(row.iter().map(|cell| sanitize(cell).into_owned()));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 3));
        column.set_constraint(ColumnConstraint::ContentWidth);
    }
    let mut text = table.trim_fmt();
    text.push('\n');
    text
}
