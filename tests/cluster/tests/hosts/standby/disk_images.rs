//! Owners that return with an older state of their disks. The manager is off with them, so nothing takes over meanwhile.

use std::fs;
use std::process::Command;

use super::{Shop, TAKEOVER};

impl Shop {
    fn while_off(&mut self, host: &str, meanwhile: impl FnOnce(&mut Self)) {
        ["m1", host].iter().for_each(|host| self.lab.power_off(host));
        meanwhile(self);
        ["m1", host].iter().for_each(|host| self.lab.power_on(host));
    }

    /// Saves an image of an owner's disk, and returns the number of the first write that it lacks.
    fn save_image(&mut self, host: &str) -> u64 {
        let disk = self.lab.disk(host);
        self.while_off(host, |_| {
            let paths = [&disk, &disk.with_extension("image")];
            assert!(Command::new("cp").args(["-a", "--sparse=always"]).args(paths).status().unwrap().success());
        });
        self.until_writing(host).pop().unwrap().first
    }

    fn restore_image(&self, host: &str) {
        let disk = self.lab.disk(host);
        fs::remove_dir_all(&disk).and_then(|()| fs::rename(disk.with_extension("image"), &disk)).unwrap();
    }

    /// Waits until a standby has none of its present snapshots any more.
    fn until_later_snapshots(&self, standby: &str) {
        let snapshots = || self.lab.shell(standby, "cd /var/lib/cluster/volumes/.standby/pool/*/snapshots && ls -d [0-9]*").out;
        let known = snapshots();
        self.lab.until_after(TAKEOVER, "the standby has only later snapshots", || {
            Some(snapshots()).filter(|now| !now.is_empty() && now.lines().all(|name| known.lines().all(|old| old != name)))
        });
    }

    /// Restores the owner's image, and checks that the next container continues with the standby's later data.
    fn assert_standby_takes_over(&mut self, [owner, standby]: &[String; 2], written: u64) {
        let count = self.runs().len();
        self.while_off(owner, |shop| shop.restore_image(owner));
        let runs = self.until_writing(standby);
        assert!(runs.len() == count + 1 && runs[count].first > written, "{runs:?}");
        assert!(self.replaced_writes(owner) < written);
    }
}

#[test]
fn an_owner_with_an_older_disk_does_not_overwrite_its_standby() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let pair = shop.until_state("current");
    let written = shop.save_image(&pair[0]);
    shop.until_later_snapshots(&pair[1]);
    shop.assert_standby_takes_over(&pair, written);
}

#[test]
fn no_task_starts_on_a_disk_from_before_the_conversion() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("false", "node.role==worker");
    let owner = shop.volume()["Node"].as_str().unwrap().to_owned();
    shop.until_writing(&owner);
    let written = shop.save_image(&owner);
    shop.deploy("true", "node.role==worker");
    let pair = shop.until_state("current");
    shop.until_writing(&owner);
    shop.assert_standby_takes_over(&pair, written);
}

#[test]
fn a_replaced_standby_keeps_the_writes_that_an_older_disk_lacks() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2", "w3"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    let written = shop.save_image(&owner);
    (0..2).for_each(|_| shop.until_later_snapshots(&standby));
    shop.while_off(&owner, |shop| {
        shop.lab.power_off(&standby);
        shop.restore_image(&owner);
    });
    shop.lab.until_after(3 * TAKEOVER, "another standby", || (shop.volume()["Standby"]["Node"] != *standby).then_some(()));
    shop.lab.power_on(&standby);
    assert!(shop.replaced_writes(&standby) > written);
}
