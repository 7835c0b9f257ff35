//! Runs hostile paths against every policy, with the native and the portable implementation. All
//! targets, including those outside the root, are in the test's own temporary directory.

use std::fs::{self, File};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, RenameFlags, linkat, mkdirat, renameat_with};
use rustix::io::{Errno, Result};

use super::Policy::{AnyLength, Beneath, InRoot, NoMounts, NoSymlinks};
use super::*;

const POLICIES: [Policy; 5] = [InRoot, Beneath, NoSymlinks, NoMounts, AnyLength];

#[derive(Debug, Clone, Copy)]
enum Resolver {
    Native(Policy),
    Portable(Policy),
}

impl Resolver {
    fn all() -> impl Iterator<Item = Self> {
        POLICIES.into_iter().flat_map(|policy| [Self::Native(policy), Self::Portable(policy)])
    }

    fn open(self, root: &File, path: impl AsRef<Path>, flags: OFlags) -> Result<OwnedFd> {
        match self {
            Self::Native(policy) => open(root, path, flags, policy),
            Self::Portable(policy) => resolve::open_portable(root.as_fd(), resolve::relative(path.as_ref()), flags, policy),
        }
    }

    fn read(self, root: &File, path: impl AsRef<Path>) -> Result<String> {
        self.open(root, path, OFlags::RDONLY).map(|file| std::io::read_to_string(File::from(file)).unwrap())
    }
}

/// A root full of symlinks, beside a directory that must stay out of reach.
struct Fixture {
    outer: tempfile::TempDir,
    root: File,
}

impl Fixture {
    fn new() -> Self {
        let outer = tempfile::tempdir().unwrap();
        let at = |path: &str| outer.path().join(path);
        for (directory, text) in [("root/dir", "inside"), ("outside", "secret")] {
            fs::create_dir_all(at(directory)).unwrap();
            fs::write(at(directory).join("file"), text).unwrap();
        }
        let links = [
            ("near", "dir"),
            ("last", "dir/file"),
            ("chain", "near"),
            ("absolute", "/dir"),
            ("dir/back", "../dir"),
            ("up", ".."),
            ("out", "../outside"),
            ("chain-out", "out"),
            ("last-out", "../outside/file"),
            ("dangling-out", "../outside/new"),
            ("ping", "pong"),
            ("pong", "ping"),
        ];
        links.iter().for_each(|(name, target)| symlink(target, at("root").join(name)).unwrap());
        symlink(at("outside"), at("root/host")).unwrap();
        Self { root: File::open(at("root")).unwrap(), outer }
    }

    fn at(&self, path: &str) -> PathBuf {
        self.outer.path().join(path)
    }

    /// Returns paths that name the file outside the root if they are resolved without confinement.
    fn escapes(&self) -> Vec<PathBuf> {
        let relative = ["../outside/file", "dir/../../outside/file", "up/outside/file", "out/file", "chain-out/file", "host/file"];
        relative.into_iter().map(PathBuf::from).chain([self.at("outside/file")]).collect()
    }

    fn assert_untouched(&self) {
        assert_eq!(names(File::open(self.at("outside")).unwrap()).unwrap(), ["file"]);
        assert_eq!(fs::read_to_string(self.at("outside/file")).unwrap(), "secret");
        assert_eq!(fs::metadata(self.at("outside/file")).unwrap().nlink(), 1);
    }
}

#[test]
fn hostile_paths_have_the_outcome_that_each_policy_defines() {
    let fixture = Fixture::new();
    let (host, long) = (fixture.at("outside/file").display().to_string(), "n".repeat(MAX_NAME_BYTES + 1));
    let (ok, gone, left, link) = (None, Some(Errno::NOENT), Some(Errno::XDEV), Some(Errno::LOOP));
    // The columns are `InRoot`, `Beneath`, the policies without symlinks, and the portable
    // implementation of the first two and of the others.
    let cases = [
        ("dir/file", [ok; 5]),
        ("./dir//file", [ok; 5]),
        ("//dir/file", [ok; 5]),
        (&host, [gone; 5]),
        ("dir/none", [gone; 5]),
        ("dir/file/below", [Some(Errno::NOTDIR); 5]),
        ("dir/../dir/file", [ok, ok, ok, left, left]),
        ("../dir/file", [ok, left, left, left, left]),
        ("../outside/file", [gone, left, left, left, left]),
        ("/../outside/file", [gone, left, left, left, left]),
        ("dir/../../outside/file", [gone, left, left, left, left]),
        ("near/file", [ok, ok, link, left, link]),
        ("chain/file", [ok, ok, link, left, link]),
        ("dir/back/back/file", [ok, ok, link, left, link]),
        ("last", [ok, ok, link, left, link]),
        ("absolute/file", [ok, left, link, left, link]),
        ("up/dir/file", [ok, left, link, left, link]),
        ("up/outside/file", [gone, left, link, left, link]),
        ("out/file", [gone, left, link, left, link]),
        ("chain-out/file", [gone, left, link, left, link]),
        ("host/file", [gone, left, link, left, link]),
        ("last-out", [gone, left, link, left, link]),
        ("last-out/", [gone, left, link, left, link]),
        ("ping", [link, link, link, left, link]),
        ("ping/file", [link, link, link, left, link]),
        ("dir/file\0/x", [Some(Errno::INVAL); 5]),
        (&long, [Some(Errno::NAMETOOLONG); 5]),
    ];
    for (path, outcomes) in cases {
        for resolver in Resolver::all() {
            let column = match resolver {
                Resolver::Native(InRoot) => 0,
                Resolver::Native(Beneath) => 1,
                Resolver::Native(_) => 2,
                Resolver::Portable(InRoot | Beneath) => 3,
                Resolver::Portable(_) => 4,
            };
            let expected = outcomes[column].map_or(Ok("inside".to_owned()), Err);
            assert_eq!(resolver.read(&fixture.root, path), expected, "{path:?} with {resolver:?}");
        }
    }
}

#[test]
fn an_empty_path_and_a_slash_are_the_root() {
    let fixture = Fixture::new();
    for resolver in Resolver::all() {
        for path in ["", ".", "/", "//"] {
            let found = File::from(resolver.open(&fixture.root, path, OFlags::DIRECTORY).unwrap());
            assert_eq!(found.metadata().unwrap().ino(), fixture.root.metadata().unwrap().ino(), "{path:?} with {resolver:?}");
        }
    }
}

#[test]
fn nothing_outside_the_root_is_created_or_truncated() {
    let fixture = Fixture::new();
    let new = fixture.escapes().into_iter().map(|path| path.with_file_name("new"));
    for path in new.chain(fixture.escapes()).chain(["last-out".into(), "dangling-out".into()]) {
        for resolver in Resolver::all() {
            let opened = resolver.open(&fixture.root, &path, OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC);
            assert!(opened.is_err(), "{path:?} with {resolver:?}");
        }
        assert!(create_file(&fixture.root, path.as_os_str()).is_err(), "{path:?}");
    }
    for resolver in Resolver::all() {
        let opened = resolver.open(&fixture.root, "dangling-out", OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL);
        assert_eq!(opened.err(), Some(Errno::EXIST), "{resolver:?}");
    }
    assert_eq!(create_file(&fixture.root, "new".as_ref()).unwrap().metadata().unwrap().mode() & 0o7777, 0o600);
    fixture.assert_untouched();
}

#[test]
fn a_hard_link_cannot_reach_a_file_outside_the_root() {
    let fixture = Fixture::new();
    for policy in POLICIES {
        let link = |path: &Path| {
            let (parent, name) = open_parent(&fixture.root, path, policy)?;
            linkat(parent, name, &fixture.root, format!("{policy:?}"), AtFlags::empty())
        };
        for path in fixture.escapes().into_iter().chain(["", "/", "..", "dir/.."].map(PathBuf::from)) {
            assert!(link(&path).is_err(), "{path:?} with {policy:?}");
        }
        // This links the symlink itself.
        link(Path::new("last-out")).unwrap();
    }
    fixture.assert_untouched();
}

#[test]
fn magic_links_are_not_followed() {
    let fixture = Fixture::new();
    let (outside, descriptors) = (File::open(fixture.at("outside")).unwrap(), File::open("/proc/self/fd").unwrap());
    symlink(descriptor_path(&outside), fixture.at("root/magic")).unwrap();
    assert_eq!(fs::read_to_string(fixture.at("root/magic/file")).unwrap(), "secret");
    for resolver in Resolver::all() {
        assert!(resolver.read(&fixture.root, "magic/file").is_err(), "{resolver:?}");
        let direct = resolver.read(&descriptors, format!("{}/file", outside.as_raw_fd()));
        assert!(matches!(direct, Err(Errno::LOOP | Errno::XDEV)), "{resolver:?}: {direct:?}");
    }
}

#[test]
fn only_one_policy_stops_at_a_mount_point() {
    let root = File::open("/").unwrap();
    for policy in POLICIES {
        assert_eq!(open(&root, "proc", OFlags::PATH, policy).err(), (policy == NoMounts).then_some(Errno::XDEV), "{policy:?}");
    }
}

#[test]
fn only_one_policy_accepts_a_path_beyond_the_kernels_limit() {
    let fixture = Fixture::new();
    let (name, mut path) = ("d".repeat(MAX_NAME_BYTES), PathBuf::new());
    for _ in 0..40 {
        mkdirat(open_directory(&fixture.root, &path, AnyLength).unwrap(), &name, Mode::RWXU).unwrap();
        path.push(&name);
    }
    let deepest = open_directory(&fixture.root, &path, AnyLength).unwrap();
    symlink(fixture.at("outside"), descriptor_path(&deepest).join("out")).unwrap();
    for policy in POLICIES {
        assert_eq!(open_directory(&fixture.root, &path, policy).err(), (policy != AnyLength).then_some(Errno::NAMETOOLONG));
    }
    for resolver in [Resolver::Native(AnyLength), Resolver::Portable(AnyLength)] {
        assert_eq!(resolver.read(&fixture.root, path.join("out/file")), Err(Errno::LOOP));
        assert_eq!(resolver.read(&fixture.root, path.join("../".repeat(41)).join("outside/file")), Err(Errno::XDEV));
    }
}

/// Runs `check` while another thread keeps exchanging two entries.
fn while_swapping(one: &Path, other: &Path, check: impl FnOnce() + Send) {
    let is_swapped = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let checker = scope.spawn(|| {
            while !is_swapped.load(Ordering::Relaxed) {
                std::thread::yield_now();
            }
            check();
        });
        while !checker.is_finished() {
            let swapped = renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE);
            is_swapped.store(true, Ordering::Relaxed);
            swapped.unwrap();
        }
    });
}

#[test]
fn a_directory_that_is_swapped_for_a_symlink_never_leads_outside() {
    let fixture = Fixture::new();
    while_swapping(&fixture.at("root/dir"), &fixture.at("root/host"), || {
        for resolver in Resolver::all() {
            // Continue until both states of the tree have been seen often.
            let (mut opened, mut refused) = (0, 0);
            while opened < 500 || refused < 500 {
                match resolver.read(&fixture.root, "dir/file") {
                    Ok(text) => {
                        assert_eq!(text, "inside", "{resolver:?}");
                        opened += 1;
                    }
                    Err(_) => refused += 1,
                }
            }
        }
    });
}

#[test]
fn unrelated_renames_do_not_fail_a_path_with_a_parent_component() {
    let fixture = Fixture::new();
    while_swapping(&fixture.at("root/ping"), &fixture.at("root/pong"), || {
        for policy in [InRoot, Beneath] {
            (0..5_000).for_each(|_| assert_eq!(open(&fixture.root, "dir/back/file", OFlags::PATH, policy).err(), None));
        }
    });
}

#[test]
fn a_cached_directory_is_not_redirected_by_a_later_symlink() {
    let fixture = Fixture::new();
    let mut cache = DirectoryCache::new(&fixture.at("root"), NoSymlinks).unwrap();
    cache.open(Path::new("dir")).unwrap();
    renameat_with(&fixture.root, "dir", &fixture.root, "host", RenameFlags::EXCHANGE).unwrap();
    create_file(cache.open(Path::new("dir")).unwrap(), "new".as_ref()).unwrap();
    assert_eq!(names(cache.open(Path::new("host")).unwrap()).unwrap(), ["back", "file", "new"]);
    assert_eq!(cache.open(Path::new("dir")).err(), Some(Errno::LOOP));
    fixture.assert_untouched();
}

#[test]
fn entries_are_inspected_without_following_symlinks() {
    let fixture = Fixture::new();
    let find = |path: &str| find(&fixture.root, path, OFlags::PATH | OFlags::NOFOLLOW, NoSymlinks).unwrap();
    assert!(find("last-out").unwrap().metadata().unwrap().is_symlink());
    assert!(["none", "out/file", "dir/file/below", "../outside"].iter().all(|path| find(path).is_none()));
    let size = |name: &str| lstat(&fixture.root, name.as_ref()).map(|stat| stat.map(|stat| stat.st_size)).ok();
    assert_eq!(["out", "none"].map(size), [Some(Some(10)), Some(None)]);
    assert_eq!(["", ".", "..", "out/", "out/.", "out/file", "/"].map(size), [None; 7]);
}

#[test]
fn symlinks_are_resolved_to_a_path_inside_the_root() {
    let fixture = Fixture::new();
    for (path, resolved) in [
        ("/", Ok("")),
        ("chain/back/file", Ok("dir/file")),
        ("absolute/new/er", Ok("dir/new/er")),
        ("../../last", Ok("dir/file")),
        ("dangling-out", Ok("outside/new")),
        ("none/../up/up/near", Ok("dir")),
        ("ping/file", Err(Errno::LOOP)),
    ] {
        assert_eq!(resolve_in_root(&fixture.root, path), resolved.map(PathBuf::from), "{path}");
    }
}

#[test]
fn names_are_validated_by_their_text() {
    let (longest, too_long) = ("n".repeat(MAX_NAME_BYTES), "n".repeat(MAX_NAME_BYTES + 1));
    for (path, normal) in [
        ("/", Ok("")),
        ("./", Ok("")),
        ("//a/./b//", Ok("a/b")),
        ("..a/...", Ok("..a/...")),
        (&longest, Ok(longest.as_str())),
        ("..", Err(InvalidPath::ParentDirectory)),
        ("/../a", Err(InvalidPath::ParentDirectory)),
        ("a/../a", Err(InvalidPath::ParentDirectory)),
        ("a/b\0", Err(InvalidPath::Nul)),
        (&too_long, Err(InvalidPath::LongName)),
    ] {
        assert_eq!(normalize(Path::new(path)).map(PathBuf::into_os_string), normal.map(Into::into), "{path:?}");
    }
    assert!(["a", "a/b", "..a"].iter().all(|path| is_plain(Path::new(path))));
    assert!(!["", ".", "./a", "/a", "..", "a/../b"].iter().any(|path| is_plain(Path::new(path))));
}
