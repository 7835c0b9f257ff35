//! Parses a Dockerfile into stages and determines which stages a build needs.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::DockerfileError;
use crate::instruction::{self, CopyInstruction, Instruction, Kind};
use crate::lexer;
use crate::network::Network;
use crate::variables::expand;

/// A parsed Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dockerfile {
    /// The stages, in file order.
    pub stages: Vec<Stage>,
    pub(crate) escape: char,
    /// The global `ARG` declarations, which precede the first stage.
    arguments: Vec<(String, Option<String>)>,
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

/// The base of a stage.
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
        let mut recipe = Self { stages: Vec::new(), escape, arguments: Vec::new() };
        for line in lines {
            let instruction = instruction::parse(line, escape)?;
            match (instruction.kind, recipe.stages.last_mut()) {
                (Kind::From(image, name, platform), _) => {
                    recipe.stages.push(Stage { line: instruction.line, name, instructions: Vec::new(), image, platform });
                }
                (Kind::Arg(arguments), None) => recipe.arguments.extend(arguments),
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
        for (name, usual) in &self.arguments {
            let usual = usual.as_ref().map(|usual| expand(usual, self.escape, &|name| known.get(name).cloned())).transpose();
            let value = options.arguments.get(name).cloned().or(usual.map_err(DockerfileError::at(1))?);
            known.extend(value.map(|value| (name.clone(), value)));
        }
        Ok(known)
    }

    /// Returns the index and base of each stage that the target needs, in dependency order.
    ///
    /// # Errors
    /// Fails if the target stage does not exist or a base image name is invalid.
    pub fn required_stages(&self, options: &Options) -> Result<Vec<(usize, Base)>, DockerfileError> {
        let globals = self.globals(options)?;
        let last = self.stages.len() - 1;
        let target = match &options.target {
            None => last,
            Some(name) => self.find(&name.to_ascii_lowercase(), last + 1).ok_or_else(|| DockerfileError {
                line: self.stages[last].line,
                what: format!("target stage {name} not found; named stages: {}", self.names()),
            })?,
        };
        let (mut needed, mut open) = (BTreeMap::new(), BTreeSet::from([target]));
        while let Some(place) = open.pop_last() {
            let stage = &self.stages[place];
            let base = self.base(place, &globals)?;
            if let Base::Stage(other) = base {
                open.insert(other);
            }
            open.extend(stage.instructions.iter().flat_map(referenced_sources).filter_map(|name| self.source_stage(name, place)));
            needed.insert(place, base);
        }
        Ok(needed.into_iter().collect())
    }

    fn base(&self, place: usize, globals: &BTreeMap<String, String>) -> Result<Base, DockerfileError> {
        let stage = &self.stages[place];
        let image = expand(&stage.image, self.escape, &|name| globals.get(name).cloned()).map_err(DockerfileError::at(stage.line))?;
        if image.is_empty() {
            return Err(DockerfileError {
                line: stage.line,
                what: format!("the base image name {} expands to an empty string", stage.image),
            });
        }
        Ok(match image.as_str() {
            "scratch" => Base::Scratch,
            name => self.find(&name.to_ascii_lowercase(), place).map_or(Base::Image(image), Base::Stage),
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
        let (Some(platform), known) = (&stage.platform, self.globals(options)?) else { return Ok(()) };
        let platform = expand(platform, self.escape, &|name| known.get(name).cloned()).map_err(DockerfileError::at(stage.line))?;
        if is_platform(&platform, &options.architecture) {
            return Ok(());
        }
        let what = format!("cannot build for {platform} on this linux/{} host: build the image on a matching host", options.architecture);
        Err(DockerfileError { line: stage.line, what })
    }
}

/// Returns the stages and images from which an instruction copies or mounts files.
fn referenced_sources(instruction: &Instruction) -> Vec<&str> {
    match &instruction.kind {
        Kind::Copy(CopyInstruction { flags, .. }) => {
            flags.iter().filter(|(flag, _)| flag == "from").map(|(_, name)| name.as_str()).collect()
        }
        Kind::Run(flags, ..) => {
            let mounts = flags.iter().filter(|(flag, _)| flag == "mount").flat_map(|(_, mount)| mount.split(','));
            mounts.filter_map(|option| option.trim().strip_prefix("from=")).collect()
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
