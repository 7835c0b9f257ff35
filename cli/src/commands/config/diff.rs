//! `cluster config diff`: compares a config with a file or with its previous version.

use std::path::PathBuf;

use clap::Args;
use cluster_client::{Client, Failure};
use similar::TextDiff;

use super::cat::{read, split_version};
use crate::commands::versioned_file::read_content;
use crate::print;

/// Arguments of `cluster config diff`.
#[derive(Debug, Args)]
pub(crate) struct Diff {
    /// Config name or ID. Append @N to select version N
    config: String,
    /// File to compare with, or - for standard input [default: the previous version]
    file: Option<PathBuf>,
}

impl Diff {
    /// Prints a unified diff from the old content to the new, or nothing if they are equal.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let client = &client.allow_stale();
        let (reference, number) = split_version(&self.config);
        let found = read(client, reference, number).await?;
        let label = |number: u64| format!("{reference}@{number}");
        let (old, new) = match self.file {
            Some(file) => ((label(found.number), found.data), (file.display().to_string(), read_content(&file)?)),
            None if found.number <= 1 => {
                return Err(Failure::usage(format!("{} is the first version; specify a file to compare it with", label(found.number))));
            }
            None => ((label(found.number - 1), read(client, reference, found.number - 1).await?.data), (label(found.number), found.data)),
        };
        let (before, after) = (String::from_utf8_lossy(&old.1), String::from_utf8_lossy(&new.1));
        let diff = TextDiff::from_lines(&*before, &*after);
        print::data(&diff.unified_diff().header(&old.0, &new.0).to_string())
    }
}
