//! `cluster history` and `cluster stack history`: list the releases of a stack, and show what they changed.

use clap::Args;
use cluster_client::releases::{self, ReleaseView};
use cluster_client::{Client, Exit, Failure, rfc3339};
use cluster_types::Timestamp;

use super::table::stack_services;
use crate::print;
use crate::project::Project;
use crate::render::output::ListFlags;
use crate::render::row::{ReleaseRow, short_pin};
use crate::render::sanitize::sanitize;
use crate::render::stack as render;

/// Arguments of `cluster history`.
#[derive(Debug, Args)]
#[command(after_help = "\
The release that the stack runs is marked with *. For the layers of an image, see `cluster image history`.

Examples:
  # List the releases of the application in the current directory
  cluster history

  # Show what release 41 changed, and its result
  cluster history 41

  # Compare two releases of staging
  cluster history -p staging 38 41")]
pub(crate) struct History {
    /// One release to describe, or two to compare
    #[arg(value_name = "RELEASE", num_args = 0..=2, value_parser = clap::value_parser!(u64).range(1..))]
    numbers: Vec<u64>,
    #[command(flatten)]
    project: Project,
    #[command(flatten)]
    list: ListFlags,
}

/// Arguments of `cluster stack history`.
#[derive(Debug, Args)]
pub(crate) struct StackHistory {
    /// Name of the stack, as with -p
    #[arg(value_name = "STACK")]
    name: Option<String>,
    #[command(flatten)]
    project: Project,
    #[command(flatten)]
    list: ListFlags,
}

impl History {
    /// Prints the releases, or the differences that the numbers select.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (client, stack) = (&client.allow_stale(), self.project.name_or(None)?);
        let mut rows = rows(client, &stack).await?;
        let (from, to) = match self.numbers[..] {
            [] => return self.list.show_matching(rows, &["result", "by"]),
            [to] => (0, to),
            [from, to, ..] => (from, to),
        };
        let steps = releases::compare(client, &stack, (from, to), releases::Masked::Secrets).await?;
        rows.retain(|row| self.numbers.contains(&row.release.content.number));
        if !self.list.is_table() {
            return self.list.show(&rows);
        }
        let heading =
            rows.first().filter(|_| from == 0).map_or_else(|| format!("From release {from} to {to}:\n"), |row| describe(&row.release));
        print::data(&(heading + &if steps.is_empty() { "  no changes\n".to_owned() } else { render::steps(&steps) }))
    }
}

impl StackHistory {
    /// Prints the releases.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        self.list.show_matching(rows(&client.allow_stale(), &self.project.name_or(self.name)?).await?, &["result", "by"])
    }
}

/// Returns the releases of a stack, the newest first.
async fn rows(client: &Client, stack: &str) -> Result<Vec<ReleaseRow>, Failure> {
    let all = releases::list(client, stack).await?;
    if all.is_empty() && stack_services(client, stack).await?.is_empty() {
        return Err(Failure::new("E0401", format!("no stack has the name `{stack}`"))
            .exit(Exit::NotFound)
            .fix("list stacks: cluster stack ls"));
    }
    if all.is_empty() {
        print::status(&format!("note: {stack} gets its first release with the next deploy"));
    }
    let current = releases::current(&all);
    Ok(all.into_iter().rev().map(|release| ReleaseRow { is_current: current == Some(release.content.number), release }).collect())
}

fn describe(ReleaseView { created, author, content }: &ReleaseView) -> String {
    let probation = (content.probation_until_ms > 0).then(|| format!("until {}", rfc3339(Timestamp(content.probation_until_ms))));
    let facts = [
        ("Release", format!("{} of {}", content.number, content.stack)),
        ("Change", content.origin.clone()),
        ("Began", rfc3339(*created)),
        ("By", author.by.clone()),
        ("Commit", content.commit.clone()),
        ("Message", author.message.clone()),
        ("Result", content.state.clone()),
        ("Watched", probation.unwrap_or_default()),
        ("Failed", content.service.clone()),
        ("Reason", content.reason.clone()),
    ];
    let output = content.output.lines().map(|line| ("Output", line.to_owned()));
    let notes = content.notes.iter().map(|note| ("Note", note.clone()));
    let images = std::collections::BTreeMap::from_iter(&content.images)
        .into_iter()
        .map(|(name, image)| ("Image", format!("{name}: {}", short_pin(image))));
    let lines = facts.into_iter().chain(output).chain(notes).chain(images).filter(|(_, text)| !text.is_empty());
    lines.map(|(label, text)| format!("{:<9}{}\n", format!("{label}:"), sanitize(&text))).collect::<String>() + "\nChanges:\n"
}
