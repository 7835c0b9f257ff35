//! Parses a Dockerfile into stages and determines which stages a build needs.

use std::collections::{BTreeMap, BTreeSet};

use crate::budget::{Budget, size_of_strings};
use crate::error::DockerfileError;
use crate::instruction::{self, CopyInstruction, Instruction, Kind};
use crate::lexer;
use crate::limits::{MAX_PATH_BYTES, MAX_STAGES};
use crate::network::Network;
use crate::run_mount;
use crate::variables::expand;

/// A parsed Dockerfile. It serves one build, because all evaluations of it count toward the same
/// [limits](crate::limits).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dockerfile {
    /// The stages, in file order.
    pub stages: Vec<Stage>,
    pub(crate) escape: char,
    pub(crate) budget: Budget,
    /// The global `ARG` declarations, which precede the first stage, each with its line.
    arguments: Vec<(usize, String, Option<String>)>,
    /// The image that provides each named build context.
    contexts: BTreeMap<String, String>,
}

/// A build stage: a `FROM` and the instructions that follow it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stage {
    /// The line of the `FROM` instruction.
    pub line: usize,
    /// The name of the stage, in lowercase.
    pub name: Option<String>,
    /// The instructions after `FROM`.
    pub instructions: Vec<Instruction>,
    image: String,
    platform: Option<String>,
}

/// The base of a stage, or the source that `--from` names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Base {
    /// An empty file system (`FROM scratch`).
    Scratch,
    /// An earlier stage, by index.
    Stage(usize),
    /// An image, by reference.
    Image(String),
}

/// The options of a build.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Options {
    /// The `--build-arg` values.
    pub arguments: BTreeMap<String, String>,
    /// The `--target` stage, or `None` for the last stage.
    pub target: Option<String>,
    /// The architecture under its OCI name, such as `amd64`.
    pub architecture: String,
    /// The network mode for `RUN` instructions that do not set one.
    pub network: Network,
}

impl Dockerfile {
    /// Parses a Dockerfile.
    ///
    /// # Errors
    /// Returns the first syntax error.
    pub fn parse(source: &str) -> Result<Self, DockerfileError> {
        let (lines, escape) = lexer::logical_lines(source)?;
        let mut recipe = Self { stages: Vec::new(), escape, budget: Budget::default(), arguments: Vec::new(), contexts: BTreeMap::new() };
        for line in lines {
            let instruction = instruction::parse(line, escape)?;
            if matches!(instruction.kind, Kind::From(..)) && recipe.stages.len() == MAX_STAGES {
                return Err(DockerfileError::new(instruction.line, format!("the Dockerfile has more than {MAX_STAGES} stages")));
            }
            match (instruction.kind, recipe.stages.last_mut()) {
                (Kind::From(image, name, platform), _) => {
                    recipe.stages.push(Stage { line: instruction.line, name, instructions: Vec::new(), image, platform });
                }
                (Kind::Arg(arguments), None) => {
                    recipe.arguments.extend(arguments.into_iter().map(|(name, default)| (instruction.line, name, default)));
                }
                (_, None) => {
                    return Err(DockerfileError {
                        line: instruction.line,
                        what: "the first instruction must be FROM; only ARG may precede it".to_owned(),
                    });
                }
                (kind, Some(stage)) => stage.instructions.push(Instruction { kind, ..instruction }),
            }
        }
        if recipe.stages.is_empty() {
            return Err(DockerfileError { line: 1, what: "the Dockerfile has no FROM instruction".to_owned() });
        }
        Ok(recipe)
    }

    /// Adds named build contexts, each with the image that provides it. A context replaces any stage
    /// or image of that name in `FROM` and `--from`.
    #[must_use]
    pub fn with_contexts<'a>(mut self, contexts: impl IntoIterator<Item = (&'a String, &'a String)>) -> Self {
        self.contexts.extend(contexts.into_iter().map(|(name, image)| (context_name(name), image.clone())));
        self
    }

    /// Returns the global build arguments: those declared before the first stage, and the
    /// predefined platform arguments.
    ///
    /// # Errors
    /// Fails if a default value cannot be expanded.
    pub fn globals(&self, options: &Options) -> Result<BTreeMap<String, String>, DockerfileError> {
        let platform = format!("linux/{}", options.architecture);
        let target = options.target.clone().unwrap_or_else(|| "default".to_owned());
        let mut known: BTreeMap<String, String> = [("TARGETSTAGE".to_owned(), target)].into();
        for side in ["TARGET", "BUILD"] {
            for (part, value) in [("PLATFORM", platform.as_str()), ("OS", "linux"), ("ARCH", &options.architecture), ("VARIANT", "")] {
                known.insert(format!("{side}{part}"), value.to_owned());
            }
        }
        for (line, name, default) in &self.arguments {
            let default = default.as_ref().map(|default| self.expand(default, &known)).transpose().map_err(DockerfileError::at(*line))?;
            let value = options.arguments.get(name).cloned().or(default);
            self.budget.spend(size_of_strings(value.iter().chain([name]))).map_err(DockerfileError::at(*line))?;
            known.extend(value.map(|value| (name.clone(), value)));
        }
        Ok(known)
    }

    fn expand(&self, word: &str, variables: &BTreeMap<String, String>) -> Result<String, String> {
        expand(word, self.escape, &self.budget, &|name| variables.get(name).cloned())
    }

    /// Returns the index and base of each stage that the target needs, in dependency order.
    ///
    /// # Errors
    /// Fails if the target stage does not exist, a base image name is invalid, or `--from` names a
    /// stage that is not an earlier one.
    pub fn required_stages(&self, options: &Options) -> Result<Vec<(usize, Base)>, DockerfileError> {
        let globals = self.globals(options)?;
        let last = self.stages.len() - 1;
        let target = match &options.target {
            None => last,
            Some(name) => self.find(&name.to_ascii_lowercase(), last + 1).ok_or_else(|| {
                DockerfileError::new(self.stages[last].line, format!("target stage {name} not found; named stages: {}", self.names()))
            })?,
        };
        let (mut needed, mut open) = (BTreeMap::new(), BTreeSet::from([target]));
        while let Some(place) = open.pop_last() {
            let stage = &self.stages[place];
            let base = self.base(place, &globals)?;
            if let Base::Stage(other) = base {
                open.insert(other);
            }
            for instruction in &stage.instructions {
                for name in referenced_sources(instruction) {
                    if let Base::Stage(other) = self.source(name, place).map_err(DockerfileError::at(instruction.line))? {
                        open.insert(other);
                    }
                }
            }
            needed.insert(place, base);
        }
        Ok(needed.into_iter().collect())
    }

    fn base(&self, place: usize, globals: &BTreeMap<String, String>) -> Result<Base, DockerfileError> {
        let stage = &self.stages[place];
        let image = self.expand(&stage.image, globals).map_err(DockerfileError::at(stage.line))?;
        if image.is_empty() {
            return Err(DockerfileError::new(stage.line, format!("the base image name {} expands to an empty string", stage.image)));
        }
        // As in Docker, only earlier stages hide an image here, so that `FROM nginx AS nginx` works.
        let earlier = self.find(&image.to_ascii_lowercase(), place).filter(|_| image != "scratch");
        self.resolve(&image, earlier).map_err(DockerfileError::at(stage.line))
    }

    /// Resolves the `--from` value of an instruction in the stage with index `place`.
    ///
    /// # Errors
    /// Fails if the value refers to that stage or a later one. It must not be taken for an image,
    /// because anyone could publish an image with that name.
    pub fn source(&self, name: &str, place: usize) -> Result<Base, String> {
        if name.contains('$') {
            return Err(format!("variable expansion is not supported for --from: add the stage `FROM {name} AS NAME` and use its name"));
        }
        let source = self.resolve(name, self.source_stage(name, place))?;
        if !matches!(source, Base::Image(_)) || self.contexts.contains_key(&context_name(name)) {
            return Ok(source);
        }
        match self.source_stage(name, self.stages.len()) {
            Some(stage) if stage == place => Err(format!("--from={name} refers to the current stage: name an earlier stage or an image")),
            Some(_) => Err(format!("cannot copy from stage {name}: it needs to be defined before the current stage")),
            None if name.parse::<i64>().is_ok() => Err(format!("invalid stage index {name}: the stages are numbered from 0")),
            None => Ok(source),
        }
    }

    fn resolve(&self, name: &str, stage: Option<usize>) -> Result<Base, String> {
        if name.len() > MAX_PATH_BYTES {
            return Err(format!("the name {name} is longer than {MAX_PATH_BYTES} bytes"));
        }
        Ok(match self.contexts.get(&context_name(name)) {
            _ if name == "scratch" && stage.is_none() => Base::Scratch,
            Some(image) => Base::Image(image.clone()),
            None => stage.map_or_else(|| Base::Image(name.to_owned()), Base::Stage),
        })
    }

    /// Resolves a `--from` name or number to a stage before index `place`.
    #[must_use]
    pub fn source_stage(&self, name: &str, place: usize) -> Option<usize> {
        self.find(&name.to_ascii_lowercase(), place).or_else(|| name.parse().ok().filter(|number| *number < place))
    }

    /// Returns the last stage with this name before index `before`.
    fn find(&self, name: &str, before: usize) -> Option<usize> {
        self.stages[..before].iter().rposition(|stage| stage.name.as_deref() == Some(name))
    }

    fn names(&self) -> String {
        let names: Vec<&str> = self.stages.iter().filter_map(|stage| stage.name.as_deref()).collect();
        if names.is_empty() { "none".to_owned() } else { names.join(", ") }
    }

    /// Checks that a stage's `--platform` matches this host, because its commands could not run
    /// otherwise.
    ///
    /// # Errors
    /// Returns an error that names the requested platform.
    pub fn check_platform(&self, place: usize, options: &Options) -> Result<(), DockerfileError> {
        let stage = &self.stages[place];
        let Some(platform) = &stage.platform else { return Ok(()) };
        let platform = self.expand(platform, &self.globals(options)?).map_err(DockerfileError::at(stage.line))?;
        if is_platform(&platform, &options.architecture) {
            return Ok(());
        }
        let what = format!("cannot build for {platform} on this linux/{} host: build the image on a matching host", options.architecture);
        Err(DockerfileError::new(stage.line, what))
    }
}

/// Returns the form of a name under which it is compared with the named build contexts.
fn context_name(name: &str) -> String {
    let name = name.strip_prefix("docker.io/library/").or_else(|| name.strip_prefix("docker.io/")).unwrap_or(name);
    name.strip_suffix(":latest").unwrap_or(name).to_ascii_lowercase()
}

/// Returns the stages and images from which an instruction copies or mounts files.
fn referenced_sources(instruction: &Instruction) -> Vec<&str> {
    match &instruction.kind {
        Kind::Copy(CopyInstruction { flags, .. }) => {
            flags.iter().filter(|(flag, _)| flag == "from").map(|(_, name)| name.as_str()).collect()
        }
        Kind::Run(flags, ..) => {
            flags.iter().filter(|(flag, _)| flag == "mount").filter_map(|(_, mount)| run_mount::source_name(mount)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns true if a platform such as `linux/amd64`, `linux/arm64/v8` or `amd64` has the given
/// architecture.
#[must_use]
pub fn is_platform(platform: &str, architecture: &str) -> bool {
    let parts = platform.strip_prefix("linux/").unwrap_or(platform);
    let name = match parts.split('/').next().unwrap_or_default() {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        name => name,
    };
    name == architecture
}
