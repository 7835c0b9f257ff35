//! Evaluates the instructions of a stage: expands their variables, produces build steps and updates
//! the image configuration.

use std::collections::BTreeMap;

use cluster_types::duration;

use crate::dockerfile::{Dockerfile, Options};
use crate::error::DockerfileError;
use crate::history;
use crate::image_config::{EmptyObject, Healthcheck, ImageConfig};
use crate::instruction::{self, Command, CopyInstruction, Instruction, Kind};
use crate::lexer::{self, Heredoc};
use crate::network::{self, Network};
use crate::run_mount::{self, RunMount};
use crate::variables::{expand, expand_heredoc};

/// The default `PATH` of a stage that starts from scratch.
const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The predefined proxy arguments. Commands see them without an `ARG` declaration, and they are not
/// recorded in the image.
const PROXY_ARGS: [&str; 5] = ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"];

/// The state of a stage during evaluation.
#[derive(Debug, Clone)]
pub struct StageState {
    /// The image configuration so far.
    pub settings: ImageConfig,
    escape: char,
    /// The `--build-arg` values, which an `ARG` instruction brings into scope.
    given: BTreeMap<String, String>,
    globals: BTreeMap<String, String>,
    arguments: Vec<String>,
    /// The variables visible to instructions and commands. If `ENV` and `ARG` set the same name,
    /// the later one wins.
    variables: Vec<(String, String)>,
    has_own_cmd: bool,
    network: Network,
}

/// The result of evaluating an instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EvaluatedInstruction {
    /// The step to execute.
    pub step: Step,
    /// The entry for the image history.
    pub history: Option<String>,
}

/// The effect of an instruction on the file system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Leaves the file system unchanged; only the image configuration changed.
    ConfigOnly,
    /// Runs a command.
    Run(Run),
    /// Copies files into the stage.
    Copy(Copy),
    /// Creates the working directory if it does not exist.
    Workdir(String),
}

/// An evaluated `RUN` instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The command line.
    pub command: Vec<String>,
    /// The environment, as `NAME=value` entries.
    pub env: Vec<String>,
    /// The number of proxy variables at the end of `env`. They are excluded from the image and the
    /// cache key.
    pub unseen: usize,
    /// The network mode.
    pub network: Network,
    /// The mounts.
    pub loans: Vec<RunMount>,
    /// The path and content of a heredoc script that must be available to the command.
    pub script: Option<(String, String)>,
}

/// An evaluated `COPY` or `ADD` instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Copy {
    /// The instruction, with its flags expanded.
    pub transfer: CopyInstruction,
    /// The source paths and patterns.
    pub sources: Vec<String>,
    /// The name and content of each heredoc file.
    pub files: Vec<(String, String)>,
    /// The absolute destination path. A trailing `/` marks a directory.
    pub target: String,
    /// The `--chown` value.
    pub owner: Option<String>,
    /// The `--chmod` value.
    pub mode: Option<String>,
}

impl StageState {
    /// Starts a stage from the configuration of a base image, or from scratch if `image` is `None`.
    ///
    /// # Errors
    /// Fails if a global build argument cannot be expanded.
    pub fn new(recipe: &Dockerfile, options: &Options, image: Option<ImageConfig>) -> Result<Self, DockerfileError> {
        let scratch = || ImageConfig { env: vec![DEFAULT_PATH.to_owned()], working_dir: "/".to_owned(), ..ImageConfig::default() };
        let settings = image.unwrap_or_else(scratch);
        let variables =
            settings.env.iter().filter_map(|pair| pair.split_once('=')).map(|(name, value)| (name.to_owned(), value.to_owned()));
        Ok(Self {
            escape: recipe.escape,
            given: options.arguments.clone(),
            globals: recipe.globals(options)?,
            arguments: Vec::new(),
            variables: variables.collect(),
            has_own_cmd: false,
            network: options.network,
            settings,
        })
    }

    /// Starts a stage that is based on this one.
    #[must_use]
    pub fn next_stage(&self) -> Self {
        Self { has_own_cmd: false, ..self.clone() }
    }

    /// Removes and returns the base image's `ONBUILD` triggers, which run before the stage's own
    /// instructions.
    ///
    /// # Errors
    /// Fails if a trigger cannot be parsed.
    pub fn triggers(&mut self) -> Result<Vec<Instruction>, DockerfileError> {
        let mut instructions = Vec::new();
        for trigger in std::mem::take(&mut self.settings.on_build) {
            for line in lexer::logical_lines(&trigger)?.0 {
                instructions.push(instruction::parse(line, self.escape)?);
            }
        }
        Ok(instructions)
    }

    /// Evaluates an instruction and updates the state.
    ///
    /// # Errors
    /// Fails if a variable cannot be expanded or a value is invalid.
    pub fn evaluate(&mut self, instruction: &Instruction) -> Result<EvaluatedInstruction, DockerfileError> {
        self.evaluate_kind(&instruction.kind).map_err(DockerfileError::at(instruction.line))
    }

    fn evaluate_kind(&mut self, kind: &Kind) -> Result<EvaluatedInstruction, String> {
        let history = match kind {
            Kind::Run(flags, command, heredocs) => return self.run(flags, command, heredocs),
            Kind::Copy(transfer) => return self.copy(transfer),
            Kind::Workdir(path) => return self.workdir(path),
            Kind::Onbuild(text) => {
                self.settings.on_build.push(text.clone());
                return Ok(EvaluatedInstruction { step: Step::ConfigOnly, history: None });
            }
            Kind::From(..) => return Err("FROM is not allowed inside a stage".to_owned()),
            Kind::Maintainer(who) => format!("MAINTAINER {who}"),
            Kind::Arg(arguments) => self.arg(arguments)?,
            Kind::Env(pairs) => self.env(pairs)?,
            Kind::Label(pairs) => {
                let pairs = self.pairs(pairs)?;
                self.settings.labels.extend(pairs.iter().cloned());
                history::pairs("LABEL", &pairs)
            }
            Kind::Cmd(command) => {
                (self.settings.cmd, self.has_own_cmd) = (self.command(command), true);
                history::quoted("CMD", &self.settings.cmd)
            }
            Kind::Entrypoint(command) => {
                self.settings.entrypoint = self.command(command);
                if !self.has_own_cmd {
                    self.settings.cmd.clear();
                }
                history::quoted("ENTRYPOINT", &self.settings.entrypoint)
            }
            Kind::Expose(ports) => self.expose(ports)?,
            Kind::Healthcheck(flags, command) => self.healthcheck(flags, command.as_ref())?,
            Kind::Shell(words) => {
                self.settings.shell.clone_from(words);
                history::listed("SHELL", words)
            }
            Kind::Stopsignal(signal) => {
                let signal = self.expand(signal)?;
                self.settings.stop_signal = Some(signal.clone());
                format!("STOPSIGNAL {signal}")
            }
            Kind::User(user) => {
                self.settings.user = self.expand(user)?;
                format!("USER {}", self.settings.user)
            }
            Kind::Volume(paths) => {
                let paths = paths.iter().map(|path| self.expand(path)).collect::<Result<Vec<_>, _>>()?;
                self.settings.volumes.extend(paths.iter().map(|path| (path.clone(), EmptyObject {})));
                history::listed("VOLUME", &paths)
            }
        };
        Ok(EvaluatedInstruction { step: Step::ConfigOnly, history: Some(history) })
    }

    fn value(&self, name: &str) -> Option<String> {
        self.variables.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone())
    }

    fn set(&mut self, name: &str, value: &str) {
        match self.variables.iter_mut().find(|(known, _)| known == name) {
            Some(known) => value.clone_into(&mut known.1),
            None => self.variables.push((name.to_owned(), value.to_owned())),
        }
    }

    fn expand(&self, word: &str) -> Result<String, String> {
        expand(word, self.escape, &|name| self.value(name))
    }

    /// Expands key-value pairs. All pairs of an instruction see the values from before that
    /// instruction.
    fn pairs(&self, pairs: &[(String, String)]) -> Result<Vec<(String, String)>, String> {
        pairs.iter().map(|(name, value)| Ok((self.expand(name)?, self.expand(value)?))).collect()
    }

    fn arg(&mut self, arguments: &[(String, Option<String>)]) -> Result<String, String> {
        let mut known = Vec::new();
        for (name, usual) in arguments {
            let usual = usual.as_ref().map(|usual| self.expand(usual)).transpose()?;
            let value = self.given.get(name).cloned().or(usual).or_else(|| self.globals.get(name).cloned());
            if !self.arguments.contains(name) {
                self.arguments.push(name.clone());
            }
            if let Some(value) = &value {
                self.set(name, value);
            }
            known.push((name.clone(), value));
        }
        Ok(history::arguments(&known))
    }

    fn env(&mut self, pairs: &[(String, String)]) -> Result<String, String> {
        let pairs = self.pairs(pairs)?;
        for (name, value) in &pairs {
            self.set(name, value);
            let (pair, is_it) = (format!("{name}={value}"), |known: &String| known.split('=').next() == Some(name));
            match self.settings.env.iter_mut().find(|known| is_it(known)) {
                Some(known) => *known = pair,
                None => self.settings.env.push(pair),
            }
        }
        Ok(history::pairs("ENV", &pairs))
    }

    /// Returns the command line, wrapping the shell form in the configured shell.
    fn command(&self, command: &Command) -> Vec<String> {
        match command {
            Command::Exec(words) => words.clone(),
            Command::Shell(text) => self.shell(text.clone()),
        }
    }

    fn shell(&self, text: String) -> Vec<String> {
        let usual = ["/bin/sh", "-c"].map(str::to_owned);
        let shell = if self.settings.shell.is_empty() { &usual[..] } else { &self.settings.shell };
        shell.iter().cloned().chain([text]).collect()
    }

    fn expose(&mut self, ports: &[String]) -> Result<String, String> {
        let text = ports.iter().map(|port| self.expand(port)).collect::<Result<Vec<_>, _>>()?.join(" ");
        let mut all = Vec::new();
        for word in text.split_whitespace() {
            let (range, protocol) = word.split_once('/').unwrap_or((word, "tcp"));
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let number = |text: &str| {
                text.parse::<u16>().map_err(|_| format!("invalid port {word}: expected a form such as 80, 80/udp or 8000-8010"))
            };
            all.extend((number(first)?..=number(last)?).map(|port| format!("{port}/{}", protocol.to_lowercase())));
        }
        all.sort();
        self.settings.exposed_ports.extend(all.iter().map(|port| (port.clone(), EmptyObject {})));
        Ok(history::listed("EXPOSE", &all))
    }

    fn healthcheck(&mut self, flags: &[(String, String)], command: Option<&Command>) -> Result<String, String> {
        let test = match command {
            None => vec!["NONE".to_owned()],
            Some(Command::Exec(words)) => [&["CMD".to_owned()], words.as_slice()].concat(),
            Some(Command::Shell(text)) => vec!["CMD-SHELL".to_owned(), text.clone()],
        };
        let mut check = Healthcheck { test, ..Healthcheck::default() };
        for (flag, value) in flags {
            let time = || {
                let time = duration::parse(value).map_err(|error| format!("--{flag}: {error}"))?;
                i64::try_from(time.as_nanos()).map_err(|_| format!("--{flag}: {value} is too long"))
            };
            match flag.as_str() {
                "interval" => check.interval = time()?,
                "timeout" => check.timeout = time()?,
                "start-period" => check.start_period = time()?,
                "start-interval" => check.start_interval = time()?,
                "retries" => check.retries = value.parse().map_err(|_| format!("--retries: {value} is not a number"))?,
                other => return Err(format!("unknown flag for HEALTHCHECK: --{other}")),
            }
        }
        let text = history::healthcheck(&check);
        self.settings.healthcheck = Some(check);
        Ok(text)
    }

    fn workdir(&mut self, path: &str) -> Result<EvaluatedInstruction, String> {
        let path = self.expand(path)?;
        let whole = resolve_path(&self.settings.working_dir, &path);
        let shown = if path.starts_with('/') { path } else { whole.clone() };
        self.settings.working_dir.clone_from(&whole);
        Ok(EvaluatedInstruction { step: Step::Workdir(whole), history: Some(format!("WORKDIR {shown}")) })
    }

    fn run(&self, flags: &[(String, String)], command: &Command, heredocs: &[Heredoc]) -> Result<EvaluatedInstruction, String> {
        let read = |(_, text): &(String, String)| run_mount::parse(text, &self.settings.working_dir, &|word| self.expand(word));
        let network = network::from_run_flags(flags, self.network)?;
        let loans = flags.iter().filter(|(flag, _)| flag == "mount").map(read).collect::<Result<_, _>>()?;
        let (command, script) = match (command, heredocs) {
            (Command::Shell(text), [only]) if text.starts_with("<<") && !text.contains(char::is_whitespace) => self.script(only),
            (Command::Shell(text), [_, ..]) => {
                let lines = heredocs.iter().map(|one| one.raw.as_str());
                (self.shell([text.as_str()].into_iter().chain(lines).collect::<Vec<_>>().join("\n")), None)
            }
            (command, _) => (self.command(command), None),
        };
        let known: Vec<_> = self.arguments.iter().map(|name| (name.clone(), self.value(name).unwrap_or_default())).collect();
        let history = history::run(&known, &command);
        let proxies: Vec<_> = self.given.iter().filter(|(name, _)| PROXY_ARGS.contains(&name.to_ascii_uppercase().as_str())).collect();
        let unseen = proxies.len();
        let env = self.variables.iter().map(|(name, value)| (name, value)).chain(proxies);
        let env = env.map(|(name, value)| format!("{name}={value}")).collect();
        Ok(EvaluatedInstruction { step: Step::Run(Run { command, env, unseen, network, loans, script }), history: Some(history) })
    }

    /// Returns the command for a heredoc. Normally, the content is passed directly to the shell. If
    /// it has a shebang line, it runs as a script file instead, and the file's path and content are
    /// returned too.
    fn script(&self, lines: &Heredoc) -> (Vec<String>, Option<(String, String)>) {
        if !lines.content.starts_with("#!") {
            return (self.shell(lines.content.clone()), None);
        }
        let path = format!("/dev/pipes/{}", lines.name);
        (self.shell(path.clone()), Some((path, lines.content.clone())))
    }

    fn copy(&self, transfer: &CopyInstruction) -> Result<EvaluatedInstruction, String> {
        // `from` is not expanded, because stage dependencies are resolved before variables have
        // values.
        let replaced =
            |(flag, value): &(String, String)| Ok((flag.clone(), if flag == "from" { value.clone() } else { self.expand(value)? }));
        let transfer = &CopyInstruction { flags: transfer.flags.iter().map(replaced).collect::<Result<_, String>>()?, ..transfer.clone() };
        let flag = |name: &str| transfer.flags.iter().find(|(flag, _)| flag == name).map(|(_, value)| value.clone());
        let (owner, mode) = (flag("chown"), flag("chmod"));
        let mut names = transfer.heredocs.iter().map(|one| format!("<<{}", one.name)).peekable();
        let source = |source: &String| match names.next_if(|_| source.starts_with("<<")) {
            Some(name) => Ok(name),
            None => self.expand(source),
        };
        let sources = transfer.sources.iter().map(source).collect::<Result<Vec<_>, _>>()?;
        let typed = self.expand(&transfer.target)?;
        let content = |one: &Heredoc| {
            let text = one.has_variables.then(|| expand_heredoc(&one.content, self.escape, &|name| self.value(name)));
            Ok((one.name.clone(), text.transpose()?.unwrap_or_else(|| one.content.clone())))
        };
        let files = transfer.heredocs.iter().map(content).collect::<Result<Vec<_>, String>>()?;
        let history = history::transfer(transfer, owner.as_ref(), mode.as_ref(), &sources, &typed);
        let is_directory = typed.ends_with('/') || typed == "." || typed.ends_with("/.");
        let target = resolve_path(&self.settings.working_dir, &typed);
        let target = if is_directory && target != "/" { target + "/" } else { target };
        let sources = sources.into_iter().filter(|source| files.is_empty() || !source.starts_with("<<")).collect();
        let copy = Copy { transfer: transfer.clone(), sources, files, target, owner, mode };
        Ok(EvaluatedInstruction { step: Step::Copy(copy), history: Some(history) })
    }
}

/// Resolves `path` against `directory`, and removes `.`, `..` and repeated slashes.
pub(crate) fn resolve_path(directory: &str, path: &str) -> String {
    let from = if path.starts_with('/') { "" } else { directory };
    let mut parts: Vec<&str> = Vec::new();
    for part in from.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}
