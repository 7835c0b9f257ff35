//! `cluster env`: keeps the variables of a stack in the cluster, so that a deploy needs no local `.env`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;

use clap::{Args, Subcommand};
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, variables};
use cluster_compose::{MAX_FILE_BYTES, read_env_file};
use cluster_types::release::Preview;

use super::service::message::MessageFlag;
use super::stack::deploy::follow;
use super::stack::files::failure;
use crate::project::Project;
use crate::render::output::ListFlags;
use crate::watch::WaitFlags;
use crate::{print, terminal};

/// Subcommands of `cluster env`.
#[derive(Debug, Subcommand)]
pub(crate) enum Env {
    /// Set variables, and update the services that use them
    Set(Set),
    /// Set the variables of an environment file
    Import(Import),
    /// List the variables, without their secret values
    #[command(visible_alias = "list")]
    Ls(Ls),
    /// Remove variables that no service uses
    #[command(visible_alias = "remove")]
    Rm(Rm),
}

/// The flags that select whose variables a command is about.
#[derive(Debug, Args)]
pub(crate) struct Owner {
    #[command(flatten)]
    project: Project,
    /// Use the variables that all previews of the stack get, instead of its own
    #[arg(long)]
    previews: bool,
}

/// Arguments of `cluster env set`.
#[derive(Debug, Args)]
#[command(after_help = "\
A value is secret unless it is plain. A secret one can be used in the environment, command, \
entrypoint, health check and hooks of a service.

Examples:
  # Read a value from standard input, which keeps it out of the shell's history
  cluster env set STRIPE_KEY -

  # Store a value that the Compose file uses in a route
  cluster env set -p staging --plain DOMAIN=staging.example.com")]
pub(crate) struct Set {
    /// NAME=VALUE, or NAME - to read the value from standard input
    #[arg(value_name = "VARIABLE", required = true)]
    words: Vec<String>,
    /// Store the values as plain text, which can be listed and used anywhere in the Compose file;
    /// `--plain=false` makes them secret again [default: as they are stored, or else secret]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    plain: Option<bool>,
    #[command(flatten)]
    how: Update,
}

/// Arguments of `cluster env import`.
#[derive(Debug, Args)]
#[command(after_help = "\
Variables that are not in the file stay as they are.

Examples:
  # Store .env, of which the Compose file uses two variables in a route and an image
  cluster env import --plain DOMAIN --plain TAG .env")]
pub(crate) struct Import {
    /// File with NAME=VALUE lines, or - for standard input
    #[arg(value_name = "FILE", default_value = ".env")]
    file: String,
    /// Store this variable as plain text, which can be listed and used anywhere in the Compose file
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    plain: Vec<String>,
    #[command(flatten)]
    how: Update,
}

/// The flags that `set` and `import` share.
#[derive(Debug, Args)]
struct Update {
    #[command(flatten)]
    owner: Owner,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    wait: WaitFlags,
}

/// Arguments of `cluster env ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    owner: Owner,
    #[command(flatten)]
    list: ListFlags,
}

/// Arguments of `cluster env rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Names of the variables
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    #[command(flatten)]
    owner: Owner,
}

impl Env {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Set(Set { words, plain, how }) => how.store(client, parse_values(&words, read_value)?, |_| plain).await,
            Self::Import(Import { file, plain, how }) => {
                let values = read_file(&file)?;
                if let Some(name) = plain.iter().find(|name| !values.contains_key(*name)) {
                    return Err(Failure::usage(format!("--plain names {name}, which is not in {file}")).note("Nothing was changed."));
                }
                how.store(client, values, |name| plain.iter().any(|it| it == name).then_some(true)).await
            }
            Self::Ls(Ls { owner, list }) => list.show_matching(variables::list(&client.allow_stale(), &owner.stack()?).await?, &["name"]),
            Self::Rm(Rm { names, owner }) => {
                variables::set(client, pb::SetVariablesRequest { stack: owner.stack()?, removed: names.clone(), ..Default::default() })
                    .await?;
                print::data(&(names.join("\n") + "\n"))
            }
        }
    }
}

impl Owner {
    fn stack(&self) -> Result<String, Failure> {
        self.project.name_or(None).map(|name| if self.previews { Preview::variables_of(&name) } else { name })
    }
}

impl Update {
    /// Stores values and waits for the services that use them. `is_plain` returns what the flags say about a name.
    async fn store(
        self,
        client: &Client,
        values: BTreeMap<String, String>,
        is_plain: impl Fn(&str) -> Option<bool>,
    ) -> Result<(), Failure> {
        let stack = self.owner.stack()?;
        let stored = variables::list(client, &stack).await?;
        let was_plain = BTreeSet::from_iter(stored.iter().filter(|it| it.0.value.is_some()).map(|it| &it.0.name));
        let plain = Vec::from_iter(values.keys().filter(|name| is_plain(name).unwrap_or(was_plain.contains(name))).cloned());
        let (values, message) = (values.into_iter().collect(), self.note.message);
        let request = pb::SetVariablesRequest { stack: stack.clone(), values, plain: plain.clone(), message, ..Default::default() };
        let (response, releases) = variables::set_everywhere(client, request).await?;
        let describe = |name: &String| if plain.contains(name) { format!("{name} (plain)") } else { name.clone() };
        print::status(&match response.changed.is_empty() {
            true => format!("ok  the variables of {stack} have these values already"),
            false => format!("stored for {stack}: {}", Vec::from_iter(response.changed.iter().map(describe)).join(", ")),
        });
        if !response.unused.is_empty() {
            print::status(&format!("note: the next deploy applies {}", response.unused.join(", ")));
        }
        let mut result = Ok(());
        for release in &releases {
            match follow(client, &release.stack, release, &self.wait).await {
                Err(failure) if failure.exit == Exit::Interrupted => return Err(failure),
                Err(failure) if result.is_err() => print::status(&format!("warning: {}", failure.what)),
                ended => result = result.and(ended),
            }
        }
        result
    }
}

/// Parses `NAME=VALUE` and `NAME -`. No error repeats a word, because it may be a secret.
fn parse_values(words: &[String], read: impl Fn(&str) -> Result<String, Failure>) -> Result<BTreeMap<String, String>, Failure> {
    if let [name, dash] = words
        && dash == "-"
        && !name.contains('=')
    {
        return Ok([(name.clone(), read(name)?)].into());
    }
    let pair = |(place, word): (usize, &String)| {
        let wrong = || {
            Failure::usage(format!("argument {} is not NAME=VALUE", place + 1))
                .fix("to read one value from standard input: cluster env set NAME -")
        };
        word.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())).ok_or_else(wrong)
    };
    words.iter().enumerate().map(pair).collect()
}

/// An empty input is more likely a failed command before the pipe than a wish to lose the value.
fn read_value(name: &str) -> Result<String, Failure> {
    let value = if terminal::stdin_is_terminal() { terminal::read_secret(&format!("{name}: "))? } else { terminal::read_stdin()? };
    let empty =
        || Failure::usage(format!("the input for {name} is empty")).fix(format!("to store an empty value: cluster env set {name}="));
    Some(value).filter(|value| !value.is_empty()).ok_or_else(empty)
}

fn read_file(path: &str) -> Result<BTreeMap<String, String>, Failure> {
    let mut bytes = Vec::new();
    let source: std::io::Result<Box<dyn std::io::Read>> =
        if path == "-" { Ok(Box::new(std::io::stdin())) } else { std::fs::File::open(path).map(|it| Box::new(it) as _) };
    source
        .and_then(|it| it.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| Failure::usage(format!("cannot read {path}: {error}")))?;
    let environment = std::env::vars_os().filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?))).collect();
    let mut values = read_env_file(path, &bytes, &environment).map_err(|problems| failure(&problems))?;
    // These select the files and the stack, so they are needed before the stored variables are known.
    for (name, _) in values.extract_if(.., |name, _| name.starts_with("COMPOSE_")) {
        print::status(&format!("note: {name} is not stored, because it configures the command itself; keep that line in .env"));
    }
    if values.is_empty() { Err(Failure::usage(format!("{path} has no variables")).note("Nothing was changed.")) } else { Ok(values) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_text_and_no_error_repeats_one() {
        let parse = |line: &str| parse_values(&Vec::from_iter(line.split(' ').map(str::to_owned)), |_| Ok("piped".to_owned()));
        assert_eq!(Vec::from_iter(parse("A=x=$y B=").unwrap().into_values()), ["x=$y", ""]);
        assert_eq!(parse("A -").unwrap()["A"], "piped");
        assert_eq!(parse("A=1 hunter2").unwrap_err().what, "argument 2 is not NAME=VALUE");
    }
}
