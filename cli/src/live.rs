//! A table that refreshes in place until the user interrupts it.

use std::time::Duration;

use cluster_client::{Exit, Failure, UsagePoller, UsageSample};

use crate::print;
use crate::render::sanitize::sanitize;

/// Redraws the table with a new sample every `period`.
pub(crate) async fn watch(mut look: UsagePoller<'_>, period: Duration, text: impl Fn(&UsageSample) -> String) -> Result<(), Failure> {
    let mut shown = String::new();
    loop {
        match look.next().await {
            Ok(usage_sample) => {
                shown = text(&usage_sample);
                redraw(&shown, &usage_sample.warnings)?;
            }
            // A new leader is usually elected quickly, so keep the last table and mark it as stale.
            Err(failure) if failure.exit == Exit::Unavailable => redraw(&shown, &[format!("showing stale data: {}", failure.what)])?,
            Err(failure) => return Err(failure),
        }
        tokio::time::sleep(period).await;
    }
}

/// Prints a sample's warnings about missing nodes. Call this after printing the table, so that the
/// user notices the warnings.
pub(crate) fn print_warnings(usage_sample: &UsageSample) {
    usage_sample.warnings.iter().for_each(|warning| print::status(&format!("warning: {warning}")));
}

/// Draws the table over the previous one.
fn redraw(table: &str, warnings: &[String]) -> Result<(), Failure> {
    let size = terminal_size::terminal_size_of(std::io::stdout());
    let (width, height) = size.map_or((usize::MAX, usize::MAX), |(width, height)| (width.0.into(), height.0.into()));
    // Move to the top left, overwrite each old line, and clear the rest of the screen.
    print::data(&format!("\x1b[H{}\x1b[K\n\x1b[J", fit_to_terminal(table, warnings, width, height).join("\x1b[K\n")))
}

/// Truncates the table to the terminal's size. The warnings and the number of omitted rows are
/// always included.
fn fit_to_terminal(table: &str, warnings: &[String], width: usize, height: usize) -> Vec<String> {
    let warnings = warnings.iter().map(|warning| format!("warning: {}", sanitize(warning)));
    // The last line is reserved for the cursor.
    let room = height.saturating_sub(warnings.len() + 1);
    let mut lines: Vec<String> = table.lines().map(str::to_owned).collect();
    if lines.len() > room {
        let left_out = lines.len() - room.saturating_sub(1);
        lines.truncate(room.saturating_sub(1));
        lines.push(format!("… {left_out} more"));
    }
    lines.into_iter().chain(warnings).map(|line| line.chars().take(width).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_truncated_to_the_terminal_size() {
        let warnings = ["w1 is not connected".to_owned()];
        assert_eq!(fit_to_terminal("NAME\nweb\napi\n", &warnings, 80, 5), ["NAME", "web", "api", "warning: w1 is not connected"]);
        assert_eq!(fit_to_terminal("NAME\nweb\napi\n", &[], 3, 3), ["NAM", "… 2"], "web and api do not fit");
    }
}
