//! An editable command line. A suggested correction is run through the real parser, so that only
//! valid commands are proposed to the user.

use std::fmt;

use clap::error::ErrorKind;
use clap::{Command, CommandFactory, Parser};
use cluster_client::Failure;

use crate::arguments::Arguments;

/// The arguments after the program name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CommandLine(pub(crate) Vec<String>);

/// The result of parsing a command line.
pub(crate) enum ParseOutcome {
    /// The command line is valid.
    Valid,
    /// The command line parses, but uses an unsupported feature.
    Unsupported(Failure),
    /// The command line does not parse.
    Invalid(Box<clap::Error>),
}

impl CommandLine {
    /// Returns the command line of this process.
    pub(crate) fn from_env() -> Self {
        Self(std::env::args().skip(1).collect())
    }

    /// Returns the indexes of the arguments that may name a command or subcommand. Global options
    /// are skipped, and the search stops at the command's first flag.
    pub(crate) fn word_positions(&self) -> Vec<usize> {
        let mut places = Vec::new();
        let mut arguments = self.0.iter().enumerate();
        while let Some((place, argument)) = arguments.next() {
            match argument.as_str() {
                "-H" | "--host" | "--context" | "--identity" => drop(arguments.next()),
                flag if flag.starts_with('-') && places.is_empty() => {}
                flag if flag.starts_with('-') => break,
                _ => places.push(place),
            }
        }
        places
    }

    /// Returns the arguments that may name a command.
    pub(crate) fn words(&self) -> Vec<&str> {
        self.word_positions().into_iter().filter_map(|place| self.0.get(place)).map(String::as_str).collect()
    }

    /// Returns the deepest command that the leading words name, and its path.
    pub(crate) fn command(&self) -> (Command, Vec<String>) {
        let mut command = Arguments::command();
        command.build();
        let mut path = Vec::new();
        for word in self.words() {
            let Some(next) = command.find_subcommand(word).cloned() else { break };
            path.push(next.get_name().to_owned());
            command = next;
        }
        (command, path)
    }

    /// Replaces the first `count` command words with `path`. All other arguments keep their order.
    pub(crate) fn with_command(&self, count: usize, path: &[&str]) -> Self {
        let places = self.word_positions();
        let gone = places.get(..count).unwrap_or(&places);
        let at = gone.first().copied().unwrap_or(0);
        let mut line = Vec::with_capacity(self.0.len() + path.len());
        for (place, argument) in self.0.iter().enumerate() {
            if place == at {
                line.extend(path.iter().map(|word| (*word).to_owned()));
            }
            if !gone.contains(&place) {
                line.push(argument.clone());
            }
        }
        Self(line)
    }

    /// Renames a flag, keeping any value after `=`.
    pub(crate) fn with_flag(&self, old: &str, new: &str) -> Self {
        let is_old = |argument: &str| argument.strip_prefix(old).filter(|rest| rest.is_empty() || rest.starts_with('=')).map(str::to_owned);
        Self(self.0.iter().map(|argument| is_old(argument).map_or_else(|| argument.clone(), |rest| format!("{new}{rest}"))).collect())
    }

    /// Adds an option to the command. It must precede `--`, after which everything is an operand.
    pub(crate) fn with_option(mut self, option: &str) -> Self {
        let end = self.0.iter().position(|argument| argument == "--").unwrap_or(self.0.len());
        self.0.insert(end, option.to_owned());
        self
    }

    /// Runs the command line through the parser.
    pub(crate) fn validate(&self) -> ParseOutcome {
        match Arguments::try_parse_from(std::iter::once("cluster").chain(self.0.iter().map(String::as_str))) {
            Ok(arguments) => arguments.check().map_or_else(ParseOutcome::Unsupported, |()| ParseOutcome::Valid),
            Err(error) if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) => ParseOutcome::Valid,
            Err(error) => ParseOutcome::Invalid(Box::new(error)),
        }
    }
}

/// Formats the command line with shell quoting.
impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cluster")?;
        for argument in &self.0 {
            let plain = !argument.is_empty() && argument.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=,@%+".contains(c));
            if plain { write!(f, " {argument}") } else { write!(f, " '{}'", argument.replace('\'', r"'\''")) }?;
        }
        Ok(())
    }
}
