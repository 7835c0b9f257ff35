//! The flags shared by all list commands (format, IDs only, filters), and printing of lists to
//! stdout.

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use cluster_client::Failure;

use super::row::Row;
use super::sanitize::sanitize;
use super::table::table;
use super::template::{OutputFormat, parse_format};
use crate::print;

/// An output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable table
    #[default]
    Table,
    /// One JSON object per line, with Docker's keys
    Json,
}

/// The flags of a list command.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ListFlags {
    /// Output format: table, json, or a template such as '{{.Name}}'
    #[arg(long, value_parser = parse_format, default_value = "table", hide_default_value = true, env = "CLUSTER_FORMAT")]
    pub(crate) format: OutputFormat,
    /// Only show IDs
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Do not truncate the output
    #[arg(long)]
    pub(crate) no_trunc: bool,
    /// Filter the output, e.g. name=web. Repeat a key to match any of its values
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = cluster_client::spec::value::pair)]
    pub(crate) filter: Vec<(String, String)>,
}

impl ListFlags {
    /// Returns the filter values, grouped by key.
    pub(crate) fn filters(&self, known: &[&str]) -> Result<BTreeMap<&str, Vec<&str>>, Failure> {
        filters(&self.filter, known)
    }

    /// Returns whether the list is printed for people.
    pub(crate) fn is_table(&self) -> bool {
        !self.quiet && matches!(self.format, OutputFormat::Table)
    }

    /// Prints the list. On a terminal it is truncated to the terminal's width, unless `--no-trunc`
    /// is set.
    pub(crate) fn show<R: Row>(&self, rows: &[R]) -> Result<(), Failure> {
        if let (OutputFormat::Template(template), Some(row)) = (&self.format, rows.first()) {
            template.check(&row.json())?;
        }
        let width = terminal_size::terminal_size_of(std::io::stdout()).map(|(width, _)| usize::from(width.0));
        print::data(&self.text(rows, width.filter(|_| !self.no_trunc)))
    }

    /// Prints the rows that pass the filters. Each filter key selects rows by the JSON key of that name.
    pub(crate) fn show_matching<R: Row>(&self, mut rows: Vec<R>, keys: &[&str]) -> Result<(), Failure> {
        let filters = self.filters(keys)?;
        rows.retain(|row| filters.iter().all(|(key, values)| values.iter().any(|value| row.json()[super::row::capitalize(key)] == *value)));
        self.show(&rows)
    }

    /// Formats the list, at most `width` characters wide if possible.
    pub(crate) fn text<R: Row>(&self, rows: &[R], width: Option<usize>) -> String {
        if self.quiet {
            return rows.iter().map(|row| format!("{}\n", row.id())).collect();
        }
        match &self.format {
            OutputFormat::Json => rows.iter().map(|row| format!("{}\n", row.json())).collect(),
            OutputFormat::Template(template) => template.print(&rows.iter().map(Row::json).collect::<Vec<_>>()),
            OutputFormat::Table => self.table(rows, width),
        }
    }

    fn table<R: Row>(&self, rows: &[R], width: Option<usize>) -> String {
        let mut cells: Vec<Vec<String>> = rows.iter().map(|row| row.cells(self.no_trunc)).collect();
        if let (Some(width), Some(column)) = (width, R::HEADINGS.iter().position(|heading| *heading == R::ELASTIC)) {
            shrink_column(R::HEADINGS, &mut cells, column, width);
        }
        let shown = |(column, heading): &(usize, &&str)| {
            !R::OPTIONAL.contains(heading) || cells.iter().any(|row| row.get(*column).is_some_and(|cell| !cell.is_empty()))
        };
        let columns: Vec<usize> = R::HEADINGS.iter().enumerate().filter(shown).map(|(column, _)| column).collect();
        let headings: Vec<&str> = columns.iter().filter_map(|column| R::HEADINGS.get(*column).copied()).collect();
        let pick = |row: Vec<String>| columns.iter().filter_map(|column| row.get(*column).cloned()).collect();
        let text = table(&headings, &cells.into_iter().map(pick).collect::<Vec<_>>());
        // Each row is exactly one line, so its detail lines can be inserted after that line.
        let below = std::iter::once(Vec::new()).chain(rows.iter().map(|row| row.detail_lines(self.no_trunc)));
        let mut all = String::new();
        for (line, below) in text.lines().zip(below) {
            all.push_str(&format!("{line}\n"));
            below.iter().for_each(|line| all.push_str(&format!("{}\n", truncate(&sanitize(line), width.unwrap_or(usize::MAX)))));
        }
        all
    }
}

/// Groups filter values by key. An unknown key is a usage error.
pub(crate) fn filters<'f>(given: &'f [(String, String)], known: &[&str]) -> Result<BTreeMap<&'f str, Vec<&'f str>>, Failure> {
    let mut filters: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (key, value) in given {
        if !known.contains(&key.as_str()) {
            return Err(Failure::usage(format!("unknown filter `{key}`")).fix(format!("use one of: {}", known.join(", "))));
        }
        filters.entry(key).or_default().push(value);
    }
    Ok(filters)
}

/// The minimum width of the column that is truncated to fit the terminal (`Row::ELASTIC`).
const MIN_ELASTIC_WIDTH: usize = 20;

/// Truncates one column so that the table is at most `width` characters wide.
fn shrink_column(headings: &[&str], cells: &mut [Vec<String>], column: usize, width: usize) {
    let widest = |place: usize, heading: &str| {
        let cells = cells.iter().filter_map(|row| row.get(place)).map(|cell| cell.chars().count());
        cells.chain([heading.len()]).max().unwrap_or_default()
    };
    let others: usize =
        headings.iter().enumerate().filter(|(place, _)| *place != column).map(|(place, heading)| widest(place, heading) + 3).sum();
    let room = width.saturating_sub(others).max(MIN_ELASTIC_WIDTH);
    cells.iter_mut().filter_map(|row| row.get_mut(column)).for_each(|cell| *cell = truncate(cell, room));
}

/// Truncates `text` to `most` characters, ending with an ellipsis if it was too long.
fn truncate(text: &str, most: usize) -> String {
    if text.chars().count() <= most {
        return text.to_owned();
    }
    format!("{}…", text.chars().take(most.saturating_sub(1)).collect::<String>().trim_end())
}
