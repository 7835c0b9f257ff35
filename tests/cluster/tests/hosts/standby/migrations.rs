//! Migrations whose writes a takeover loses.

use super::Shop;

impl Shop {
    /// Adds a migration that runs `script`, and a service that waits for it.
    fn write_migration(&self, script: &str) {
        self.write_file("true", "node.role==worker");
        let jobs = format!(
            "services:
  migrate: {{image: web, restart: 'no', command: [sh, -c, '{script}'], volumes: ['data:/data']}}
  app: {{image: web, depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}"
        );
        let file = std::fs::read_to_string(self.project.path().join("compose.yaml")).unwrap();
        self.project.write("compose.yaml", &file.replacen("services:", &jobs, 1));
    }

    /// Completes a migration that does not reach the standby. Returns the owner and the standby.
    fn migrate_without_standby(&self) -> [String; 2] {
        self.deploy("true", "node.role==worker");
        let [owner, standby] = self.until_state("current");
        self.write_migration("echo migrated >>/data/schema");
        assert_eq!(self.lab.shell(&owner, &format!("ip route add blackhole {}", self.lab.ip(&standby))).code, 0);
        self.run("deploy");
        [owner, standby]
    }

    fn until_migrated(&self, host: &str) {
        self.lab.until("the migration has run again", || (self.in_volume(host, "cat schema || true") == "migrated\n").then_some(()));
        self.lab.until_running("m1", "shop-app", 1);
    }
}

#[test]
fn a_migration_that_a_takeover_loses_runs_again() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    let [owner, standby] = shop.migrate_without_standby();
    shop.lab.power_off(&owner);
    shop.until_writing(&standby);
    shop.until_migrated(&standby);
    assert!(shop.run("service history shop-migrate").contains(&format!("its writes on {owner} may be lost")));
    assert!(shop.run("deploy").contains("does not run again"));
}

#[test]
fn a_lost_migration_runs_when_the_next_release_is_undone_after_the_takeover() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    let [owner, standby] = shop.migrate_without_standby();
    shop.write_migration("until [ -e /data/fail ]; do sleep 0.1; done; exit 1");
    shop.run("deploy --detach");
    shop.lab.until_running("m1", "shop-migrate", 1);
    shop.lab.power_off(&owner);
    shop.until_writing(&standby);
    // A job that fails within 30 seconds of its database's start may be excused, and then undoes nothing.
    let started = std::time::Instant::now();
    shop.lab.until("the takeover no longer excuses a failure", || (started.elapsed().as_secs() > 32).then_some(()));
    shop.in_volume(&standby, "test ! -e schema; touch fail");
    shop.until_migrated(&standby);
}

#[test]
fn a_migration_runs_again_if_the_standby_was_unplugged_until_the_owner_failed() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    shop.until_writing(&owner);
    shop.lab.unplug(&standby);
    shop.until_status(&format!("node {standby} is down"));
    shop.write_migration("echo migrated >>/data/schema");
    shop.run("deploy");
    shop.lab.power_off(&owner);
    shop.lab.plug(&standby);
    shop.until_writing(&standby);
    shop.until_migrated(&standby);
}

#[test]
fn a_rollback_to_a_version_whose_migration_was_lost_runs_it() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    let [owner, standby] = shop.migrate_without_standby();
    shop.write_migration("exit 1");
    shop.refused("deploy --no-rollback");
    shop.lab.power_off(&owner);
    shop.until_writing(&standby);
    shop.lab.until("the repeated job has failed", || {
        let events = shop.run("events --since 10m --until 0s");
        events.contains("service shop-migrate run 3 ended").then_some(())
    });
    shop.in_volume(&standby, "test ! -e schema");
    assert!(!shop.run("rollback --yes shop").contains("does not run again"));
    shop.until_migrated(&standby);
}
