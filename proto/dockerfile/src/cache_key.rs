//! Build cache keys. A key is a digest of everything that a step's result depends on, so a step
//! whose key is already in the cache does not need to run again.
//!
//! Each key includes the keys and results of the earlier steps, and so depends on the layers below
//! the step. Copied files are hashed by content ([`FileSetHasher`]), so if a stage is rebuilt with
//! the same output, the stages that copy from it stay cached. A key includes only those parts of
//! the image configuration that a command can observe.

use sha2::{Digest, Sha256};

use crate::image_config::ImageConfig;
use crate::run_mount::{RunMount, RunMountKind};
use crate::stage_state::{Copy, Run};

/// The cache key of a step, or of a stage's file system so far.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CacheKey(String);

/// The attributes of a copied file that contribute to a cache key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HashedFile<'a> {
    /// The path, relative to the copy source.
    pub path: &'a [u8],
    /// The file type and permissions, as in `st_mode`.
    pub mode: u32,
    /// The UID and GID, if the copy preserves them.
    pub owner: Option<(u32, u32)>,
    /// The device number, for a device file.
    pub device: u64,
    /// The content of a file or the target of a symlink. Large content is passed as its digest.
    pub content: &'a [u8],
    /// The `security.capability` extended attribute.
    pub capability: &'a [u8],
}

/// Hashes a sequence of files. The order matters.
#[derive(Debug, Clone, Default)]
pub struct FileSetHasher(KeyHasher);

/// Hashes length-prefixed fields, so that different lists of fields never produce the same input.
#[derive(Debug, Clone, Default)]
struct KeyHasher(Sha256);

impl KeyHasher {
    fn field(mut self, word: impl AsRef<[u8]>) -> Self {
        self.0.update((word.as_ref().len() as u64).to_le_bytes());
        self.0.update(word);
        self
    }

    fn list(self, words: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let words: Vec<_> = words.into_iter().collect();
        let counted = self.field(words.len().to_string());
        words.into_iter().fold(counted, Self::field)
    }

    fn digest(self) -> String {
        let hex: String = self.0.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
        format!("sha256:{hex}")
    }

    fn key(self) -> CacheKey {
        CacheKey(self.digest())
    }
}

impl FileSetHasher {
    /// Adds the next file.
    pub fn add(&mut self, file: &HashedFile<'_>) {
        let HashedFile { path, mode, owner, device, content, capability } = file;
        let numbers = format!("{mode} {owner:?} {device}");
        self.0 = std::mem::take(&mut self.0).field(path).field(numbers).field(content).field(capability);
    }

    /// Returns the digest of all added files.
    #[must_use]
    pub fn digest(self) -> String {
        self.0.digest()
    }
}

impl CacheKey {
    /// Returns the key as `sha256:` followed by 64 hex digits.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the key at the start of a stage, from the digests of its base layers and the
    /// build-wide settings.
    #[must_use]
    pub fn for_stage(platform: &str, latest: Option<i64>, layers: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        KeyHasher::default().field("stage").field(platform).field(format!("{latest:?}")).list(layers).key()
    }

    /// Returns the key of the file system after a step that produced `layer`.
    #[must_use]
    pub fn with_layer(&self, layer: &str) -> Self {
        KeyHasher::default().field("made").field(&self.0).field(layer).key()
    }

    /// Returns the key of a step that also depends on `settings` of the whole build.
    #[must_use]
    pub fn with_settings(&self, settings: &str) -> Self {
        KeyHasher::default().field("settings").field(&self.0).field(settings).key()
    }

    /// Returns the key of a `WORKDIR` step that creates `path`, owned by `user`.
    #[must_use]
    pub fn workdir(&self, path: &str, user: &str) -> Self {
        KeyHasher::default().field("workdir").field(&self.0).field(path).field(user).key()
    }

    /// Returns the key of a `RUN` step. `seen` holds the digests of the mounted files
    /// ([`RunMount::files`]).
    #[must_use]
    pub fn run(&self, run: &Run, settings: &ImageConfig, seen: &[String]) -> Self {
        // Hash a script by its content, not by its temporary path.
        let (command, script) = match &run.script {
            Some((path, text)) => (run.command.iter().filter(|word| *word != path).collect(), text.as_str()),
            None => (run.command.iter().collect::<Vec<_>>(), ""),
        };
        let env = &run.env[..run.env.len().saturating_sub(run.unseen)];
        let words = KeyHasher::default().field("run").field(&self.0).list(command).field(script).list(env);
        words
            .field(&settings.user)
            .field(&settings.working_dir)
            .list(run.run_mounts.iter().map(mount_key))
            .field(format!("{:?}", run.network))
            .list(seen)
            .key()
    }

    /// Returns the key of a `COPY` or `ADD` step whose source files have the digest `files`. With
    /// `--link`, the key does not depend on the layers below.
    #[must_use]
    pub fn copy(&self, copy: &Copy, files: &str) -> Self {
        let below = if copy.is_link() { "" } else { self.as_str() };
        let flags = copy.transfer.flags.iter().filter(|(flag, _)| !["from", "chown", "chmod"].contains(&flag.as_str()));
        let flags = flags.map(|(flag, value)| format!("{flag}={value}"));
        let kind = if copy.transfer.is_add { "add" } else { "copy" };
        let (owner, mode) = (format!("{:?}", copy.owner), format!("{:?}", copy.mode));
        let texts = copy.files.iter().flat_map(|(name, text)| [name, text]);
        KeyHasher::default()
            .field(kind)
            .field(below)
            .field(&copy.target)
            .field(owner)
            .field(mode)
            .list(flags)
            .list(texts)
            .field(files)
            .key()
    }
}

impl Copy {
    /// Returns true if `--link` is set, which makes the layer independent of the layers below.
    #[must_use]
    pub fn is_link(&self) -> bool {
        self.has("link")
    }

    /// Returns true if `--parents` is set, which preserves the parent directories of the sources.
    #[must_use]
    pub fn has_parents(&self) -> bool {
        self.has("parents")
    }

    fn has(&self, name: &str) -> bool {
        self.transfer.flags.iter().any(|(flag, value)| flag == name && value == "true")
    }

    /// Returns true if `--chmod` is numeric, which gives all files the same mode regardless of
    /// their original modes.
    #[must_use]
    pub fn sets_modes(&self) -> bool {
        self.mode.as_ref().is_some_and(|mode| mode.bytes().all(|digit| digit.is_ascii_digit()))
    }
}

/// Returns the part of a mount that contributes to the key. Mounted files are hashed separately,
/// and the contents of caches and secrets are excluded.
fn mount_key(run_mount: &RunMount) -> String {
    let (kind, variable) = match &run_mount.what {
        RunMountKind::Cache(..) => ("cache", None),
        RunMountKind::Bind(_) => (if run_mount.read_only { "bind" } else { "writable bind" }, None),
        RunMountKind::Tmpfs(_) => ("tmpfs", None),
        RunMountKind::Secret(secret) => ("secret", secret.variable.as_deref()),
    };
    format!("{kind} {} {}", run_mount.target.as_deref().unwrap_or_default(), variable.unwrap_or_default())
}
