//! Tests that valid layers are unpacked correctly and that malicious ones cannot affect anything
//! outside their directory.
//!
//! Like the store itself, they need root for ownership, whiteouts and `trusted.` attributes.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};

use tempfile::TempDir;

use super::*;
use crate::fixture::{Tar, gzip, header, layer};

/// Layer directories next to a witness file that reveals any escape.
struct Fixture {
    outer: TempDir,
    lowers: Vec<PathBuf>,
    /// The number of bytes that a layer may copy from lower layers.
    copies: u64,
    /// The free disk space to report to the unpacker.
    free: u64,
}

impl Fixture {
    fn new() -> Self {
        let outer = tempfile::tempdir().unwrap();
        fs::write(outer.path().join("witness"), "untouched").unwrap();
        Self { outer, lowers: Vec::new(), copies: 1 << 20, free: 0 }
    }

    /// Unpacks a layer on top of the previous ones and adds it to the stack.
    fn unpack(&mut self, blob: impl AsRef<[u8]>) -> Result<Unpacked, UnpackError> {
        let packed = self.outer.path().join("blob");
        fs::write(&packed, blob).unwrap();
        let into = self.outer.path().join(format!("layer{}", self.lowers.len()));
        fs::create_dir(&into).unwrap();
        let result = unpack(&packed, &into, &self.lowers, self.copies, self.free);
        fs::remove_file(packed).unwrap();
        self.lowers.push(into);
        result
    }

    fn top(&self, path: &str) -> PathBuf {
        self.lowers.last().unwrap().join(path)
    }

    fn rejection(&mut self, blob: impl AsRef<[u8]>) -> String {
        match self.unpack(blob) {
            Err(UnpackError::Invalid(reason)) => reason,
            other => panic!("expected an invalid layer error, got {other:?}"),
        }
    }

    fn assert_untouched(&self, case: &str) {
        let mut names: Vec<_> = fs::read_dir(self.outer.path()).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        let layers = (0..self.lowers.len()).map(|number| format!("layer{number}"));
        assert_eq!(names, layers.chain(["witness".to_owned()]).collect::<Vec<_>>(), "{case}");
        let witness = self.outer.path().join("witness");
        assert_eq!(fs::read_to_string(&witness).unwrap(), "untouched", "{case}");
        let looks = fs::metadata(&witness).unwrap();
        assert_eq!((looks.nlink(), looks.permissions().mode() & 0o7777), (1, 0o644), "{case}");
    }
}

fn xattr(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = vec![0; 256];
    let length = rustix::fs::lgetxattr(path, name, value.as_mut_slice()).ok()?;
    value.truncate(length);
    Some(value)
}

fn is_whiteout(path: &Path) -> bool {
    let found = fs::symlink_metadata(path).unwrap();
    found.file_type().is_char_device() && found.rdev() == 0
}

#[test]
fn owners_modes_times_links_and_attributes_are_kept() {
    let mut setuid = header(b"bin/su", b'0', b"", 2);
    setuid.set_mode(0o4755);
    setuid.set_uid(7);
    setuid.set_gid(8);
    setuid.set_cksum();
    let capability = [1, 0, 0, 2, 0, 0x20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let tar = Tar::new()
        .directory("bin/")
        .raw(&setuid, b"su")
        .link("bin/again", "bin/su")
        .symlink("bin/out", "../../../etc/shadow")
        .raw(&header(b"pipe", b'6', b"", 0), b"")
        .pax(&[("SCHILY.xattr.security.capability", &capability), ("SCHILY.xattr.user.note", b"hi")])
        .file("ping", "x")
        .finish();
    for form in [tar.clone(), gzip(&tar), zstd::encode_all(&tar[..], 1).unwrap()] {
        let mut bench = Fixture::new();
        let done = bench.unpack(form).unwrap();
        assert_eq!((done.size, done.uses_lower, done.diff_id.clone()), (3, false, Digest::sha256(&tar)));
        let su = fs::metadata(bench.top("bin/su")).unwrap();
        assert_eq!((su.uid(), su.gid(), su.mode() & 0o7777, su.mtime(), su.nlink()), (7, 8, 0o4755, 1_000_000_000, 2));
        assert_eq!(fs::metadata(bench.top("bin")).unwrap().mtime(), 1_000_000_000);
        assert_eq!(fs::read_link(bench.top("bin/out")).unwrap(), Path::new("../../../etc/shadow"));
        assert!(fs::metadata(bench.top("pipe")).unwrap().file_type().is_fifo());
        assert_eq!(xattr(&bench.top("ping"), "security.capability").as_deref(), Some(&capability[..]));
        assert_eq!(xattr(&bench.top("ping"), "user.note").as_deref(), Some(&b"hi"[..]));
        bench.assert_untouched("valid layer");
    }
}

/// A container's root directory comes from the image, and non-root processes must be able to
/// traverse it.
#[test]
fn the_root_directory_is_world_accessible_by_default() {
    let mut bench = Fixture::new();
    bench.unpack(layer("x")).unwrap();
    assert_eq!(fs::metadata(bench.top("")).unwrap().mode() & 0o7777, 0o755);
    let mut private = header(b"./", b'5', b"", 0);
    private.set_mode(0o711);
    private.set_uid(3);
    private.set_cksum();
    bench.unpack(Tar::new().raw(&private, b"").file("x", "").finish()).unwrap();
    let root = fs::metadata(bench.top("")).unwrap();
    assert_eq!((root.mode() & 0o7777, root.uid(), root.mtime()), (0o711, 3, 1_000_000_000));
}

#[test]
fn whiteouts_are_converted_to_the_overlayfs_format() {
    let mut bench = Fixture::new();
    bench.unpack(layer("base")).unwrap();
    let tar = Tar::new()
        .directory("etc/")
        .file("etc/.wh.motd", "")
        .directory("var/")
        .file("var/.wh..wh..opq", "")
        .file(".wh..wh.plnk", "")
        .finish();
    bench.unpack(tar).unwrap();
    assert!(is_whiteout(&bench.top("etc/motd")));
    assert_eq!(xattr(&bench.top("var"), "trusted.overlay.opaque").as_deref(), Some(&b"y"[..]));
    assert_eq!(fs::read_dir(bench.top("")).unwrap().count(), 2, "aufs metadata must not be unpacked");
}

#[test]
fn a_whiteout_hides_lower_layers_only() {
    let mut bench = Fixture::new();
    let tar = Tar::new()
        .directory("a/")
        .file("a/new", "")
        .file(".wh.a", "")
        .file(".wh.b", "")
        .directory("b/")
        .file("c", "kept")
        .file(".wh.c", "")
        .finish();
    bench.unpack(tar).unwrap();
    assert!(bench.top("a/new").exists());
    assert_eq!(fs::read_to_string(bench.top("c")).unwrap(), "kept");
    for directory in ["a", "b"] {
        assert_eq!(xattr(&bench.top(directory), "trusted.overlay.opaque").as_deref(), Some(&b"y"[..]), "{directory}");
    }
}

#[test]
fn a_hard_link_to_a_lower_layer_copies_the_file_up() {
    let mut bench = Fixture::new();
    let mut file = header(b"lib/big", b'0', b"", 3);
    file.set_uid(5);
    file.set_cksum();
    bench.unpack(Tar::new().directory("lib/").raw(&file, b"big").finish()).unwrap();
    bench.unpack(Tar::new().directory("usr/").finish()).unwrap();
    let done = bench.unpack(Tar::new().directory("usr/").link("usr/big", "lib/big").finish()).unwrap();
    assert!(done.uses_lower);
    let (copy, link) = (fs::metadata(bench.top("lib/big")).unwrap(), fs::metadata(bench.top("usr/big")).unwrap());
    assert_eq!((copy.ino(), copy.uid(), copy.mtime()), (link.ino(), 5, 1_000_000_000));
    assert_eq!(fs::metadata(bench.lowers[0].join("lib/big")).unwrap().nlink(), 1, "the lower layer must not be linked to");
}

#[test]
fn a_hard_link_to_a_hidden_file_of_a_lower_layer_is_refused() {
    for hide in [
        Tar::new().directory("etc/").file("etc/.wh.motd", ""),
        Tar::new().file(".wh.etc", ""),
        Tar::new().directory("etc/").file("etc/.wh..wh..opq", ""),
    ] {
        let mut bench = Fixture::new();
        bench.unpack(layer("base")).unwrap();
        bench.unpack(hide.finish()).unwrap();
        assert!(bench.rejection(Tar::new().link("x", "etc/motd").finish()).contains("not in the image"));
    }
}

#[test]
fn an_implicit_directory_inherits_its_owner_and_mode_from_the_lower_layer() {
    let mut bench = Fixture::new();
    let mut private = header(b"home/", b'5', b"", 0);
    private.set_mode(0o700);
    private.set_uid(9);
    private.set_cksum();
    bench.unpack(Tar::new().raw(&private, b"").finish()).unwrap();
    assert!(bench.unpack(Tar::new().file("home/x", "").finish()).unwrap().uses_lower);
    let home = fs::metadata(bench.top("home")).unwrap();
    assert_eq!((home.uid(), home.mode() & 0o7777), (9, 0o700));
}

/// The result depends on the lower layers even if they lack the directory, so it must not be reused
/// on top of other layers.
#[test]
fn a_layer_that_looked_up_lower_layers_depends_on_them() {
    let mut bench = Fixture::new();
    assert!(bench.unpack(Tar::new().file("home/x", "").finish()).unwrap().uses_lower);
    assert!(!bench.unpack(Tar::new().directory("home/").file("home/x", "").finish()).unwrap().uses_lower);
}

#[test]
fn devices_are_left_out_and_counted() {
    let mut bench = Fixture::new();
    let mut disk = header(b"disk", b'4', b"", 0);
    disk.set_device_major(8).unwrap();
    disk.set_cksum();
    let done = bench.unpack(Tar::new().raw(&disk, b"").raw(&header(b"null", b'3', b"", 0), b"").file("kept", "").finish()).unwrap();
    assert_eq!(done.skipped.into_iter().collect::<Vec<_>>(), [("block device", 1), ("character device", 1)]);
    let left: Vec<_> = fs::read_dir(bench.top("")).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(left, ["kept"], "a device 0:0 would be a forged whiteout");
}

#[test]
fn overlayfs_and_selinux_xattrs_in_an_image_are_dropped() {
    let mut bench = Fixture::new();
    let names = ["trusted.overlay.redirect", "trusted.overlay.opaque", "user.overlay.opaque", "security.selinux"];
    let keys = names.map(|name| format!("SCHILY.xattr.{name}"));
    let records: Vec<_> = keys.iter().map(|key| (key.as_str(), &b"y"[..])).collect();
    bench.unpack(Tar::new().pax(&records).directory("d/").finish()).unwrap();
    for name in names {
        assert_eq!(xattr(&bench.top("d"), name), None, "{name}");
    }
}

fn wide_size() -> Vec<u8> {
    // The header declares an empty file and the extension declares 512 bytes, so two parsers could
    // see different archives.
    let hidden = header(b"hidden", b'0', b"", 0);
    Tar::new().pax(&[("size", b"512")]).raw(&header(b"cover", b'0', b"", 0), hidden.as_bytes()).finish()
}

fn long_name() -> Vec<u8> {
    let text = vec![b'a'; 3 << 20];
    let mut extension = tar::Header::new_gnu();
    extension.set_entry_type(tar::EntryType::GNULongName);
    extension.set_size(text.len() as u64);
    extension.set_cksum();
    Tar::new().raw(&extension, &text).file("x", "").finish()
}

/// Returns the malicious layers, each with a description and a substring of the expected error.
fn corpus() -> Vec<(&'static str, Vec<u8>, &'static str)> {
    let tar = Tar::new;
    let cut = tar().file("f", [1; 4096]).finish();
    let half_gzip = gzip(&cut);
    let mut bad_sum = layer("x");
    bad_sum[0] ^= 1;
    let mut big_owner = header(b"f", b'0', b"", 0);
    big_owner.set_uid(u64::from(u32::MAX));
    big_owner.set_cksum();
    vec![
        ("absolute climb", tar().file("/tmp/evil", "x").file("/../witness", "x").finish(), "must not contain `..`"),
        ("climb", tar().file("../witness", "x").finish(), "must not contain `..`"),
        ("climb in the middle", tar().file("a/../../witness", "x").finish(), "must not contain `..`"),
        ("climb by whiteout", tar().file("a/.wh...", "").finish(), "does not name an entry"),
        ("long path in a PAX header", tar().pax(&[("path", b"../../witness")]).file("x", "x").finish(), "must not contain `..`"),
        ("through a link", tar().symlink("a", "..").file("a/witness", "x").finish(), "which is not a directory"),
        ("through an absolute link", tar().symlink("a", "/tmp").file("a/evil", "x").finish(), "which is not a directory"),
        ("through a swapped parent", tar().directory("a/").file("a/x", "").symlink("a", "..").file("a/witness", "y").finish(), "twice"),
        ("folder through a link", tar().symlink("a", "..").directory("a/new/").finish(), "which is not a directory"),
        ("whiteout through a link", tar().symlink("a", "..").file("a/.wh.witness", "").finish(), "which is not a directory"),
        ("opaque through a link", tar().symlink("a", "..").file("a/.wh..wh..opq", "").finish(), "which is not a directory"),
        ("link through a link", tar().symlink("a", "..").link("x", "a/witness").finish(), "not in the image"),
        ("hard link out", tar().link("x", "../witness").finish(), "must not contain `..`"),
        ("absolute hard link", tar().link("x", "/etc/passwd").finish(), "not in the image"),
        ("hard link to nothing", tar().link("x", "nothing").finish(), "not in the image"),
        ("hard link to a folder", tar().directory("d/").link("x", "d").finish(), "is not a file"),
        ("hard link to a whiteout", tar().file(".wh.w", "").link("x", "w").finish(), "is not a file"),
        ("hard link to itself", tar().file("x", "").link("x", "x").finish(), "itself"),
        ("hard link to the root", tar().link("x", "./").finish(), "root"),
        ("link without a target", tar().symlink("x", "").finish(), "invalid target"),
        ("root as a file", tar().file("./", "x").finish(), "root"),
        ("unknown type", tar().raw(&header(b"x", b'Z', b"", 0), b"").finish(), "unknown type"),
        ("two sizes", wide_size(), "two sizes"),
        ("size behind a newline", tar().pax(&[("comment", b"\n"), ("size", b"512")]).file("x", "").finish(), "two sizes"),
        ("PAX sparse file", tar().pax(&[("GNU.sparse.major", b"1")]).file("x", "x").finish(), "sparse"),
        ("global path", tar().raw(&header(b"g", b'g', b"", 20), b"20 path=../../witn\n\n").finish(), "global header sets"),
        ("global size", tar().raw(&header(b"g", b'g', b"", 10), b"10 size=9\n").file("x", "x").finish(), "global header sets"),
        ("malformed PAX", tar().raw(&header(b"p", b'x', b"", 8), b"99 a=bc\n").file("x", "x").finish(), "extension"),
        ("owner beyond 32 bits", tar().raw(&big_owner, b"").finish(), "32-bit range"),
        ("endless name", gzip(&long_name()), "headers of one entry"),
        ("name too long", tar().pax(&[("path", &[b'a'; 300])]).file("x", "").finish(), "longer than 255"),
        ("zero in a name", tar().pax(&[("path", b"a\0b")]).file("x", "").finish(), "NUL byte"),
        ("truncated", cut[..2000].to_vec(), "is truncated"),
        ("cut gzip", half_gzip[..half_gzip.len() / 2].to_vec(), "cannot be read"),
        ("wrong checksum", bad_sum, "checksum"),
        ("noise", vec![0xa5; 2048], "cannot be read"),
    ]
}

#[test]
fn malicious_layers_are_rejected_without_side_effects() {
    for (case, blob, reason) in corpus() {
        let mut bench = Fixture::new();
        let refusal = bench.rejection(blob);
        assert!(refusal.contains(reason), "{case}: {refusal}");
        bench.assert_untouched(case);
        assert!(!Path::new("/tmp/evil").exists(), "{case}");
    }
}

/// Creates a compressed layer with one file that consists of `size` copies of `byte`.
fn filled(size: u64, byte: u8) -> Vec<u8> {
    let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
    encoder.write_all(header(b"big", b'0', b"", size).as_bytes()).unwrap();
    (0..size >> 20).for_each(|_| encoder.write_all(&vec![byte; 1 << 20]).unwrap());
    encoder.finish().unwrap()
}

#[test]
fn a_decompression_bomb_is_stopped_before_it_fills_the_disk() {
    let bomb = filled(RATIO_EXEMPT_BYTES + (8 << 20), 1);
    let mut bench = Fixture::new();
    let refusal = bench.rejection(&bomb);
    assert!(refusal.contains("unpacks to more than 300 times its size"), "{refusal}");
    assert!(written(&bench.top("")) <= RATIO_EXEMPT_BYTES);
    bench.free = 4 * RATIO_EXEMPT_BYTES;
    assert_eq!(bench.unpack(&bomb).unwrap().size, RATIO_EXEMPT_BYTES + (8 << 20), "with enough free space it is an ordinary layer");
}

/// `useradd -u 500000` leaves a `lastlog` of 146 MB.
#[test]
fn large_files_of_zeros_become_holes() {
    let mut bench = Fixture::new();
    bench.unpack(filled(146 << 20, 0)).unwrap();
    let file = fs::metadata(bench.top("big")).unwrap();
    assert!(file.len() == 146 << 20 && file.blocks() < 100, "{file:?}");
    let mut mixed = vec![0; 9 << 20];
    (mixed[70_000], mixed[5 << 20]) = (1, 2);
    assert_eq!(bench.unpack(Tar::new().file("mixed", &mixed).finish()).unwrap().size, 128 << 10);
    assert!(fs::read(bench.top("mixed")).unwrap() == mixed);
}

#[test]
fn absolute_names_of_kaniko_ko_and_nix_start_at_the_layers_root() {
    let mut bench = Fixture::new();
    let tar =
        Tar::new().directory("/").directory("/ko-app").file("/ko-app/web", "x").file("/nix/store/a", "y").link("again", "/ko-app/web");
    bench.unpack(tar.file("/.wh.gone", "").finish()).unwrap();
    assert_eq!(["again", "nix/store/a"].map(|name| fs::read_to_string(bench.top(name)).unwrap()), ["x", "y"]);
    assert!(is_whiteout(&bench.top("gone")));
    bench.assert_untouched("absolute names");
}

#[test]
fn unusual_headers_are_read_as_docker_reads_them() {
    let mut old_directory = tar::Header::new_old();
    old_directory.as_mut_bytes()[..148].copy_from_slice(&header(b"old/", b'0', b"", 0).as_bytes()[..148]);
    old_directory.set_cksum();
    let mut bare_whiteout = tar::Header::new_gnu();
    bare_whiteout.set_path(".wh.gone").unwrap();
    bare_whiteout.set_size(0);
    bare_whiteout.set_cksum();
    let tar = Tar::new().raw(&header(b"g", b'g', b"", 13), b"13 comment=x\n").raw(&old_directory, b"").raw(&bare_whiteout, b"");
    let tar = tar.raw(&header(b"name", b'L', b"", 5), b"long\0").pax(&[("path", b"pax"), ("mtime", b"5.5")]).file("short", "x").finish();
    let mut bench = Fixture::new();
    // The end marker is left out.
    bench.unpack(&tar[..tar.len() - 1024]).unwrap();
    assert!(bench.top("old").is_dir() && is_whiteout(&bench.top("gone")));
    assert_eq!(fs::metadata(bench.top("long")).unwrap().mtime(), 1_000_000_000);
}

/// The capability is `cap_dac_override,cap_fowner=ep`, whose bits are the byte 0x0a.
#[test]
fn a_newline_in_an_attribute_is_data() {
    let capability = [1, 0, 0, 2, 0x0a, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let forged = b"\n13 path=evil\n\n";
    let records: [(&str, &[u8]); 4] =
        [("SCHILY.xattr.security.capability", &capability), ("SCHILY.xattr.user.note", forged), ("path", b"real"), ("uid", b"3000000")];
    let mut bench = Fixture::new();
    bench.unpack(Tar::new().file("before", "unaligned").pax(&records).file("short", "x").file("after", "").finish()).unwrap();
    assert_eq!(xattr(&bench.top("real"), "security.capability").as_deref(), Some(&capability[..]));
    assert_eq!(xattr(&bench.top("real"), "user.note").as_deref(), Some(&forged[..]));
    assert_eq!(["real", "after"].map(|name| fs::metadata(bench.top(name)).unwrap().uid()), [3_000_000, 0]);
    assert!(!bench.top("evil").exists());
}

/// Returns the total size of the files in a directory, counting hard links once.
fn written(directory: &Path) -> u64 {
    let files = fs::read_dir(directory).unwrap().map(|entry| fs::symlink_metadata(entry.unwrap().path()).unwrap());
    let files: std::collections::BTreeMap<_, _> = files.map(|file| (file.ino(), file.len())).collect();
    files.values().sum()
}

/// A short stream can declare huge sparse files.
#[test]
fn holes_are_counted_before_they_are_written() {
    let work = tempfile::tempdir().unwrap();
    let script = format!("truncate -s 9M one && truncate -s {MAX_LAYER_BYTES} two && tar -c --sparse --format=gnu -f layer.tar one two");
    let done = std::process::Command::new("bash").args(["-euc", &script]).current_dir(work.path()).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let mut bench = Fixture::new();
    let refusal = bench.rejection(fs::read(work.path().join("layer.tar")).unwrap());
    assert!(refusal.contains("exceeds the layer size limit at the entry `two`"), "{refusal}");
    assert!(written(&bench.top("")) < crate::limits::RATIO_EXEMPT_BYTES);
}

/// One file with many hard links in a lower layer would be copied up once for each name.
#[test]
fn copies_of_lower_layers_are_counted_before_they_are_made() {
    let names: Vec<String> = (0..9).map(|number| format!("name{number}")).collect();
    let mut bench = Fixture::new();
    bench.copies = 2_500;
    bench.unpack(names.iter().fold(Tar::new().file("big", [7; 1_000]), |tar, name| tar.link(name, "big")).finish()).unwrap();
    let refusal = bench.rejection(names.iter().fold(Tar::new(), |tar, name| tar.link(&format!("again-{name}"), name)).finish());
    assert!(refusal.contains("copies too much"), "{refusal}");
    assert_eq!(written(&bench.top("")), 2_000);
}

mod random {
    use super::*;
    use proptest::prelude::*;

    fn name() -> impl Strategy<Value = String> {
        "(/|\\.\\./|\\./|[ab]/|\\.wh\\.){0,3}([ab]|\\.\\.|\\.wh\\.a|\\.wh\\.\\.wh\\.\\.opq)?"
    }

    fn entry() -> impl Strategy<Value = (u8, String, String)> {
        (
            prop_oneof![Just(b'0'), Just(b'1'), Just(b'2'), Just(b'3'), Just(b'5'), Just(b'6')],
            name(),
            prop_oneof![name(), Just("../witness".to_owned())],
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(150))]

        /// No sequence of files, links, directories and whiteouts changes anything outside the
        /// layer.
        #[test]
        fn unpacking_modifies_nothing_outside_the_layer_directory(first in proptest::collection::vec(entry(), 0..6), second in proptest::collection::vec(entry(), 0..6)) {
            let mut bench = Fixture::new();
            for entries in [first, second] {
                let tar = entries.iter().fold(Tar::new(), |tar, (kind, name, target)| {
                    let target = if matches!(kind, b'1' | b'2') { target.as_bytes() } else { b"" };
                    tar.raw(&header(name.as_bytes(), *kind, target, 0), b"")
                });
                let _ = bench.unpack(tar.finish());
            }
            bench.assert_untouched("random layers");
        }

        #[test]
        fn random_input_never_panics(mut bytes in proptest::collection::vec(any::<u8>(), 0..2048)) {
            let mut bench = Fixture::new();
            let _ = bench.unpack(&bytes);
            bytes.splice(0..0, layer("x"));
            let _ = bench.unpack(&bytes);
            bench.assert_untouched("noise");
        }
    }
}

/// For each of GNU tar's formats, unpacking a layer gives the same result as GNU tar does.
#[test]
fn the_unpacked_tree_matches_that_of_another_unpacker() {
    let make = r#"
        mkdir -p tree/a/empty tree/b; cd tree
        long=$(printf 'n%.0s' $(seq 120)); mkdir -p "a/$long/$long"; echo deep > "a/$long/$long/file-$long"
        ln -s "../a/$long/$long/file-$long" b/long-link; ln -s missing b/dangling; ln -s / b/root
        echo set > a/setuid; chown 12:34 a/setuid; chmod 6711 a/setuid; ln a/setuid b/hard; ln b/dangling b/hard-dangling
        mkfifo -m 620 b/pipe; chmod 1777 b; chown -h 5:6 b/root; printf 'ü\n' > 'a/ü ñ'; truncate -s 3M a/hole; echo x >> a/hole
        touch -h -d @1234567 b/root a/setuid; touch -d @7654321 a/empty a"#;
    let list = r#"find . -printf '%p %y %m %U %G %s %n %l %Ts\n' | sort; find . -type f | sort | xargs -d '\n' sha256sum"#;
    let run = |dir: &Path, script: &str| {
        let done = std::process::Command::new("bash").args(["-euc", script]).current_dir(dir).output().unwrap();
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).unwrap()
    };
    for form in ["--format=gnu", "--format=pax", "--format=gnu --sparse"] {
        let mut bench = Fixture::new();
        let work = tempfile::tempdir().unwrap();
        run(work.path(), make);
        run(work.path(), &format!("tar -c {form} -C tree -f layer.tar . && mkdir other && tar -xp --numeric-owner -C other -f layer.tar"));
        bench.unpack(fs::read(work.path().join("layer.tar")).unwrap()).unwrap();
        let (ours, other) = (run(&bench.top(""), list), run(&work.path().join("other"), list));
        assert_eq!(ours.replace(" .\n", "\n"), other.replace(" .\n", "\n"), "{form}");
    }
}
