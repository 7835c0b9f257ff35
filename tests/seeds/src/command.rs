//! The command line of a simulator, which runs many seeds and prints a summary. The exit code is 1
//! if any check failed.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "this module prints the command's output")]

use std::process::ExitCode;
use std::time::Instant;

use crate::many::run_seeds;
use crate::{Config, Report, Simulator};

/// A run of at least this many seeds must trigger every fault class.
const MIN_SEEDS_FOR_COVERAGE: u64 = 50;

#[derive(Default)]
struct Arguments {
    seeds: u64,
    start: u64,
    config: Config,
    /// Whether to run each seed twice and compare the traces.
    twice: bool,
    #[cfg(feature = "bugs")]
    bug: Option<cluster_types::bug::Bug>,
}

impl Simulator {
    /// Parses the command line and runs the simulator.
    #[must_use]
    pub fn command(&self) -> ExitCode {
        let Some(arguments) = self.arguments(std::env::args().skip(1)) else {
            eprintln!("usage: {} {}", self.name, self.usage);
            return ExitCode::from(2);
        };
        let begun = Instant::now();
        let table = run_seeds(arguments.start..arguments.start + arguments.seeds, |seed| self.run_and_print(seed, &arguments));
        println!("{table}");
        println!("{:<24}{:>12.1}", "real seconds", begun.elapsed().as_secs_f64());
        let silent = table.unfired_faults();
        silent.iter().for_each(|word| println!("never fired: {word}"));
        ExitCode::from(u8::from(!table.failed.is_empty() || (arguments.seeds >= MIN_SEEDS_FOR_COVERAGE && !silent.is_empty())))
    }

    fn arguments(&self, mut words: impl Iterator<Item = String>) -> Option<Arguments> {
        let config = Config { seconds: self.seconds, aloud: false };
        let mut arguments = Arguments { seeds: 100, start: 1, config, ..Arguments::default() };
        while let Some(word) = words.next() {
            let mut number = || words.next()?.parse::<u64>().ok();
            match word.as_str() {
                word if !self.accepts_option(word) => return None,
                "--seeds" => arguments.seeds = number()?,
                "--start" => arguments.start = number()?,
                "--minutes" => arguments.config.seconds = number()? * 60,
                "--seconds" => arguments.config.seconds = number()?,
                "--trace" => arguments.config.aloud = true,
                "--twice" => arguments.twice = true,
                #[cfg(feature = "bugs")]
                "--bug" => arguments.bug = Some(crate::hunt::bug(&words.next()?)?),
                _ => return None,
            }
        }
        Some(arguments)
    }

    /// Accepts only the options in the usage message, because each simulator supports different
    /// ones.
    fn accepts_option(&self, word: &str) -> bool {
        self.usage.split(['[', ']', ' ']).any(|known| known == word)
    }

    /// Runs a seed, and immediately prints a violation or a difference between two runs.
    fn run_and_print(&self, seed: u64, arguments: &Arguments) -> Report {
        #[cfg(feature = "bugs")]
        cluster_types::bug::plant(arguments.bug);
        let live = || (self.run)(seed, arguments.config);
        let report = live();
        if arguments.twice && live().trace.hash() != report.trace.hash() {
            println!("seed {seed} produced a different trace on the second run");
        }
        if report.violation.is_some() {
            println!("{report}\n");
        }
        report
    }
}
