//! Parses `RUN --mount`, which mounts files for the duration of one command.

use cluster_types::bytes::parse_bytes;

use crate::stage_state::resolve_path;

/// One mount of a `RUN` instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunMount {
    /// The absolute mount point. `None` for a secret that is exposed only as an environment
    /// variable.
    pub target: Option<String>,
    /// Whether the mount is read-only.
    pub read_only: bool,
    /// The type of the mount and its options.
    pub what: RunMountKind,
}

impl RunMount {
    /// Returns the source of the mount's initial files, if any.
    #[must_use]
    pub fn files(&self) -> Option<&MountSource> {
        match &self.what {
            RunMountKind::Bind(files) | RunMountKind::Cache(_, _, Some(files), _) => Some(files),
            RunMountKind::Cache(..) | RunMountKind::Tmpfs(_) | RunMountKind::Secret(_) => None,
        }
    }
}

/// The type of a `RUN` mount, with its options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunMountKind {
    /// A directory that persists across builds and is shared by mounts with the same ID. It starts
    /// empty or with the given files.
    Cache(String, Sharing, Option<MountSource>, Ownership),
    /// A bind mount from the context, a stage or an image. Writes are discarded.
    Bind(MountSource),
    /// A tmpfs, with an optional size limit in bytes.
    Tmpfs(Option<u64>),
    /// A secret that the client supplies.
    Secret(Secret),
}

/// The source of mounted files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MountSource {
    /// The stage or image, or `None` for the build context.
    pub from: Option<String>,
    /// The path within the source.
    pub source: String,
}

/// How concurrent builds share a cache mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sharing {
    /// All builds use the directory at the same time.
    Shared,
    /// One build uses the directory, and the others get a separate one.
    Private,
    /// One build uses the directory, and the others wait.
    Locked,
}

/// A secret mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Secret {
    /// The ID under which the client supplies the secret.
    pub id: String,
    /// Whether the step fails if the secret is missing.
    pub is_required: bool,
    /// The environment variable that receives the secret.
    pub variable: Option<String>,
    /// The mode and owner of the file.
    pub owned: Ownership,
}

/// The mode and owner of a mounted file or directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ownership {
    /// The permission bits.
    pub mode: u32,
    /// The user ID.
    pub uid: u32,
    /// The group ID.
    pub gid: u32,
}

/// Each option, with the mount types that accept it.
const OPTIONS: [(&str, &[&str]); 14] = [
    ("type", &["bind", "cache", "tmpfs", "secret"]),
    ("target", &["bind", "cache", "tmpfs", "secret"]),
    ("from", &["bind", "cache"]),
    ("source", &["bind", "cache"]),
    ("readonly", &["bind", "cache", "tmpfs", "secret"]),
    ("readwrite", &["bind", "cache", "tmpfs", "secret"]),
    ("id", &["cache", "secret"]),
    ("sharing", &["cache"]),
    ("mode", &["cache", "secret"]),
    ("uid", &["cache", "secret"]),
    ("gid", &["cache", "secret"]),
    ("size", &["tmpfs"]),
    ("required", &["secret"]),
    ("env", &["secret"]),
];
/// Alternative option names, each with its canonical name.
const OPTION_ALIASES: [(&str, &str); 5] =
    [("dst", "target"), ("destination", "target"), ("src", "source"), ("ro", "readonly"), ("rw", "readwrite")];

/// Parses a mount such as `type=cache,target=/x`. A relative target is resolved against `dir`.
pub(crate) fn parse(text: &str, dir: &str, replaced: &dyn Fn(&str) -> Result<String, String>) -> Result<RunMount, String> {
    let mut options = Vec::new();
    for option in text.split(',').filter(|option| !option.trim().is_empty()) {
        let (key, value) = option.trim().split_once('=').unwrap_or((option.trim(), "true"));
        let key = key.to_ascii_lowercase();
        let key = OPTION_ALIASES.iter().find(|(other, _)| *other == key).map_or(key, |(_, key)| (*key).to_owned());
        // `from` is not expanded, because stage dependencies are resolved before variables have
        // values.
        let value = if key == "from" { value.to_owned() } else { replaced(value)? };
        options.push((key, value));
    }
    let given = MountOptions(options);
    let kind = given.text("type").unwrap_or("bind");
    given.check(kind)?;
    let target = given.text("target").map(|target| resolve_path(dir, target)).transpose()?;
    let needed = || target.clone().filter(|target| target != "/").ok_or_else(|| format!("a mount of type {kind} requires target=PATH"));
    let files = || MountSource { from: source_name(text).map(str::to_owned), source: given.text("source").unwrap_or("/").to_owned() };
    let is_read_only = given.read_only()?;
    Ok(match kind {
        "bind" => RunMount { target: Some(needed()?), read_only: is_read_only.unwrap_or(true), what: RunMountKind::Bind(files()) },
        "tmpfs" => {
            let size = given.text("size").map(parse_bytes).transpose()?.filter(|size| *size > 0);
            RunMount { target: Some(needed()?), read_only: false, what: RunMountKind::Tmpfs(size) }
        }
        "cache" => {
            let place = needed()?;
            let id = given.text("id").unwrap_or(&place).to_owned();
            let begins = (given.text("from").is_some() || given.text("source").is_some()).then(files);
            let what = RunMountKind::Cache(id, given.sharing()?, begins, given.ownership(0o755)?);
            RunMount { target: Some(place), read_only: is_read_only.unwrap_or(false), what }
        }
        _ => given.secret(target)?,
    })
}

/// Returns the stage or image that a mount takes its files from.
pub(crate) fn source_name(mount: &str) -> Option<&str> {
    let (_, name) =
        mount.rsplit(',').filter_map(|option| option.trim().split_once('=')).find(|(key, _)| key.eq_ignore_ascii_case("from"))?;
    Some(name.trim_matches(['"', '\''])).filter(|name| !name.is_empty())
}

/// The key-value options of a mount.
struct MountOptions(Vec<(String, String)>);

impl MountOptions {
    /// Returns the value of an option. If it is repeated, the last value wins.
    fn text(&self, key: &str) -> Option<&str> {
        self.0.iter().rfind(|(known, _)| known == key).map(|(_, value)| value.as_str())
    }

    fn check(&self, kind: &str) -> Result<(), String> {
        match kind {
            "bind" | "cache" | "tmpfs" | "secret" => {}
            "ssh" => return Err("ssh mounts are not supported: pass the key as a secret, or fetch the repository with ADD".to_owned()),
            other => return Err(format!("unknown mount type {other}: expected bind, cache, secret or tmpfs")),
        }
        let is_known = |key: &str| OPTIONS.iter().any(|(name, kinds)| *name == key && kinds.contains(&kind));
        match self.0.iter().find(|(key, _)| !is_known(key)) {
            Some((key, _)) => Err(format!("unknown option {key} for a mount of type {kind}")),
            None => Ok(()),
        }
    }

    fn flag(&self, key: &str) -> Result<bool, String> {
        match self.text(key).map(str::to_ascii_lowercase).as_deref() {
            None | Some("false" | "0") => Ok(false),
            Some("true" | "1") => Ok(true),
            Some(other) => Err(format!("invalid {key}={other}: expected true or false")),
        }
    }

    /// Returns the effect of the last `readonly` or `readwrite` option.
    fn read_only(&self) -> Result<Option<bool>, String> {
        let last = self.0.iter().rfind(|(key, _)| key == "readonly" || key == "readwrite");
        last.map(|(key, _)| Ok(self.flag(key)? == (key == "readonly"))).transpose()
    }

    fn number(&self, key: &str, radix: u32, usual: u32) -> Result<u32, String> {
        let read = |text| u32::from_str_radix(text, radix).map_err(|_| format!("invalid {key}={text}: expected a number"));
        self.text(key).map_or(Ok(usual), read)
    }

    fn ownership(&self, mode: u32) -> Result<Ownership, String> {
        let mode = self.number("mode", 8, mode)? & 0o7777;
        Ok(Ownership { mode, uid: self.number("uid", 10, 0)?, gid: self.number("gid", 10, 0)? })
    }

    fn sharing(&self) -> Result<Sharing, String> {
        match self.text("sharing") {
            None | Some("shared") => Ok(Sharing::Shared),
            Some("private") => Ok(Sharing::Private),
            Some("locked") => Ok(Sharing::Locked),
            Some(other) => Err(format!("invalid sharing={other}: expected shared, private or locked")),
        }
    }

    /// Builds a secret mount. The ID defaults to the target's file name, and the target defaults to
    /// `/run/secrets/ID`.
    fn secret(&self, target: Option<String>) -> Result<RunMount, String> {
        let variable = self.text("env").map(str::to_owned);
        let name = target.as_ref().and_then(|target| target.rsplit('/').next()).or(variable.as_deref());
        let id = self.text("id").or(name).filter(|id| !id.is_empty()).ok_or("a secret mount requires id=NAME")?.to_owned();
        let target = target.or_else(|| variable.is_none().then(|| format!("/run/secrets/{id}")));
        let secret = Secret { id, is_required: self.flag("required")?, variable, owned: self.ownership(0o400)? };
        Ok(RunMount { target, read_only: true, what: RunMountKind::Secret(secret) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mount(text: &str) -> Result<RunMount, String> {
        parse(text, "/srv", &|value| Ok(value.replace("$V", "v")))
    }

    #[test]
    fn mounts_are_parsed_with_defaults() {
        let files = |from: Option<&str>, source: &str| MountSource { from: from.map(str::to_owned), source: source.to_owned() };
        let bind =
            |target: &str, read_only, files| RunMount { target: Some(target.to_owned()), read_only, what: RunMountKind::Bind(files) };
        assert_eq!(mount("target=."), Ok(bind("/srv", true, files(None, "/"))));
        assert_eq!(mount("type=bind,from=$V,src=/$V,dst=$V,rw"), Ok(bind("/srv/v", false, files(Some("$V"), "/v"))));
        let owned = |mode, uid| Ownership { mode, uid, gid: 0 };
        let cache = |id: &str, sharing, begins, owned| RunMountKind::Cache(id.to_owned(), sharing, begins, owned);
        assert_eq!(mount("type=cache,target=/c").unwrap().what, cache("/c", Sharing::Shared, None, owned(0o755, 0)));
        assert_eq!(
            mount("type=cache,target=/c,id=$V,sharing=locked,from=a,uid=5,mode=0700").unwrap().what,
            cache("v", Sharing::Locked, Some(files(Some("a"), "/")), owned(0o700, 5))
        );
        assert_eq!(mount("type=tmpfs,target=/t,size=1k").unwrap().what, RunMountKind::Tmpfs(Some(1024)));
    }

    #[test]
    fn the_last_access_option_wins() {
        let options = ["", "ro=false", "readonly=true", "rw", "rw=false", "rw,ro", "ro,rw"];
        let read_only = |kind: &str| options.map(|option| mount(&format!("type={kind},target=/a,{option}")).unwrap().read_only);
        assert_eq!(read_only("bind"), [true, false, true, false, true, true, false]);
        assert_eq!(read_only("cache"), [false, false, true, false, true, true, false]);
    }

    #[test]
    fn a_secret_is_a_file_or_a_variable() {
        let place = |text| {
            let RunMount { target, what: RunMountKind::Secret(secret), .. } = mount(text).unwrap() else { panic!("{text}") };
            (secret.id, target, secret.variable)
        };
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(place("type=secret,id=a"), ("a".to_owned(), text("/run/secrets/a"), None));
        assert_eq!(place("type=secret,target=/x/b"), ("b".to_owned(), text("/x/b"), None));
        assert_eq!(place("type=secret,id=a,env=A"), ("a".to_owned(), None, text("A")));
    }

    #[test]
    fn invalid_mounts_are_rejected() {
        for (text, why) in [
            ("type=ssh", "secret"),
            ("type=disk", "unknown mount type disk"),
            ("type=cache", "requires target"),
            ("target=/", "requires target"),
            ("type=tmpfs,target=/t,id=1", "unknown option id"),
            ("type=cache,target=/c,sharing=all", "shared, private or locked"),
            ("type=cache,target=/c,mode=9", "expected a number"),
            ("target=/a,rw=maybe", "true or false"),
            ("type=secret", "requires id"),
        ] {
            assert!(mount(text).unwrap_err().contains(why), "{text}: {:?}", mount(text));
        }
    }
}
