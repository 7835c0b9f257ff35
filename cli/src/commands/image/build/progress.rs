//! Displays build progress, either as plain lines in BuildKit's format or as a live view with the
//! running steps below the finished ones.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::time::Duration;

use clap::ValueEnum;
use cluster_api::pb::{BuildEvent, BuildImageResponse};
use cluster_client::Failure;
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::json;

use crate::print;
use crate::render::sanitize::sanitize;

/// The type of progress output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Progress {
    /// Use tty on a terminal, and plain otherwise
    #[default]
    Auto,
    /// Print one line per event
    Plain,
    /// Show a live view of the running steps
    Tty,
    /// Print one JSON object per event to standard output
    Json,
}

/// Displays the progress of one build at a time.
pub(crate) enum ProgressPrinter {
    Quiet,
    Plain(PlainProgress),
    Live(LiveProgress),
    Json,
}

impl ProgressPrinter {
    pub(crate) fn new(how: Progress, quiet: bool) -> Self {
        let is_terminal = std::io::stderr().is_terminal() && std::env::var_os("TERM").is_some_and(|term| term != "dumb");
        match how {
            _ if quiet => Self::Quiet,
            Progress::Json => Self::Json,
            Progress::Tty => Self::Live(LiveProgress::default()),
            Progress::Auto if is_terminal => Self::Live(LiveProgress::default()),
            Progress::Auto | Progress::Plain => Self::Plain(PlainProgress::default()),
        }
    }

    pub(crate) fn is_json(&self) -> bool {
        matches!(self, Self::Json)
    }

    /// Displays one build event.
    pub(crate) fn event(&mut self, event: &BuildImageResponse) -> Result<(), Failure> {
        match self {
            Self::Quiet => {}
            Self::Plain(plain) => plain.lines(event).iter().for_each(|line| print::status(line)),
            Self::Live(live) => live.event(event),
            Self::Json => {
                let BuildImageResponse { step, line, milliseconds, .. } = event;
                let name = event.event().as_str_name().trim_start_matches("BUILD_EVENT_").to_lowercase();
                return print::data(&format!("{}\n", json!({ "step": step, "event": name, "text": line, "milliseconds": milliseconds })));
            }
        }
        Ok(())
    }

    /// Clears the live view from the terminal.
    pub(crate) fn close(&self) {
        if let Self::Live(live) = self {
            let _ = live.all.clear();
        }
    }
}

fn seconds(milliseconds: u64) -> String {
    format!("{:.1}s", Duration::from_millis(milliseconds).as_secs_f64())
}

/// Formats events as lines such as `#7 [stage 2/5] RUN …`, `#7 CACHED` and `#7 DONE 0.1s`.
#[derive(Debug, Default)]
pub(crate) struct PlainProgress {
    titles: BTreeMap<u32, String>,
    /// The step that printed the last line.
    last: u32,
}

impl PlainProgress {
    /// Returns the lines for an event. Repeats the step's title when the output switches between
    /// steps.
    fn lines(&mut self, event: &BuildImageResponse) -> Vec<String> {
        let BuildImageResponse { step, line, milliseconds, .. } = event;
        let mut lines = Vec::new();
        if self.last != *step {
            lines.extend((self.last != 0).then(String::new));
            lines.extend(self.titles.get(step).map(|title| format!("#{step} {title}")));
        }
        self.last = *step;
        match event.event() {
            BuildEvent::Began => {
                self.titles.insert(*step, line.clone());
                lines.push(format!("#{step} {line}"));
            }
            BuildEvent::Line | BuildEvent::Files | BuildEvent::Kept | BuildEvent::Accepted => lines.push(format!("#{step} {line}")),
            BuildEvent::Cached => lines.push(format!("#{step} CACHED")),
            BuildEvent::Done => lines.push(format!("#{step} DONE {}", seconds(*milliseconds))),
            BuildEvent::Failed => lines.push(format!("#{step} ERROR")),
        }
        lines
    }
}

/// A live view with one line per running step, showing its latest output.
#[derive(Debug)]
pub(crate) struct LiveProgress {
    all: MultiProgress,
    steps: BTreeMap<u32, (String, ProgressBar)>,
}

impl Default for LiveProgress {
    fn default() -> Self {
        Self { all: MultiProgress::with_draw_target(ProgressDrawTarget::stderr()), steps: BTreeMap::new() }
    }
}

impl LiveProgress {
    fn event(&mut self, event: &BuildImageResponse) {
        let BuildImageResponse { step, line, milliseconds, .. } = event;
        let end = match event.event() {
            BuildEvent::Began => {
                let title = sanitize(line).into_owned();
                let style = ProgressStyle::with_template("{spinner} {prefix}  {elapsed}  {wide_msg}")
                    .unwrap_or_else(|_| ProgressStyle::default_bar());
                let bar = self.all.add(ProgressBar::new_spinner().with_style(style).with_prefix(title.clone()));
                bar.enable_steady_tick(Duration::from_millis(100));
                self.steps.insert(*step, (title, bar));
                return;
            }
            BuildEvent::Line | BuildEvent::Files | BuildEvent::Kept | BuildEvent::Accepted => {
                if let Some((_, bar)) = self.steps.get(step) {
                    bar.set_message(sanitize(line).into_owned());
                }
                return;
            }
            BuildEvent::Cached => "cached".to_owned(),
            BuildEvent::Done => seconds(*milliseconds),
            BuildEvent::Failed => "failed".to_owned(),
        };
        if let Some((title, bar)) = self.steps.remove(step) {
            bar.finish_and_clear();
            let _ = self.all.println(format!("{title}  {end}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_output_matches_buildkit() {
        let event = |step, event: BuildEvent, line: &str| BuildImageResponse {
            step,
            event: event.into(),
            line: line.to_owned(),
            milliseconds: 1_260,
            ..Default::default()
        };
        let mut shown = PlainProgress::default();
        let lines: Vec<String> = [
            event(1, BuildEvent::Began, "[1/2] FROM a"),
            event(1, BuildEvent::Cached, ""),
            event(2, BuildEvent::Began, "[2/2] RUN make"),
            event(3, BuildEvent::Began, "[b 2/2] RUN b"),
            event(2, BuildEvent::Line, "hello"),
            event(2, BuildEvent::Done, ""),
        ]
        .iter()
        .flat_map(|event| shown.lines(event))
        .collect();
        let wanted = "#1 [1/2] FROM a\n#1 CACHED\n\n#2 [2/2] RUN make\n\n#3 [b 2/2] RUN b\n\n#2 [2/2] RUN make\n#2 hello\n#2 DONE 1.3s";
        assert_eq!(lines.join("\n"), wanted);
    }
}
