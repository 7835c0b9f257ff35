//! Creating, reopening and growing pools, and full disks.

use std::fs;

use cluster_snapshots::{Pool, SnapshotError};

use crate::hosts::{Scratch, describe, name, replicate, shell};

const GIB: u64 = 1 << 30;

/// Leaves about `free` bytes on the hosts' disk.
fn fill(scratch: &Scratch, free: u64) {
    shell(&scratch.path(""), &format!("fallocate -l $(($(df -B1 --output=avail . | tail -1) - {free})) ballast"));
}

#[tokio::test]
async fn a_pool_grows_and_keeps_its_data_when_it_is_mounted_again() {
    let Some(scratch) = Scratch::new() else { return };
    let pool = Pool::open(&scratch.path("host")).await.unwrap();
    pool.set(1).create().await.unwrap();
    pool.reserve(3 * GIB).await.unwrap();
    shell(&pool.set(1).live(), "fallocate -l 2G large && echo text >small");
    let mounts = || shell(&scratch.path("host"), "findmnt --noheadings --mountpoint pool | wc -l; losetup --associated pool.img | wc -l");
    Pool::open(&scratch.path("host")).await.unwrap();
    assert_eq!(mounts(), "1\n1\n");
    pool.close().await.unwrap();
    let pool = Pool::open(&scratch.path("host")).await.unwrap();
    assert_eq!(fs::read_to_string(pool.set(1).live().join("small")).unwrap(), "text\n");
}

#[tokio::test]
async fn the_blocks_that_a_trim_has_released_are_reserved_again() {
    let Some(scratch) = Scratch::new() else { return };
    let pool = Pool::open(&scratch.path("host")).await.unwrap();
    let reserved = || shell(&scratch.path("host"), "du -B1 pool.img | cut -f1").trim().parse::<u64>().unwrap();
    shell(&scratch.path("host"), "fstrim pool");
    assert!(reserved() < GIB / 2);
    pool.reserve(0).await.unwrap();
    assert!(reserved() >= GIB);
}

#[tokio::test]
async fn a_full_disk_stops_the_growth_but_not_the_writes() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    fill(&scratch, 0);
    // root can also use the reserved blocks.
    shell(&scratch.path(""), "size=0; while fallocate -l $((size += 16))M rest; do :; done");
    let pool = Pool::open(&scratch.path("owner")).await.unwrap();
    assert!(matches!(pool.reserve(2 * GIB).await, Err(SnapshotError::NoSpace { .. })));
    shell(&owner.live(), "dd if=/dev/urandom of=file bs=1M count=20 conv=fsync");
    replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap();
    assert_eq!(describe(&standby.snapshot(name(1, 1)).unwrap()), describe(&owner.live()));
}

#[tokio::test]
async fn a_standby_without_space_keeps_its_snapshot_and_continues_when_there_is_some() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap();
    shell(&scratch.path("standby/pool"), "fallocate -l 600M neighbor");
    fill(&scratch, GIB / 2);
    shell(&owner.live(), "head -c 100M /dev/zero | tr '\\0' x >large");
    let refused = replicate(&mut owner, &mut standby, name(1, 2)).await;
    assert!(matches!(refused, Err(SnapshotError::NoSpace { .. })), "{refused:?}");
    assert!(matches!(Pool::open(&scratch.path("third")).await, Err(SnapshotError::NoSpace { .. })));
    assert_eq!(standby.snapshots().unwrap(), [name(1, 1)]);
    fs::remove_file(owner.live().join("large")).unwrap();
    replicate(&mut owner, &mut standby, name(1, 3)).await.expect("a small transfer may use the reserve");
    fs::remove_file(scratch.path("ballast")).unwrap();
    shell(&owner.live(), "head -c 100M /dev/zero | tr '\\0' x >large");
    replicate(&mut owner, &mut standby, name(1, 4)).await.unwrap();
    Pool::open(&scratch.path("third")).await.unwrap();
}

#[tokio::test]
async fn a_host_with_btrfs_needs_no_file() {
    let Some(scratch) = Scratch::new() else { return };
    shell(&scratch.path(""), "truncate -s 3G native.img && mkfs.btrfs -q native.img && mkdir standby && mount -o loop native.img standby");
    let (mut owner, mut standby) = scratch.pair().await;
    for number in 1..3 {
        shell(&owner.live(), &format!("echo text >{number} && mknod null-{number} c 1 3"));
        replicate(&mut owner, &mut standby, name(1, number)).await.unwrap();
    }
    standby.promote(name(1, 2)).await.unwrap();
    assert_eq!(describe(&standby.live()), describe(&owner.live()));
    assert!(!scratch.path("standby/pool.img").exists() && fs::write(standby.live().join("null-1"), "text").is_err());
}
