//! The only module that draws conclusions from the wording of the project's current messages. Both texts cross
//! processes that pass errors as strings. A test in `tests/tidy` keeps new code from doing the same.

use crate::backup::COMMAND_FAILED;

/// Splits the failure of a backup into its reason and the output of a command, a check or a hook, which may contain secrets.
#[must_use]
pub fn split_command_output(failure: &str) -> (&str, &str) {
    let start =
        [COMMAND_FAILED, "unhealthy", " is not ready", " is starting", " hook"].iter().filter_map(|words| failure.find(words)).min();
    let end = start.and_then(|start| Some(start + failure[start..].find(": ")?));
    end.map_or((failure, ""), |end| (&failure[..end], &failure[end + ": ".len()..]))
}

/// Returns the command and the exit code in the error of a build whose `RUN` instruction failed.
#[must_use]
pub fn failed_build_command(error: &str) -> Option<(&str, u8)> {
    let (step, code) = error.lines().next()?.rsplit_once(": it ended with exit code ")?;
    Some((step.split_once(": ")?.1.split_once(' ')?.1, code.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_a_command_is_split_from_its_failure() {
        let reason = format!("db: {COMMAND_FAILED} 1");
        assert_eq!(split_command_output(&format!("{reason}: password: hunter2")), (reason.as_str(), "password: hunter2"));
        assert_eq!(split_command_output("the bucket: not found"), ("the bucket: not found", ""));
    }
}
