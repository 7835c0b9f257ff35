//! Two hosts that share a set, and the steps of replication between them.

use std::path::{Path, PathBuf};
use std::process::Command;

use cluster_snapshots::{Pool, SnapshotError, SnapshotName, VolumeSet};
use nix::sched::{CloneFlags, unshare};
use tempfile::TempDir;

/// A temporary directory whose mounts exist only for this thread and those that it starts.
pub(crate) struct Scratch(TempDir);

impl Scratch {
    /// Returns `None` if the kernel cannot run the test.
    #[expect(clippy::print_stderr, reason = "the runner lists skipped tests")]
    pub(crate) fn new() -> Option<Self> {
        let is_supported = Command::new("sh").args(["-c", "modprobe btrfs; grep -qw btrfs /proc/filesystems && losetup --find"]).output();
        if !is_supported.unwrap().status.success() {
            eprintln!("skipped: this kernel has no btrfs or no loop devices");
            return None;
        }
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        shell(Path::new("/"), "mount --make-rprivate /");
        let scratch = Self(tempfile::tempdir().unwrap());
        // Reserved blocks of a sparse disk take no space on the machine.
        shell(
            scratch.0.path(),
            "truncate -s 16G disk.img && mkfs.ext4 -q -E lazy_itable_init=1 -J size=8 -N 1000 disk.img && mkdir disk && mount -o loop disk.img disk",
        );
        Some(scratch)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("disk").join(name)
    }

    /// Returns the set 1 with empty live data on the host `owner`, and the same set on the host `standby`.
    pub(crate) async fn pair(&self) -> (VolumeSet, VolumeSet) {
        let (mut owner, standby) = (self.set("owner", 1).await, self.set("standby", 1).await);
        owner.create().await.unwrap();
        (owner, standby)
    }

    pub(crate) async fn set(&self, host: &str, id: u128) -> VolumeSet {
        Pool::open(&self.path(host)).await.unwrap().set(id)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.path("")).status();
    }
}

pub(crate) fn shell(directory: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Describes every file with its metadata and content.
pub(crate) fn describe(directory: &Path) -> String {
    shell(
        directory,
        r"find . -mindepth 1 -printf '%p %y %m %U:%G %n %l %T@\n' | sort
          find . -type f -print0 | sort -z | xargs -0r cksum
          find . -print0 | sort -z | xargs -0 getfattr -hd -m -",
    )
}

pub(crate) fn name(pairing: u64, number: u64) -> SnapshotName {
    SnapshotName { pairing, number }
}

/// Takes a snapshot, and returns the base that the standby has with the stream.
pub(crate) async fn stream(owner: &mut VolumeSet, standby: &VolumeSet, name: SnapshotName) -> (Option<SnapshotName>, Vec<u8>) {
    let (base, mut stream) = (owner.common_base(&standby.snapshots().unwrap()).unwrap(), Vec::new());
    owner.take(name).await.unwrap();
    assert_eq!(owner.send(name, base, &mut stream).await.unwrap(), stream.len() as u64);
    (base, stream)
}

/// Replicates one snapshot, and returns the length of its stream.
pub(crate) async fn replicate(owner: &mut VolumeSet, standby: &mut VolumeSet, name: SnapshotName) -> Result<usize, SnapshotError> {
    let (base, stream) = stream(owner, standby, name).await;
    assert_eq!(standby.receive(name, base, &stream[..]).await?, stream.len() as u64);
    owner.confirm(name).await.map(|()| stream.len())
}
