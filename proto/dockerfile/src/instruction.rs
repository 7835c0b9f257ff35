//! Parses one instruction into its flags and arguments. Variables are not expanded yet.

use crate::error::DockerfileError;
use crate::lexer::{Heredoc, Line};
use crate::limits::{MAX_FLAGS, MAX_SOURCES};
use crate::quote::redact_credentials;
use crate::words;

/// A parsed instruction and its location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instruction {
    /// The 1-based line on which the instruction starts.
    pub line: usize,
    /// The source text.
    pub text: String,
    /// The type and arguments of the instruction.
    pub kind: Kind,
}

impl Instruction {
    /// Returns true if the instruction affects the file system, and not only the image
    /// configuration.
    #[must_use]
    pub fn is_step(&self) -> bool {
        matches!(self.kind, Kind::Run(..) | Kind::Copy(_) | Kind::Workdir(_))
    }

    /// Returns the text to show in progress output, without the credentials of URLs.
    #[must_use]
    pub fn title(&self) -> String {
        redact_credentials(self.text.lines().next().unwrap_or_default())
    }
}

/// The type of an instruction, with its arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// `ARG`: build arguments that `--build-arg` can set, with their defaults.
    Arg(Vec<(String, Option<String>)>),
    /// `CMD`: the default command.
    Cmd(Command),
    /// `COPY` or `ADD`: copies files from the context, another stage, an image or a heredoc.
    Copy(CopyInstruction),
    /// `ENTRYPOINT`: the program that receives the command as its arguments.
    Entrypoint(Command),
    /// `ENV`: environment variables.
    Env(Vec<(String, String)>),
    /// `EXPOSE`: exposed ports.
    Expose(Vec<String>),
    /// `FROM`: starts a stage. Holds the base image, the stage name and the platform.
    From(String, Option<String>, Option<String>),
    /// `HEALTHCHECK`: the flags and the command. `None` disables the health check.
    Healthcheck(Vec<(String, String)>, Option<Command>),
    /// `LABEL`: image labels.
    Label(Vec<(String, String)>),
    /// `MAINTAINER`: the author.
    Maintainer(String),
    /// `ONBUILD`: an instruction to run in builds that are based on this image.
    Onbuild(String),
    /// `RUN`: a command to run during the build, with its flags and heredocs.
    Run(Vec<(String, String)>, Command, Vec<Heredoc>),
    /// `SHELL`: the shell for commands in shell form.
    Shell(Vec<String>),
    /// `STOPSIGNAL`: the signal that stops the container.
    Stopsignal(String),
    /// `USER`: the user that commands run as.
    User(String),
    /// `VOLUME`: mount points for volumes.
    Volume(Vec<String>),
    /// `WORKDIR`: the working directory.
    Workdir(String),
}

/// A command in exec form or shell form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// The exec form, such as `["a", "b"]`.
    Exec(Vec<String>),
    /// The shell form, such as `a b`.
    Shell(String),
}

/// A `COPY` or `ADD` instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyInstruction {
    /// Whether this is `ADD`, which also downloads URLs and extracts archives.
    pub is_add: bool,
    /// Flags such as `--chown=app`.
    pub flags: Vec<(String, String)>,
    /// The source paths, patterns or heredoc markers.
    pub sources: Vec<String>,
    /// The destination path.
    pub target: String,
    /// The files that are defined inline as heredocs.
    pub heredocs: Vec<Heredoc>,
}

pub(crate) const INSTRUCTION_NAMES: [&str; 18] = [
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

/// The flags that an instruction may repeat.
const REPEATABLE_FLAGS: [&str; 2] = ["exclude", "mount"];

/// Parses a logical line as an instruction.
pub(crate) fn parse(line: Line, escape: char) -> Result<Instruction, DockerfileError> {
    let (name, rest) = line.text.split_once(char::is_whitespace).unwrap_or((&line.text, ""));
    let (name, mut rest) = (name.to_ascii_uppercase(), rest.trim());
    if !INSTRUCTION_NAMES.contains(&name.as_str()) {
        return Err(DockerfileError::new(line.number, unknown_instruction(&name)));
    }
    let flags = flags(&name, &mut rest, escape).map_err(DockerfileError::at(line.number))?;
    let kind = kind(&name, flags, rest, line.heredocs, escape).map_err(DockerfileError::at(line.number))?;
    Ok(Instruction { line: line.number, text: line.text, kind })
}

fn kind(name: &str, flags: Vec<(String, String)>, rest: &str, heredocs: Vec<Heredoc>, escape: char) -> Result<Kind, String> {
    if rest.is_empty() {
        return Err(format!("{name} requires at least one argument"));
    }
    let flag = |name: &str| flags.iter().find(|(flag, _)| flag == name).map(|(_, value)| value.clone());
    Ok(match name {
        "ADD" | "COPY" => transfer(name == "ADD", flags, rest, heredocs, escape)?,
        "ARG" => Kind::Arg(words::split(rest, escape).into_iter().map(argument).collect::<Result<_, _>>()?),
        "CMD" => Kind::Cmd(command(rest)?),
        "ENTRYPOINT" => Kind::Entrypoint(command(rest)?),
        "ENV" => Kind::Env(pairs(rest, escape)?),
        "EXPOSE" => Kind::Expose(strings(rest)?),
        "FROM" => from(&words::split(rest, escape), flag("platform"))?,
        "HEALTHCHECK" => healthcheck(flags, rest)?,
        "LABEL" => Kind::Label(pairs(rest, escape)?),
        "MAINTAINER" => Kind::Maintainer(rest.to_owned()),
        "ONBUILD" => Kind::Onbuild(onbuild(rest, &heredocs)?),
        "RUN" => Kind::Run(flags, command(rest)?, heredocs),
        "SHELL" => match command(rest)? {
            Command::Exec(words) if !words.is_empty() => Kind::Shell(words),
            Command::Exec(_) | Command::Shell(_) => return Err("SHELL requires a JSON array, such as [\"/bin/sh\", \"-c\"]".to_owned()),
        },
        "STOPSIGNAL" => Kind::Stopsignal(rest.to_owned()),
        "USER" => Kind::User(rest.to_owned()),
        "VOLUME" => Kind::Volume(strings(rest)?),
        "WORKDIR" => Kind::Workdir(rest.to_owned()),
        other => return Err(unknown_instruction(other)),
    })
}

fn unknown_instruction(name: &str) -> String {
    // The edit distance is expensive for a long name, which cannot be a typo anyway.
    let candidates = INSTRUCTION_NAMES.into_iter().filter(|known| known.len().abs_diff(name.len()) <= 2);
    let nearest = candidates.map(|known| (strsim::damerau_levenshtein(known, name), known)).min();
    let meant = nearest.filter(|(steps, _)| *steps <= 2).map(|(_, known)| format!(": did you mean {known}?")).unwrap_or_default();
    format!("unknown instruction {name}{meant}")
}

/// Consumes the leading `--name=value` flags from `rest`. A flag without a value is `true`.
fn flags(instruction: &str, rest: &mut &str, escape: char) -> Result<Vec<(String, String)>, String> {
    let mut flags: Vec<(String, String)> = Vec::new();
    for word in words::split(rest, escape).into_iter().map_while(|word| word.strip_prefix("--")) {
        *rest = rest[word.len() + 2..].trim_start();
        if word.is_empty() {
            break;
        }
        let (name, value) = word.split_once('=').unwrap_or((word, "true"));
        // The flags of the first four instructions are checked together with their values.
        if !matches!((instruction, name), ("ADD" | "COPY" | "HEALTHCHECK" | "RUN", _) | ("FROM", "platform")) {
            return Err(format!("unknown flag for {instruction}: --{name}"));
        }
        if !REPEATABLE_FLAGS.contains(&name) && flags.iter().any(|(other, _)| other == name) {
            return Err(format!("duplicate flag specified: --{name}"));
        }
        if flags.len() == MAX_FLAGS {
            return Err(format!("{instruction} has more than {MAX_FLAGS} flags"));
        }
        flags.push((name.to_owned(), unquote(value).to_owned()));
    }
    Ok(flags)
}

/// Removes the quotes around a flag's value, unless they protect other quotes.
fn unquote(value: &str) -> &str {
    let inner = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    inner.filter(|inner| !inner.contains(['"', '\''])).unwrap_or(value)
}

/// Parses a JSON array as the exec form, and anything else as the shell form.
fn command(text: &str) -> Result<Command, String> {
    match serde_json::from_str::<Vec<serde_json::Value>>(text) {
        Err(_) => Ok(Command::Shell(text.to_owned())),
        Ok(values) => {
            let words = values.iter().map(|value| value.as_str().map(str::to_owned)).collect::<Option<Vec<_>>>();
            words.map(Command::Exec).ok_or_else(|| "a JSON array in an instruction may contain only strings".to_owned())
        }
    }
}

fn strings(text: &str) -> Result<Vec<String>, String> {
    match command(text)? {
        Command::Exec(words) => Ok(words),
        Command::Shell(text) => Ok(text.split_whitespace().map(str::to_owned).collect()),
    }
}

fn argument(word: &str) -> Result<(String, Option<String>), String> {
    match word.split_once('=') {
        Some(("", _)) => Err("ARG names can not be blank".to_owned()),
        Some((name, value)) => Ok((name.to_owned(), Some(value.to_owned()))),
        None => Ok((word.to_owned(), None)),
    }
}

/// Parses `A=1 B=2`, or the legacy form `A rest of the line`.
fn pairs(text: &str, escape: char) -> Result<Vec<(String, String)>, String> {
    let words = words::split(text, escape);
    if !words.first().is_some_and(|word| word.contains('=')) {
        let (name, value) = text.split_once(char::is_whitespace).ok_or_else(|| format!("{text} has no value: use {text}=VALUE"))?;
        return Ok(vec![(name.to_owned(), value.trim_start().to_owned())]);
    }
    let pair = |word: &&str| {
        let missing = || format!("missing = in \"{word}\": use NAME=VALUE, and quote values that contain spaces");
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
                return Err(format!(
                    "invalid stage name {name}: it must start with a letter and contain only letters, digits, `-`, `_` and `.`"
                ));
            }
            Ok(Kind::From((*image).to_owned(), Some(name), platform))
        }
        _ => Err("expected FROM IMAGE or FROM IMAGE AS NAME".to_owned()),
    }
}

fn healthcheck(flags: Vec<(String, String)>, rest: &str) -> Result<Kind, String> {
    let (word, rest) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    match word.to_ascii_uppercase().as_str() {
        "NONE" if rest.is_empty() => Ok(Kind::Healthcheck(flags, None)),
        "CMD" if !rest.trim().is_empty() => match command(rest.trim())? {
            Command::Exec(words) if words.is_empty() => Err("missing command after HEALTHCHECK CMD".to_owned()),
            command => Ok(Kind::Healthcheck(flags, Some(command))),
        },
        _ => Err("expected HEALTHCHECK CMD COMMAND or HEALTHCHECK NONE".to_owned()),
    }
}

fn onbuild(rest: &str, heredocs: &[Heredoc]) -> Result<String, String> {
    let name = rest.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
    match name.as_str() {
        "ONBUILD" | "FROM" | "MAINTAINER" => Err(format!("{name} is not allowed as an ONBUILD trigger")),
        _ => Ok(heredocs.iter().fold(rest.to_owned(), |text, heredoc| text + "\n" + &heredoc.raw)),
    }
}

fn transfer(is_add: bool, flags: Vec<(String, String)>, rest: &str, heredocs: Vec<Heredoc>, escape: char) -> Result<Kind, String> {
    let mut sources = match command(rest)? {
        Command::Exec(words) => words,
        Command::Shell(text) => words::split(&text, escape).into_iter().map(str::to_owned).collect(),
    };
    let name = if is_add { "ADD" } else { "COPY" };
    let target = sources.pop().filter(|_| !sources.is_empty()).ok_or_else(|| format!("{name} requires a source and a destination"))?;
    if sources.len() > MAX_SOURCES {
        return Err(format!("{name} has more than {MAX_SOURCES} sources: copy a directory, or use a wildcard"));
    }
    // As in Docker, an empty `--from` selects the build context.
    let flags = flags.into_iter().filter(|(flag, value)| flag != "from" || !value.is_empty()).collect();
    Ok(Kind::Copy(CopyInstruction { is_add, flags, sources, target, heredocs }))
}
