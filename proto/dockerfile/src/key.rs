//! What a step's result depends on, as one digest: a step with a key that was seen before need not run again.
//!
//! The files below a step count by the steps that made them and by what came of these. Files that are copied count by what they are ([`Listing`]), so
//! a stage that ran again with the same output changes nothing for those that copy from it. Settings count where a command sees them. Called by the
//! builder.

use sha2::{Digest, Sha256};

use crate::loan::{Lent, Loan};
use crate::scene::{Copy, Run};
use crate::settings::Settings;

/// The files of a stage so far, or a step on them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(String);

/// A file that is copied.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct File<'a> {
    /// Its path, from what was named on.
    pub path: &'a [u8],
    /// What it is and who may do what with it, as the kernel writes it.
    pub mode: u32,
    /// Who owns it, where that is kept.
    pub owner: Option<(u32, u32)>,
    /// Its device, when it is one.
    pub device: u64,
    /// What it says or, of a link, where it leads; a long one by its digest.
    pub content: &'a [u8],
    /// `security.capability`
    pub capability: &'a [u8],
}

/// Takes files in, in their order.
#[derive(Debug, Clone, Default)]
pub struct Listing(Words);

/// Each word counts with its length, so that no two lists of words are the same.
#[derive(Debug, Clone, Default)]
struct Words(Sha256);

impl Words {
    fn say(mut self, word: impl AsRef<[u8]>) -> Self {
        self.0.update((word.as_ref().len() as u64).to_le_bytes());
        self.0.update(word);
        self
    }

    fn list(self, words: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let words: Vec<_> = words.into_iter().collect();
        let counted = self.say(words.len().to_string());
        words.into_iter().fold(counted, Self::say)
    }

    fn digest(self) -> String {
        let hex: String = self.0.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
        format!("sha256:{hex}")
    }

    fn key(self) -> Key {
        Key(self.digest())
    }
}

impl Listing {
    /// The next file.
    pub fn add(&mut self, file: &File<'_>) {
        let File { path, mode, owner, device, content, capability } = file;
        let numbers = format!("{mode} {owner:?} {device}");
        self.0 = std::mem::take(&mut self.0).say(path).say(numbers).say(content).say(capability);
    }

    /// The digest of all.
    #[must_use]
    pub fn digest(self) -> String {
        self.0.digest()
    }
}

impl Key {
    /// `sha256:` and 64 digits.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The beginning of a stage: the digests of its layers, and what holds for the whole build.
    #[must_use]
    pub fn begin(platform: &str, latest: Option<i64>, layers: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        Words::default().say("stage").say(platform).say(format!("{latest:?}")).list(layers).key()
    }

    /// The files after a step that made a layer.
    #[must_use]
    pub fn made(&self, layer: &str) -> Self {
        Words::default().say("made").say(&self.0).say(layer).key()
    }

    /// A folder that has to be there, and whose it becomes.
    #[must_use]
    pub fn workdir(&self, path: &str, user: &str) -> Self {
        Words::default().say("workdir").say(&self.0).say(path).say(user).key()
    }

    /// A command. `seen` are the digests of the files wherever it is lent some ([`Loan::files`]).
    #[must_use]
    pub fn run(&self, run: &Run, settings: &Settings, seen: &[String]) -> Self {
        // A script counts by its text, not by the name that it has for a while.
        let (command, script) = match &run.script {
            Some((path, text)) => (run.command.iter().filter(|word| *word != path).collect(), text.as_str()),
            None => (run.command.iter().collect::<Vec<_>>(), ""),
        };
        let env = &run.env[..run.env.len().saturating_sub(run.unseen)];
        let words = Words::default().say("run").say(&self.0).list(command).say(script).list(env);
        words
            .say(&settings.user)
            .say(&settings.working_dir)
            .list(run.loans.iter().map(known))
            .say(format!("{:?}", run.network))
            .list(seen)
            .key()
    }

    /// Files that come in, which `files` is the digest of. Those that know nothing of what is below them count alone.
    #[must_use]
    pub fn copy(&self, copy: &Copy, files: &str) -> Self {
        let below = if copy.is_alone() { "" } else { self.as_str() };
        let flags = copy.transfer.flags.iter().filter(|(flag, _)| !["from", "chown", "chmod"].contains(&flag.as_str()));
        let flags = flags.map(|(flag, value)| format!("{flag}={value}"));
        let kind = if copy.transfer.is_add { "add" } else { "copy" };
        let (owner, mode) = (format!("{:?}", copy.owner), format!("{:?}", copy.mode));
        let texts = copy.files.iter().flat_map(|(name, text)| [name, text]);
        Words::default().say(kind).say(below).say(&copy.target).say(owner).say(mode).list(flags).list(texts).say(files).key()
    }
}

impl Copy {
    /// Whether its layer knows nothing of those below.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.has("link")
    }

    /// Whether files keep the folders above them.
    #[must_use]
    pub fn has_parents(&self) -> bool {
        self.has("parents")
    }

    fn has(&self, name: &str) -> bool {
        self.transfer.flags.iter().any(|(flag, value)| flag == name && value == "true")
    }

    /// Whether all files get one mode, whichever they have.
    #[must_use]
    pub fn sets_modes(&self) -> bool {
        self.mode.as_ref().is_some_and(|mode| mode.bytes().all(|digit| digit.is_ascii_digit()))
    }
}

/// What counts of what a command is lent. Files count by what they are. What is in a cache or a secret does not.
fn known(loan: &Loan) -> String {
    let (kind, variable) = match &loan.what {
        Lent::Cache(..) => ("cache", None),
        Lent::Files(_) => ("bind", None),
        Lent::Memory(_) => ("tmpfs", None),
        Lent::Secret(secret) => ("secret", secret.variable.as_deref()),
    };
    format!("{kind} {} {}", loan.target.as_deref().unwrap_or_default(), variable.unwrap_or_default())
}
