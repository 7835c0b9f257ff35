//! The only module that draws conclusions from the wording of the project's current messages. This text crosses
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
