//! One instruction: its flags and what stands behind them, with variables not yet replaced.

use crate::problem::Problem;
use crate::text::{Heredoc, Line};
use crate::words;

/// An instruction with its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instruction {
    /// The line where it begins, from 1.
    pub line: usize,
    /// Its text.
    pub text: String,
    /// What it asks for.
    pub kind: Kind,
}

impl Instruction {
    /// Whether it works on the files, and not only on what the image says.
    #[must_use]
    pub fn is_step(&self) -> bool {
        matches!(self.kind, Kind::Run(..) | Kind::Copy(_) | Kind::Workdir(_))
    }
}

/// What an instruction asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// Names that `--build-arg` can set, with their defaults.
    Arg(Vec<(String, Option<String>)>),
    /// The command.
    Cmd(Command),
    /// Files of the context, another stage or image, or the text itself.
    Copy(Transfer),
    /// What the command is given to.
    Entrypoint(Command),
    /// Variables of the image.
    Env(Vec<(String, String)>),
    /// Ports.
    Expose(Vec<String>),
    /// The beginning of a stage: image, name, platform.
    From(String, Option<String>, Option<String>),
    /// Flags and command of the check; none takes it away.
    Healthcheck(Vec<(String, String)>, Option<Command>),
    /// Labels of the image.
    Label(Vec<(String, String)>),
    /// Who made it.
    Maintainer(String),
    /// An instruction for images made from this one.
    Onbuild(String),
    /// A command that is run now.
    Run(Vec<(String, String)>, Command, Vec<Heredoc>),
    /// What runs commands that are one text.
    Shell(Vec<String>),
    /// How it is asked to stop.
    Stopsignal(String),
    /// Who runs it.
    User(String),
    /// Paths that want a volume.
    Volume(Vec<String>),
    /// Where it runs.
    Workdir(String),
}

/// A command line, or a text for a shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// `["a", "b"]`
    Exec(Vec<String>),
    /// `a b`
    Shell(String),
}

/// `COPY` or `ADD`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transfer {
    /// `ADD` also fetches and unpacks.
    pub is_add: bool,
    /// `--chown=app` and the like.
    pub flags: Vec<(String, String)>,
    /// Paths, patterns, or words that stand for a heredoc.
    pub sources: Vec<String>,
    /// Where to.
    pub target: String,
    /// Files that stand in the Dockerfile.
    pub heredocs: Vec<Heredoc>,
}

const NAMES: [&str; 18] = [
    "ADD",
    "ARG",
    "CMD",
    "COPY",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "FROM",
    "HEALTHCHECK",
    "LABEL",
    "MAINTAINER",
    "ONBUILD",
    "RUN",
    "SHELL",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
];

/// Instructions that know flags.
const TAKE_FLAGS: [&str; 5] = ["ADD", "COPY", "FROM", "HEALTHCHECK", "RUN"];

/// Reads a line.
pub(crate) fn read(line: Line, escape: char) -> Result<Instruction, Problem> {
    let (name, rest) = line.text.split_once(char::is_whitespace).unwrap_or((&line.text, ""));
    let (name, mut rest) = (name.to_ascii_uppercase(), rest.trim());
    let flags = if TAKE_FLAGS.contains(&name.as_str()) { flags(&mut rest, escape) } else { Vec::new() };
    let kind = kind(&name, flags, rest, line.heredocs, escape).map_err(Problem::at(line.number))?;
    Ok(Instruction { line: line.number, text: line.text, kind })
}

fn kind(name: &str, flags: Vec<(String, String)>, rest: &str, heredocs: Vec<Heredoc>, escape: char) -> Result<Kind, String> {
    if rest.is_empty() && NAMES.contains(&name) {
        return Err(format!("{name} needs something behind it"));
    }
    let flag = |name: &str| flags.iter().find(|(flag, _)| flag == name).map(|(_, value)| value.clone());
    Ok(match name {
        "ADD" | "COPY" => transfer(name == "ADD", flags, rest, heredocs, escape)?,
        "ARG" => Kind::Arg(words::split(rest, escape).into_iter().map(argument).collect()),
        "CMD" => Kind::Cmd(command(rest)?),
        "ENTRYPOINT" => Kind::Entrypoint(command(rest)?),
        "ENV" => Kind::Env(pairs(rest, escape)?),
        "EXPOSE" => Kind::Expose(strings(rest)?),
        "FROM" => from(&words::split(rest, escape), flag("platform"))?,
        "HEALTHCHECK" => healthcheck(flags, rest)?,
        "LABEL" => Kind::Label(pairs(rest, escape)?),
        "MAINTAINER" => Kind::Maintainer(rest.to_owned()),
        "ONBUILD" => Kind::Onbuild(onbuild(rest)?),
        "RUN" => Kind::Run(flags, command(rest)?, heredocs),
        "SHELL" => match command(rest)? {
            Command::Exec(words) if !words.is_empty() => Kind::Shell(words),
            Command::Exec(_) | Command::Shell(_) => return Err("SHELL is written [\"program\", \"flag\"]".to_owned()),
        },
        "STOPSIGNAL" => Kind::Stopsignal(rest.to_owned()),
        "USER" => Kind::User(rest.to_owned()),
        "VOLUME" => Kind::Volume(strings(rest)?),
        "WORKDIR" => Kind::Workdir(rest.to_owned()),
        other => return Err(unknown(other)),
    })
}

fn unknown(name: &str) -> String {
    let nearest = NAMES.into_iter().map(|known| (strsim::damerau_levenshtein(known, name), known)).min();
    let meant = nearest.filter(|(steps, _)| *steps <= 2).map(|(_, known)| format!(": did you mean {known}?")).unwrap_or_default();
    format!("there is no instruction {name}{meant}")
}

/// `--name=value` before all else; one without a value is `true`.
fn flags(rest: &mut &str, escape: char) -> Vec<(String, String)> {
    let mut flags = Vec::new();
    while let Some(word) = words::split(rest, escape).first().and_then(|word| word.strip_prefix("--")) {
        *rest = rest[word.len() + 2..].trim_start();
        if word.is_empty() {
            break;
        }
        let (name, value) = word.split_once('=').unwrap_or((word, "true"));
        flags.push((name.to_owned(), value.to_owned()));
    }
    flags
}

/// An array of JSON is a command line, all else is for a shell.
fn command(text: &str) -> Result<Command, String> {
    match serde_json::from_str::<Vec<serde_json::Value>>(text) {
        Err(_) => Ok(Command::Shell(text.to_owned())),
        Ok(values) => {
            let words = values.iter().map(|value| value.as_str().map(str::to_owned)).collect::<Option<Vec<_>>>();
            words.map(Command::Exec).ok_or_else(|| "an array of a command has strings alone".to_owned())
        }
    }
}

fn strings(text: &str) -> Result<Vec<String>, String> {
    match command(text)? {
        Command::Exec(words) => Ok(words),
        Command::Shell(text) => Ok(text.split_whitespace().map(str::to_owned).collect()),
    }
}

fn argument(word: &str) -> (String, Option<String>) {
    word.split_once('=').map_or_else(|| (word.to_owned(), None), |(name, value)| (name.to_owned(), Some(value.to_owned())))
}

/// `A=1 B=2`, or of old `A all the rest`.
fn pairs(text: &str, escape: char) -> Result<Vec<(String, String)>, String> {
    let words = words::split(text, escape);
    if !words[0].contains('=') {
        let (name, value) = text.split_once(char::is_whitespace).ok_or_else(|| format!("{text} has no value: write {text}=VALUE"))?;
        return Ok(vec![(name.to_owned(), value.trim_start().to_owned())]);
    }
    let pair = |word: &&str| {
        let missing = || format!("\"{word}\" has no =: write NAME=VALUE, and quotes around a value with blanks");
        word.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())).ok_or_else(missing)
    };
    words.iter().map(pair).collect()
}

fn from(words: &[&str], platform: Option<String>) -> Result<Kind, String> {
    match words {
        [image] => Ok(Kind::From((*image).to_owned(), None, platform)),
        [image, between, name] if between.eq_ignore_ascii_case("as") => {
            let name = name.to_ascii_lowercase();
            let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_.".contains(c);
            if !name.starts_with(|c: char| c.is_ascii_lowercase()) || !name.chars().all(is_plain) {
                return Err(format!("a stage cannot be called {name}: begin with a letter, and use letters, digits and - _ ."));
            }
            Ok(Kind::From((*image).to_owned(), Some(name), platform))
        }
        _ => Err("FROM is written FROM IMAGE, or FROM IMAGE AS NAME".to_owned()),
    }
}

fn healthcheck(flags: Vec<(String, String)>, rest: &str) -> Result<Kind, String> {
    let (word, rest) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    match word.to_ascii_uppercase().as_str() {
        "NONE" if rest.is_empty() => Ok(Kind::Healthcheck(flags, None)),
        "CMD" if !rest.trim().is_empty() => Ok(Kind::Healthcheck(flags, Some(command(rest.trim())?))),
        _ => Err("HEALTHCHECK is written HEALTHCHECK CMD COMMAND, or HEALTHCHECK NONE".to_owned()),
    }
}

fn onbuild(rest: &str) -> Result<String, String> {
    let name = rest.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
    match name.as_str() {
        "ONBUILD" | "FROM" | "MAINTAINER" => Err(format!("{name} cannot stand behind ONBUILD")),
        _ => Ok(rest.to_owned()),
    }
}

fn transfer(is_add: bool, flags: Vec<(String, String)>, rest: &str, heredocs: Vec<Heredoc>, escape: char) -> Result<Kind, String> {
    let mut sources = match command(rest)? {
        Command::Exec(words) => words,
        Command::Shell(text) => words::split(&text, escape).into_iter().map(str::to_owned).collect(),
    };
    let name = if is_add { "ADD" } else { "COPY" };
    let target = sources.pop().filter(|_| !sources.is_empty()).ok_or_else(|| format!("{name} needs a source and a target"))?;
    Ok(Kind::Copy(Transfer { is_add, flags, sources, target, heredocs }))
}
