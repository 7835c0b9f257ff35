//! Replication, takeovers and the way back.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cluster_snapshots::SnapshotError;

use crate::hosts::{Scratch, describe, name, replicate, shell, stream};

const FILES: &str = r"mkdir -p db/data/deep/er && cd db/data
    head -c 8M /dev/urandom >table && cp --reflink table clone && ln table link && ln -s /etc/passwd symlink
    truncate -s 64M sparse && echo end >>sparse && mkfifo fifo && mknod whiteout c 0 0 && echo text >'a name
with a newline'
    chown -R 70:70 deep && chmod 4750 table && setfattr -n user.note -v text sparse
    echo >ping && setfattr -n security.capability -v 0sAQAAAgAgAAAAAAAAAAAAAAAAAAA= ping";

const CHANGES: &str = "cd db/data && dd if=/dev/urandom of=table bs=8k count=1 seek=100 conv=notrunc status=none
    mv deep/er shallow && mv deep shallow/deep && rm fifo && truncate -s 1M clone && fallocate --punch-hole -o 0 -l 4096 table";

#[tokio::test]
async fn a_standby_gets_all_files_and_then_only_the_changes() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    shell(&owner.live(), FILES);
    assert!(replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap() > 8 << 20);
    assert_eq!(describe(&standby.snapshot(name(1, 1)).unwrap()), describe(&owner.live()));
    shell(&owner.live(), CHANGES);
    assert!(replicate(&mut owner, &mut standby, name(1, 2)).await.unwrap() < 64 << 10);
    assert!(replicate(&mut owner, &mut standby, name(1, 3)).await.unwrap() < 1 << 10);
    assert_eq!((owner.snapshots().unwrap(), standby.snapshots().unwrap()), (vec![name(1, 3)], vec![name(1, 2), name(1, 3)]));
    standby.promote(name(1, 3)).await.unwrap();
    assert_eq!(describe(&standby.live()), describe(&owner.live()));
}

#[tokio::test]
async fn a_pool_holds_the_longest_link_and_attribute_of_ext4() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    shell(&owner.live(), "ln -s $(printf %04095d 0) link && echo >file && setfattr -n user.note -v $(printf %04000d 0) file");
    replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap();
    let copy = standby.snapshot(name(1, 1)).unwrap();
    assert_eq!(fs::read_link(copy.join("link")).unwrap().as_os_str().len(), 4095);
    assert_eq!(describe(&copy), describe(&owner.live()));
}

#[tokio::test]
async fn only_the_small_changed_extents_are_read_ahead() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    shell(&owner.live(), "head -c 8M /dev/urandom >table");
    replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap();
    let pages = "for page in 1 300 700; do dd if=/dev/urandom of=table bs=8k count=1 seek=$page conv=notrunc status=none; done";
    shell(&owner.live(), &format!("{pages}; dd if=/dev/urandom of=log bs=4M count=1 status=none"));
    owner.take(name(1, 2)).await.unwrap();
    assert_eq!(owner.read_ahead(name(1, 2), name(1, 1)).await.unwrap(), 3 * 8192);
}

#[tokio::test]
async fn more_changes_than_are_read_ahead_arrive_completely() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap();
    (0..4_000).for_each(|number| fs::write(owner.live().join(format!("{number:0250}")), "text").unwrap());
    assert!(replicate(&mut owner, &mut standby, name(1, 2)).await.unwrap() > 4 << 20);
    assert_eq!(owner.snapshots().unwrap(), [name(1, 2)]);
    assert_eq!(describe(&standby.snapshot(name(1, 2)).unwrap()), describe(&owner.live()));
}

#[tokio::test]
async fn the_hosts_keep_a_common_base_when_acknowledgments_are_lost() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap();
    for number in 2..5 {
        fs::write(owner.live().join("number"), number.to_string()).unwrap();
        let (base, stream) = stream(&mut owner, &standby, name(1, number)).await;
        standby.receive(name(1, number), base, &stream[..]).await.unwrap();
        assert_eq!((base, standby.snapshots().unwrap()), (Some(name(1, 1)), vec![name(1, 1), name(1, number)]));
    }
    assert_eq!(describe(&standby.snapshot(name(1, 4)).unwrap()), describe(&owner.live()));
}

#[tokio::test]
async fn a_former_owner_keeps_its_data_and_becomes_the_standby_with_a_small_transfer() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    shell(&owner.live(), FILES);
    replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap();
    for pairing in 1..5 {
        fs::write(owner.live().join("lost"), "not replicated").unwrap();
        let before = describe(&owner.live());
        standby.promote(name(pairing, 1)).await.unwrap();
        (owner, standby) = (standby, owner);
        fs::write(owner.live().join(format!("written-{pairing}")), "text").unwrap();
        let refused = replicate(&mut owner, &mut standby, name(pairing + 1, 1)).await;
        assert!(matches!(refused, Err(SnapshotError::Occupied(_))), "{refused:?}");
        let replaced = standby.set_aside().await.unwrap();
        assert!(replicate(&mut owner, &mut standby, name(pairing + 1, 1)).await.unwrap() < 64 << 10);
        assert_eq!(describe(&replaced), before);
        assert_eq!(describe(&standby.snapshot(name(pairing + 1, 1)).unwrap()), describe(&owner.live()));
    }
}

#[tokio::test]
async fn nothing_is_promoted_without_a_snapshot_or_over_live_data() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    assert!(matches!(standby.promote(name(1, 1)).await, Err(SnapshotError::NoSnapshot(_))));
    assert!(!standby.live().exists());
    replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap();
    assert!(matches!(owner.promote(name(1, 1)).await, Err(SnapshotError::Occupied(_))));
}

#[tokio::test]
async fn a_subvolume_inside_a_volume_is_reported() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, _) = scratch.pair().await;
    shell(&owner.live(), "mkdir db && btrfs subvolume create db/inner");
    assert!(matches!(owner.take(name(1, 1)).await, Err(SnapshotError::NestedSubvolume(path)) if path == "db/inner"));
}

#[tokio::test]
async fn two_volumes_that_are_written_in_turn_belong_to_one_instant() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    let (live, stop) = (owner.live(), Arc::new(AtomicBool::new(false)));
    let mut files = ["log", "table"].map(|volume| fs::File::create(live.join(volume)).unwrap());
    let stopped = Arc::clone(&stop);
    let writer = std::thread::spawn(move || {
        while !stopped.load(Ordering::Relaxed) {
            files.iter_mut().try_for_each(|file| std::io::Write::write_all(file, b"x").and_then(|()| file.sync_data())).unwrap();
        }
    });
    let length = |directory: &std::path::Path, volume| directory.join(volume).metadata().unwrap().len();
    for number in 1..=10 {
        // A byte of the table is written only after the same byte of the log was synced.
        let synced = length(&live, "table");
        replicate(&mut owner, &mut standby, name(1, number)).await.unwrap();
        let [log, table] = ["log", "table"].map(|volume| length(&standby.snapshot(name(1, number)).unwrap(), volume));
        assert!(log >= synced && (table..=table + 1).contains(&log), "{synced} were synced, and the copy has {log} and {table}");
    }
    stop.store(true, Ordering::Relaxed);
    writer.join().unwrap();
    assert!(length(&live, "table") > 10);
}
