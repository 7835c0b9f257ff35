//! Copies of directories that change between the two passes.

use std::time::Duration;

use cluster_snapshots::Mirror;

use super::hosts::{Scratch, describe, shell};

const FILES: &str = "mkdir -p a b gone/deep retyped; echo a >a/file; echo b >b/file; touch -r a/file b/file
    for name in kept edited removed linked shrunk; do echo $name >$name; done
    ln kept a/same; ln -s /etc/passwd link; mkfifo pipe; truncate -s 100M sparse; chown 12:34 kept; chmod 4751 kept
    setfattr -n user.note -v text kept";
/// Each change hides from a comparison of sizes and modification times, or changes an entry's type.
const CHANGES: &str = "cp -p edited /tmp/$$; echo EDITED >edited; touch -r /tmp/$$ edited; rm /tmp/$$
    mv a c; mv b a; mv c b; rm -r removed gone retyped; echo file >retyped; mkdir removed; ln linked b/second
    ln -sfn /etc/group link; : >shrunk; chmod 700 . a; echo new >b/new";

#[tokio::test]
async fn the_second_pass_finds_every_change_and_copies_nothing_else() {
    let Some(hosts) = Scratch::new() else { return };
    let (source, target) = (hosts.path("source"), hosts.path("target"));
    std::fs::create_dir(&source).unwrap();
    shell(&source, FILES);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let mirror = Mirror::scan(source.clone(), target.clone(), hosts.path("mount")).await.unwrap();
    mirror.begin().await.unwrap();
    let inode = || shell(&target, "stat -c '%i %w' sparse");
    let before = inode();
    shell(&source, CHANGES);
    mirror.finish().await.unwrap();
    assert_eq!(describe(&target), describe(&source));
    assert_eq!((inode(), shell(&target, "stat -c %a .; du -m sparse")), (before, "700\n0\tsparse\n".to_owned()));
}

#[tokio::test]
async fn a_file_that_the_first_pass_has_left_incomplete_is_copied_again() {
    let Some(hosts) = Scratch::new() else { return };
    let (source, target) = (hosts.path("source"), hosts.path("target"));
    std::fs::create_dir(&source).unwrap();
    shell(&source, "echo complete >file");
    tokio::time::sleep(Duration::from_secs(3)).await;
    let mirror = Mirror::scan(source.clone(), target.clone(), hosts.path("mount")).await.unwrap();
    mirror.begin().await.unwrap();
    shell(&target, "echo comp >file");
    mirror.finish().await.unwrap();
    assert_eq!(describe(&target), describe(&source));
}
