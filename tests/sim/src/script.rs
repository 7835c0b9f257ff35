//! Readable cluster scenarios: text files with commands, each followed by its outcome.
//!
//! They show how the planning code behaves, and make it easy to experiment. A script uses the real
//! state machine and planning passes, with agents that respond immediately, and has no faults or
//! randomness.
//!
//! `tests/scripts.rs` runs the files in `scripts/` and compares the outcomes. A line that starts
//! with `> ` is a command (see `script/command.rs`). The lines up to the next command or empty line
//! are its outcome. A line that starts with `#` is a comment.

mod agents;
mod command;
mod execute;
mod options;
mod scripted_cluster;
mod stack;
mod summary;

use self::command::Command;
use self::scripted_cluster::ScriptedCluster;

/// Runs a script, and returns it with each command's actual outcome. The result equals the input if
/// all recorded outcomes are still correct.
///
/// # Errors
///
/// Fails if a line is not a valid command, or the cluster never settles.
pub fn play(script: &str) -> Result<String, String> {
    let mut stage = ScriptedCluster::new();
    let mut lines: Vec<String> = Vec::new();
    let mut is_outcome = false;
    for (number, line) in (1..).zip(script.lines()) {
        if let Some(words) = line.strip_prefix("> ") {
            lines.push(line.to_owned());
            let outcome = words.parse::<Command>().and_then(|command| execute::execute(&mut stage, command));
            lines.extend(outcome.map_err(|error| format!("line {number}: {error}"))?);
            is_outcome = true;
        } else if line.trim().is_empty() || line.starts_with('#') {
            lines.push(line.to_owned());
            is_outcome = false;
        } else if !is_outcome {
            return Err(format!("line {number}: expected a command (`> tick`), the outcome of a command, or a comment (`# …`)"));
        }
    }
    Ok(lines.join("\n") + "\n")
}

#[cfg(test)]
mod tests;
