//! Displays progress on stderr: a live progress bar per service on a terminal, and one line per
//! change otherwise.

use std::io::IsTerminal;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::progress::ProgressUpdate;
use crate::print;
use crate::render::age::format_elapsed;
use crate::render::color::Colors;
use crate::render::sanitize::sanitize;

/// How progress is shown.
#[derive(Debug, Clone)]
pub(crate) enum Screen {
    /// A progress bar for each service.
    Live(MultiProgress),
    /// One line for each change.
    Lines,
    /// No progress output, only warnings.
    Quiet,
}

/// Displays the progress of one service.
#[derive(Debug)]
pub(crate) struct ProgressReporter {
    screen: Screen,
    bar: Option<ProgressBar>,
}

impl Screen {
    /// Selects live output on a capable terminal, except in CI.
    pub(crate) fn choose(quiet: bool) -> Self {
        let set = |name, not: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty() && value != not);
        let dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
        match (quiet, std::io::stderr().is_terminal() && !dumb && !set("CI", "false")) {
            (true, _) => Self::Quiet,
            (false, true) => Self::Live(MultiProgress::with_draw_target(ProgressDrawTarget::stderr())),
            (false, false) => Self::Lines,
        }
    }

    /// Creates the reporter for one service.
    pub(crate) fn report(&self, name: &str) -> ProgressReporter {
        let bar = match self {
            Self::Live(all) => {
                let bar = all.add(ProgressBar::new(0).with_style(style()).with_prefix(sanitize(name).into_owned()));
                bar.enable_steady_tick(Duration::from_millis(100));
                Some(bar)
            }
            Self::Lines | Self::Quiet => None,
        };
        ProgressReporter { screen: self.clone(), bar }
    }

    /// Clears the progress bars.
    pub(crate) fn close(&self) {
        if let Self::Live(all) = self {
            let _ = all.clear();
        }
    }
}

fn style() -> ProgressStyle {
    let template = "{prefix}  [{bar:20}] {pos}/{len} {wide_msg}";
    ProgressStyle::with_template(template).map_or_else(|_| ProgressStyle::default_bar(), |style| style.progress_chars("## "))
}

impl ProgressReporter {
    /// Displays the result of a poll.
    pub(crate) fn step(&self, step: &ProgressUpdate) {
        step.warnings.iter().for_each(|warning| self.warn(warning));
        match (&self.screen, &self.bar) {
            (Screen::Live(_), Some(bar)) => {
                bar.set_length(step.goal);
                bar.set_position(step.running.min(step.goal));
                bar.set_message(format!("{}   {}", step.unit, sanitize(&step.now)));
            }
            (Screen::Lines, _) => step.lines.iter().for_each(|line| print::status(line)),
            (Screen::Live(_) | Screen::Quiet, _) => {}
        }
    }

    /// Prints a warning, even in quiet mode.
    fn warn(&self, warning: &str) {
        match &self.screen {
            Screen::Live(all) => all.suspend(|| print::status(warning)),
            Screen::Lines | Screen::Quiet => print::status(warning),
        }
    }

    /// Prints that the wait continues, if there is no progress bar.
    pub(crate) fn heartbeat(&self, name: &str, step: &ProgressUpdate, elapsed: Duration) {
        if matches!(self.screen, Screen::Lines) {
            print::status(&heartbeat(name, step, elapsed));
        }
    }

    /// Prints the final message and the optional next step.
    pub(crate) fn done(&self, text: &str, next: Option<&str>) {
        self.close();
        let next = next.map(|next| format!("\n    {}", sanitize(next))).unwrap_or_default();
        let line = format!("{}  {}{next}", Colors::stderr().success("ok"), sanitize(text));
        match &self.screen {
            Screen::Live(all) => all.suspend(|| print::raw_status(&line)),
            Screen::Lines => print::raw_status(&line),
            Screen::Quiet => {}
        }
    }

    /// Removes the progress bar.
    pub(crate) fn close(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

/// Formats a heartbeat, such as `web is still at 3/5 after 30 s: web.4 on n2: preparing`.
pub(super) fn heartbeat(name: &str, step: &ProgressUpdate, elapsed: Duration) -> String {
    let now = if step.now.is_empty() { String::new() } else { format!(": {}", step.now) };
    format!("{name} is still at {}/{} after {}{now}", step.running, step.goal, format_elapsed(elapsed))
}
