//! The leases: a node without one does not write, and either one is enough.

use std::time::Duration;

use super::{MANAGERS, Shop};

/// More writes than fit into a lease.
const WRITES_BEYOND_LEASE: u64 = 240;

impl Shop {
    /// Asserts that the only container keeps writing for longer than a lease lasts.
    fn outlast_lease(&self) {
        let goal = self.runs()[0].last + WRITES_BEYOND_LEASE;
        self.lab.until_after(Duration::from_secs(20), "the container outlasts a lease", || (self.runs()[0].last >= goal).then_some(()));
        assert_eq!(self.runs().len(), 1);
    }
}

#[test]
fn an_owner_that_is_cut_off_or_has_no_daemon_stops_writing_before_its_standby_starts() {
    let Some(mut shop) = Shop::new(&MANAGERS, &[]) else { return };
    shop.deploy("true", "node.role==manager");
    let [owner, standby] = shop.until_state("current");
    shop.until_writing(&owner);
    shop.avoid(&owner);
    shop.lab.unplug(&owner);
    shop.until_writing(&standby);
    shop.lab.plug(&owner);
    shop.replaced();

    let [owner, standby] = shop.until_state("current");
    shop.avoid(&owner);
    shop.lab.kill_daemon(&owner, "KILL");
    shop.until_writing(&standby);
    // A daemon that starts thaws the containers that it finds.
    shop.lab.start(&owner);
    shop.lab.until("the frozen container is gone", || (cluster_lab::processes(&shop.lab, &owner, "/ledger/writer") == 0).then_some(()));
    assert_eq!(shop.until_writing(&standby).len(), 3);
}

#[test]
fn the_container_keeps_running_without_managers_and_while_its_daemon_is_stopped() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let pair @ [owner, standby] = &shop.until_state("current");
    shop.until_writing(owner);
    shop.lab.power_off("m1");
    shop.lab.kill_daemon(owner, "KILL");
    shop.lab.start(owner);
    shop.outlast_lease();

    // The owner's daemon stops before it has reported to the new leader.
    shop.lab.while_stalled(owner, |lab| {
        lab.power_on("m1");
        lab.until("there is a leader", || (lab.try_run("m1", &["volume", "ls"]).code == 0).then_some(()));
        lab.shell(owner, "kill -TERM $(cat /run/daemon.pid)");
    });
    shop.lab.wait_for_daemon_exit(owner);
    for host in [standby, "m1"] {
        shop.lab.kill_daemon(host, "TERM");
    }
    shop.outlast_lease();
    shop.lab.start("m1");
    shop.lab.start(standby);
    shop.until_state("suspended");
    assert!(shop.refused("volume takeover --yes shop_data").contains("may write without a lease"));
    shop.lab.start(owner);
    assert_eq!(&shop.until_state("current"), pair);
    assert_eq!(shop.until_writing(owner).len(), 1);
}
