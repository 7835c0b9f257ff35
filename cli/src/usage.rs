//! Reports command-line parse errors. Unknown commands and flags get our own suggestions, and all
//! other errors use clap's messages.

use std::process::ExitCode;

use clap::error::ErrorKind;
use cluster_client::Exit;

use crate::command_line::CommandLine;
use crate::suggest;

/// Prints the help, the version or the error, and returns the exit code.
pub(crate) fn report(error: &clap::Error) -> ExitCode {
    if let Some(failure) = suggest::explain_parse_error(&CommandLine::from_env(), error) {
        return crate::report_failure(&failure);
    }
    // Ignore write errors, such as a closed pipe.
    let _ = error.print();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => ExitCode::SUCCESS,
        _ => ExitCode::from(Exit::Usage.code()),
    }
}
