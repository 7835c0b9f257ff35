//! A whole file: its stages, and which of them a build needs.

use std::collections::{BTreeMap, BTreeSet};

use crate::instruction::{self, Instruction, Kind, Transfer};
use crate::network::Network;
use crate::problem::Problem;
use crate::text;
use crate::variables::replace;

/// A Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recipe {
    /// Its stages, in their order.
    pub stages: Vec<Stage>,
    pub(crate) escape: char,
    /// What stands before the first stage.
    arguments: Vec<(String, Option<String>)>,
}

/// What is made from one image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stage {
    /// The line of its `FROM`.
    pub line: usize,
    /// Its name, in small letters.
    pub name: Option<String>,
    /// Its instructions.
    pub instructions: Vec<Instruction>,
    image: String,
    platform: Option<String>,
}

/// What a stage begins with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Base {
    /// Nothing.
    Scratch,
    /// An earlier stage, by its place.
    Stage(usize),
    /// An image.
    Image(String),
}

/// What is asked of a build.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Options {
    /// `--build-arg`.
    pub arguments: BTreeMap<String, String>,
    /// `--target`; the last stage when absent.
    pub target: Option<String>,
    /// `amd64`, as images call it.
    pub architecture: String,
    /// `--network`, for commands that say nothing of it.
    pub network: Network,
}

impl Recipe {
    /// Reads a file.
    ///
    /// # Errors
    /// The first line that cannot be.
    pub fn read(source: &str) -> Result<Self, Problem> {
        let (lines, escape) = text::read(source)?;
        let mut recipe = Self { stages: Vec::new(), escape, arguments: Vec::new() };
        for line in lines {
            let instruction = instruction::read(line, escape)?;
            match (instruction.kind, recipe.stages.last_mut()) {
                (Kind::From(image, name, platform), _) => {
                    recipe.stages.push(Stage { line: instruction.line, name, instructions: Vec::new(), image, platform });
                }
                (Kind::Arg(arguments), None) => recipe.arguments.extend(arguments),
                (_, None) => {
                    return Err(Problem {
                        line: instruction.line,
                        what: "the first instruction is FROM: only ARG can stand before".to_owned(),
                    });
                }
                (kind, Some(stage)) => stage.instructions.push(Instruction { kind, ..instruction }),
            }
        }
        if recipe.stages.is_empty() {
            return Err(Problem { line: 1, what: "there is no FROM, so nothing is to be made".to_owned() });
        }
        Ok(recipe)
    }

    /// The arguments that stages may ask for: those before the first one, and what each build knows of its platform.
    ///
    /// # Errors
    /// A value that cannot be read.
    pub fn globals(&self, options: &Options) -> Result<BTreeMap<String, String>, Problem> {
        let platform = format!("linux/{}", options.architecture);
        let target = options.target.clone().unwrap_or_else(|| "default".to_owned());
        let mut known: BTreeMap<String, String> = [("TARGETSTAGE".to_owned(), target)].into();
        for side in ["TARGET", "BUILD"] {
            for (part, value) in [("PLATFORM", platform.as_str()), ("OS", "linux"), ("ARCH", &options.architecture), ("VARIANT", "")] {
                known.insert(format!("{side}{part}"), value.to_owned());
            }
        }
        for (name, usual) in &self.arguments {
            let usual = usual.as_ref().map(|usual| replace(usual, self.escape, &|name| known.get(name).cloned())).transpose();
            let value = options.arguments.get(name).cloned().or(usual.map_err(Problem::at(1))?);
            known.extend(value.map(|value| (name.clone(), value)));
        }
        Ok(known)
    }

    /// The stages that the target needs, each after those that it takes something from, with what it begins with.
    ///
    /// # Errors
    /// A stage that is not there, or comes later.
    pub fn needed(&self, options: &Options) -> Result<Vec<(usize, Base)>, Problem> {
        let globals = self.globals(options)?;
        let last = self.stages.len() - 1;
        let target = match &options.target {
            None => last,
            Some(name) => self.find(&name.to_ascii_lowercase(), last + 1).ok_or_else(|| Problem {
                line: self.stages[last].line,
                what: format!("there is no stage {name}: there are {}", self.names()),
            })?,
        };
        let (mut needed, mut open) = (BTreeMap::new(), BTreeSet::from([target]));
        while let Some(place) = open.pop_last() {
            let stage = &self.stages[place];
            let base = self.base(place, &globals)?;
            if let Base::Stage(other) = base {
                open.insert(other);
            }
            open.extend(stage.instructions.iter().flat_map(taken_from).filter_map(|name| self.source(name, place)));
            needed.insert(place, base);
        }
        Ok(needed.into_iter().collect())
    }

    fn base(&self, place: usize, globals: &BTreeMap<String, String>) -> Result<Base, Problem> {
        let stage = &self.stages[place];
        let image = replace(&stage.image, self.escape, &|name| globals.get(name).cloned()).map_err(Problem::at(stage.line))?;
        if image.is_empty() {
            return Err(Problem { line: stage.line, what: format!("{} is empty: no image is named", stage.image) });
        }
        Ok(match image.as_str() {
            "scratch" => Base::Scratch,
            name => self.find(&name.to_ascii_lowercase(), place).map_or(Base::Image(image), Base::Stage),
        })
    }

    /// The stage before `place` that `--from` means, by name or number.
    #[must_use]
    pub fn source(&self, name: &str, place: usize) -> Option<usize> {
        self.find(&name.to_ascii_lowercase(), place).or_else(|| name.parse().ok().filter(|number| *number < place))
    }

    /// The nearest stage of a name before a place.
    fn find(&self, name: &str, before: usize) -> Option<usize> {
        self.stages[..before].iter().rposition(|stage| stage.name.as_deref() == Some(name))
    }

    fn names(&self) -> String {
        let names: Vec<&str> = self.stages.iter().filter_map(|stage| stage.name.as_deref()).collect();
        if names.is_empty() { "none with a name".to_owned() } else { names.join(", ") }
    }

    /// Refuses a stage for another machine: its commands could not run.
    ///
    /// # Errors
    /// Which platform it wants.
    pub fn check_platform(&self, place: usize, options: &Options) -> Result<(), Problem> {
        let stage = &self.stages[place];
        let (Some(platform), known) = (&stage.platform, self.globals(options)?) else { return Ok(()) };
        let platform = replace(platform, self.escape, &|name| known.get(name).cloned()).map_err(Problem::at(stage.line))?;
        if is_platform(&platform, &options.architecture) {
            return Ok(());
        }
        let what = format!("it is to be made for {platform}, and this host is linux/{}: build it on such a host", options.architecture);
        Err(Problem { line: stage.line, what })
    }
}

/// The stages and images that an instruction takes files from.
fn taken_from(instruction: &Instruction) -> Vec<&str> {
    match &instruction.kind {
        Kind::Copy(Transfer { flags, .. }) => flags.iter().filter(|(flag, _)| flag == "from").map(|(_, name)| name.as_str()).collect(),
        Kind::Run(flags, ..) => {
            let mounts = flags.iter().filter(|(flag, _)| flag == "mount").flat_map(|(_, mount)| mount.split(','));
            mounts.filter_map(|option| option.trim().strip_prefix("from=")).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether `linux/amd64`, `linux/arm64/v8` or `amd64` means an architecture.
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
