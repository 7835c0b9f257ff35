//! Evaluates the instructions of a stage: expands their variables, produces build steps and updates
//! the image configuration.

use std::collections::BTreeMap;

use crate::budget::{Budget, STRING_OVERHEAD, size_of_strings};
use crate::dockerfile::{Dockerfile, Options};
use crate::error::DockerfileError;
use crate::history;
use crate::image_config::{EmptyObject, ImageConfig};
use crate::instruction::{self, Command, CopyInstruction, Instruction, Kind};
use crate::lexer::{self, Heredoc};
use crate::limits::{self, MAX_COMMAND_BYTES, MAX_FILE_BYTES, MAX_PATH_BYTES};
use crate::network::{self, Network};
use crate::run_mount::{self, RunMount};
use crate::scope::Scope;
use crate::settings;
use crate::variables::{expand, expand_heredoc};

/// The default `PATH` of a stage that starts from scratch.
const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The predefined proxy arguments. Commands see them without an `ARG` declaration, and they are not
/// recorded in the image.
const PROXY_ARGS: [&str; 5] = ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"];
/// The approximate memory that a parsed instruction or a history entry needs besides its text.
const ENTRY_OVERHEAD: usize = 128;

/// The state of a stage during evaluation.
#[derive(Debug, Clone)]
pub struct StageState {
    /// The image configuration so far.
    pub settings: ImageConfig,
    /// The author from `MAINTAINER`.
    pub author: Option<String>,
    escape: char,
    budget: Budget,
    /// The approximate size of the history so far, which later stages inherit.
    history_bytes: usize,
    /// The index of each name in the environment of `settings`.
    env_positions: BTreeMap<String, usize>,
    /// The `--build-arg` values, which an `ARG` instruction brings into scope.
    given: BTreeMap<String, String>,
    globals: BTreeMap<String, String>,
    /// The declared build arguments. Their values are in `variables`.
    arguments: Scope,
    /// The variables visible to instructions and commands. If `ENV` and `ARG` set the same name,
    /// the later one wins.
    variables: Scope,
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
    pub run_mounts: Vec<RunMount>,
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
    /// Fails if a global build argument cannot be expanded, or a limit is exceeded.
    pub fn new(recipe: &Dockerfile, options: &Options, image: Option<ImageConfig>) -> Result<Self, DockerfileError> {
        let scratch = || ImageConfig { env: vec![DEFAULT_PATH.to_owned()], working_dir: "/".to_owned(), ..ImageConfig::default() };
        let settings = image.unwrap_or_else(scratch);
        let (mut variables, mut env_positions) = (Scope::default(), BTreeMap::new());
        for (position, entry) in settings.env.iter().enumerate() {
            env_positions.insert(entry.split('=').next().unwrap_or_default().to_owned(), position);
            if let Some((name, value)) = entry.split_once('=') {
                variables.set(name, value).map_err(DockerfileError::at(1))?;
            }
        }
        let state = Self {
            author: None,
            escape: recipe.escape,
            budget: recipe.budget.clone(),
            history_bytes: 0,
            env_positions,
            given: options.arguments.clone(),
            globals: recipe.globals(options)?,
            arguments: Scope::default(),
            variables,
            has_own_cmd: false,
            network: options.network,
            settings,
        };
        state.budget.spend(state.size()).map_err(DockerfileError::at(1))?;
        Ok(state)
    }

    /// Starts a stage that is based on this one. If the copy exceeds the limits, the new stage's
    /// [`Self::triggers`] and [`Self::evaluate`] fail.
    #[must_use]
    pub fn next_stage(&self) -> Self {
        self.budget.record(self.size());
        Self { has_own_cmd: false, ..self.clone() }
    }

    /// Returns the approximate memory that the state and the stage's history occupy.
    fn size(&self) -> usize {
        let arguments = self.given.iter().chain(&self.globals).flat_map(|(name, value)| [name, value]);
        let strings = size_of_strings(arguments.chain(self.env_positions.keys()).chain(&self.author));
        strings + self.settings.size() + self.variables.size() + self.arguments.size() + self.history_bytes
    }

    /// Removes and returns the base image's `ONBUILD` triggers, which run before the stage's own
    /// instructions.
    ///
    /// # Errors
    /// Fails if a trigger cannot be parsed, or a limit is exceeded.
    pub fn triggers(&mut self) -> Result<Vec<Instruction>, DockerfileError> {
        let triggers = std::mem::take(&mut self.settings.on_build);
        let size: usize = triggers.iter().map(String::len).sum();
        if size > MAX_FILE_BYTES {
            return Err(DockerfileError::new(1, format!("the ONBUILD triggers are larger than {} MiB", MAX_FILE_BYTES >> 20)));
        }
        // A word of one character takes two bytes of text, and becomes a string of its own.
        self.budget.spend(size * STRING_OVERHEAD / 2).map_err(DockerfileError::at(1))?;
        let mut instructions = Vec::new();
        for trigger in triggers {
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
        let evaluated = self.evaluate_kind(&instruction.kind).map_err(DockerfileError::at(instruction.line))?;
        let size = ENTRY_OVERHEAD + evaluated.history.as_ref().map_or(0, String::len);
        self.history_bytes += size;
        self.budget.spend(size).map_err(DockerfileError::at(instruction.line))?;
        Ok(evaluated)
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
            Kind::Maintainer(who) => {
                self.author = Some(who.clone());
                format!("MAINTAINER {who}")
            }
            Kind::Arg(arguments) => self.arg(arguments)?,
            Kind::Env(pairs) => self.env(pairs)?,
            Kind::Label(pairs) => {
                let pairs = self.pairs("LABEL", pairs)?;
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
            Kind::Healthcheck(flags, command) => {
                history::healthcheck(self.settings.healthcheck.insert(settings::healthcheck(flags, command.as_ref())?))
            }
            Kind::Shell(words) => {
                self.settings.shell.clone_from(words);
                history::listed("SHELL", words)
            }
            Kind::Stopsignal(signal) => {
                let signal = self.expand(signal)?;
                settings::check_signal(&signal)?;
                self.settings.stop_signal = Some(signal.clone());
                format!("STOPSIGNAL {signal}")
            }
            Kind::User(user) => {
                self.settings.user = self.expand(user)?;
                format!("USER {}", self.settings.user)
            }
            Kind::Volume(paths) => self.volume(paths)?,
        };
        Ok(EvaluatedInstruction { step: Step::ConfigOnly, history: Some(history) })
    }

    fn value(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }

    fn expand(&self, word: &str) -> Result<String, String> {
        expand(word, self.escape, &self.budget, &|name| self.value(name))
    }

    /// Expands key-value pairs. All pairs of an instruction see the values from before that
    /// instruction.
    fn pairs(&self, instruction: &str, pairs: &[(String, String)]) -> Result<Vec<(String, String)>, String> {
        if pairs.iter().any(|(name, _)| name.is_empty()) {
            return Err(format!("{instruction} names can not be blank"));
        }
        pairs.iter().map(|(name, value)| Ok((self.expand(name)?, self.expand(value)?))).collect()
    }

    fn arg(&mut self, arguments: &[(String, Option<String>)]) -> Result<String, String> {
        let mut known = Vec::new();
        for (name, usual) in arguments {
            let usual = usual.as_ref().map(|usual| self.expand(usual)).transpose()?;
            let value = self.given.get(name).cloned().or(usual).or_else(|| self.globals.get(name).cloned());
            self.budget.spend(size_of_strings(value.iter().chain([name])))?;
            self.arguments.set(name, "")?;
            if let Some(value) = &value {
                self.variables.set(name, value)?;
            }
            known.push((name.clone(), value));
        }
        Ok(history::arguments(&known))
    }

    fn env(&mut self, pairs: &[(String, String)]) -> Result<String, String> {
        let pairs = self.pairs("ENV", pairs)?;
        for (name, value) in &pairs {
            self.variables.set(name, value)?;
            let position = *self.env_positions.entry(name.clone()).or_insert(self.settings.env.len());
            let entry = format!("{name}={value}");
            match self.settings.env.get_mut(position) {
                Some(known) => *known = entry,
                None => self.settings.env.push(entry),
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
            let (range, protocol) = settings::ports(word)?;
            self.budget.spend(range.len() * ENTRY_OVERHEAD)?;
            all.extend(range.map(|port| format!("{port}/{protocol}")));
        }
        all.sort();
        self.settings.exposed_ports.extend(all.iter().map(|port| (port.clone(), EmptyObject {})));
        Ok(history::listed("EXPOSE", &all))
    }

    fn volume(&mut self, paths: &[String]) -> Result<String, String> {
        let paths = paths.iter().map(|path| self.expand(path)).collect::<Result<Vec<_>, _>>()?;
        if paths.iter().any(|path| path.trim().is_empty()) {
            return Err("VOLUME specified can not be an empty string".to_owned());
        }
        self.settings.volumes.extend(paths.iter().map(|path| (path.clone(), EmptyObject {})));
        Ok(history::listed("VOLUME", &paths))
    }

    fn workdir(&mut self, path: &str) -> Result<EvaluatedInstruction, String> {
        let path = self.expand(path)?;
        self.budget.spend(self.settings.working_dir.len())?;
        let whole = resolve_path(&self.settings.working_dir, &path)?;
        let shown = if path.starts_with('/') { path } else { whole.clone() };
        self.settings.working_dir.clone_from(&whole);
        Ok(EvaluatedInstruction { step: Step::Workdir(whole), history: Some(format!("WORKDIR {shown}")) })
    }

    fn run(&self, flags: &[(String, String)], command: &Command, heredocs: &[Heredoc]) -> Result<EvaluatedInstruction, String> {
        let read = |(_, text): &(String, String)| run_mount::parse(text, &self.settings.working_dir, &|word| self.expand(word));
        let network = network::from_run_flags(flags, self.network)?;
        let run_mounts: Vec<RunMount> = flags.iter().filter(|(flag, _)| flag == "mount").map(read).collect::<Result<_, _>>()?;
        let (command, script) = match (command, heredocs) {
            (Command::Shell(text), [only]) if text.starts_with("<<") && !text.contains(char::is_whitespace) => self.script(only),
            (Command::Shell(text), [_, ..]) => {
                let lines = heredocs.iter().map(|one| one.raw.as_str());
                (self.shell([text.as_str()].into_iter().chain(lines).collect::<Vec<_>>().join("\n")), None)
            }
            (command, _) => (self.command(command), None),
        };
        let known: Vec<_> = self.arguments.iter().map(|(name, _)| (name.clone(), self.value(name).unwrap_or_default())).collect();
        let history = history::run(&known, &command);
        let proxies: Vec<_> = self.given.iter().filter(|(name, _)| PROXY_ARGS.contains(&name.to_ascii_uppercase().as_str())).collect();
        let unseen = proxies.len();
        let env: Vec<String> = self.variables.iter().chain(proxies).map(|(name, value)| format!("{name}={value}")).collect();
        if env.iter().chain(&command).map(String::len).sum::<usize>() > MAX_COMMAND_BYTES {
            return Err(format!("the command and its environment are larger than {} MiB", MAX_COMMAND_BYTES >> 20));
        }
        // The builder keeps the path of every directory above a mount point.
        let mount_points = run_mounts.iter().filter_map(|mount| mount.target.as_ref()).map(|path| path.len() * path.matches('/').count());
        self.budget.spend(size_of_strings(env.iter().chain(self.given.keys())) + mount_points.sum::<usize>())?;
        Ok(EvaluatedInstruction { step: Step::Run(Run { command, env, unseen, network, run_mounts, script }), history: Some(history) })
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
            let text = one.has_variables.then(|| expand_heredoc(&one.content, self.escape, &self.budget, &|name| self.value(name)));
            Ok((one.name.clone(), text.transpose()?.unwrap_or_else(|| one.content.clone())))
        };
        let files = transfer.heredocs.iter().map(content).collect::<Result<Vec<_>, String>>()?;
        let history = history::transfer(transfer, owner.as_ref(), mode.as_ref(), &sources, &typed);
        let is_directory = typed.ends_with('/') || typed == "." || typed.ends_with("/.");
        let target = resolve_path(&self.settings.working_dir, &typed)?;
        let target = if is_directory && target != "/" { target + "/" } else { target };
        let sources = sources.into_iter().filter(|source| files.is_empty() || !source.starts_with("<<")).collect();
        let copy = Copy { transfer: transfer.clone(), sources, files, target, owner, mode };
        Ok(EvaluatedInstruction { step: Step::Copy(copy), history: Some(history) })
    }
}

/// Resolves `path` against `directory`, and removes `.`, `..` and repeated slashes.
pub(crate) fn resolve_path(directory: &str, path: &str) -> Result<String, String> {
    let from = if path.starts_with('/') { "" } else { directory };
    let mut parts: Vec<&str> = Vec::new();
    for part in from.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    let resolved = format!("/{}", parts.join("/"));
    if resolved.len() > MAX_PATH_BYTES {
        return Err(format!("the path {resolved} is longer than {MAX_PATH_BYTES} bytes"));
    }
    limits::check_depth(parts.len())?;
    Ok(resolved)
}
