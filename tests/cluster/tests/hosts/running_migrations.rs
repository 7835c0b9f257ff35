//! No change stops a migration halfway.

use cluster_lab::{Lab, Project, binary};

struct Shop {
    lab: Lab,
    project: Project,
}

impl Shop {
    fn new() -> Self {
        let lab = Lab::cluster(&["m1"], &[]);
        let shop = Self { project: Project::new(&lab, "shop"), lab };
        shop.write("true", 1);
        shop.project.run_ok(&shop.lab, "m1", "deploy --yes");
        shop
    }

    fn write(&self, migration: &str, database: u32) {
        let common = "image: web, stop_grace_period: 1s, volumes: ['data:/data']";
        let services = [
            format!("db: {{{common}, environment: [VERSION={database}]}}"),
            format!("migrate: {{{common}, command: sh -c '{migration}', depends_on: [db]}}"),
            "web: {image: web, depends_on: {migrate: {condition: service_completed_successfully}}}".to_owned(),
        ];
        self.project.write("compose.yaml", &format!("services:\n  {}\nvolumes: {{data: }}\n", services.join("\n  ")));
    }

    /// Deploys a migration that runs until [`Self::release`], after `prologue`.
    fn begin(&self, prologue: &str) -> String {
        let migration = format!("{prologue} echo begin-2 >>/data/log; until test -e /data/go; do sleep 0.1; done; echo end-2 >>/data/log");
        self.write(&migration, 1);
        self.project.run_ok(&self.lab, "m1", "deploy --yes --detach");
        self.lab.until("the migration has begun", || (self.log() == "begin-2\n").then_some(()));
        migration
    }

    fn release(&self) {
        self.lab.shell("m1", "touch /var/lib/cluster/volumes/shop_data/data/go");
    }

    fn log(&self) -> String {
        self.lab.shell("m1", "cat /var/lib/cluster/volumes/shop_data/data/log").out
    }

    fn assert_refused(&self, command: &str) {
        let refused = self.project.try_run(&self.lab, "m1", command);
        assert!(refused.code != 0 && refused.err.contains("would be stopped halfway"), "{command}: {refused:?}");
    }
}

#[test]
fn a_deploy_waits_for_the_migration_of_the_deploy_before_it() {
    let shop = Shop::new();
    shop.begin("");
    shop.write("echo run-3 >>/data/log", 1);
    let output = shop.project.path().join("output");
    let deploy = format!("cd {} && {} deploy --yes 2>output", shop.project.path().display(), binary().display());
    let mut second = shop.lab.spawn_program("m1", "sh", &["-c", &deploy]);
    let is_waiting = || std::fs::read_to_string(&output).is_ok_and(|text| text.contains("waiting for the job shop-migrate"));
    shop.lab.until("it waits, or has ended", || (is_waiting() || second.try_wait().unwrap().is_some()).then_some(()));
    shop.release();
    assert!(second.wait().unwrap().success(), "{:?}", std::fs::read_to_string(&output));
    assert_eq!(shop.log(), "begin-2\nend-2\nrun-3\n");
}

#[test]
fn only_the_newest_of_the_deploys_that_wait_for_a_migration_is_applied() {
    let shop = Shop::new();
    shop.begin("");
    let mut deploys = [3, 4].map(|number| {
        shop.write(&format!("echo run-{number} >>/data/log"), 1);
        let output = shop.project.path().join(format!("output-{number}"));
        let deploy = format!("cd {} && {} deploy --yes 2>{}", shop.project.path().display(), binary().display(), output.display());
        let deploy = shop.lab.spawn_program("m1", "sh", &["-c", &deploy]);
        shop.lab.until("it waits", || std::fs::read_to_string(&output).is_ok_and(|text| text.contains("waiting for")).then_some(()));
        deploy
    });
    shop.release();
    assert_eq!(deploys.each_mut().map(|deploy| deploy.wait().unwrap().success()), [false, true]);
    assert_eq!(shop.log(), "begin-2\nend-2\nrun-4\n");
}

#[test]
fn a_second_attempt_is_protected_from_every_change_including_one_to_its_database() {
    let shop = Shop::new();
    let migration = shop.begin("mkdir /data/tried && exit 1;");
    for command in ["rollback --yes", "service restart shop-migrate", "service update --env-add A=1 shop-migrate", "restart db", "restart"]
    {
        shop.assert_refused(command);
    }
    shop.write(&migration, 2);
    shop.assert_refused("deploy --yes --timeout 1s");
    assert!(shop.project.run_ok(&shop.lab, "m1", "plan").err.contains("would wait for the job shop-migrate"));
    shop.release();
    shop.project.run_ok(&shop.lab, "m1", "deploy --yes");
    assert_eq!(shop.log(), "begin-2\nend-2\n");
}

#[test]
fn a_migration_that_keeps_failing_can_be_replaced() {
    let shop = Shop::new();
    shop.write("echo failed >>/data/log; sleep 1; exit 1", 1);
    shop.project.run_ok(&shop.lab, "m1", "deploy --yes --detach --no-rollback");
    shop.lab.until("it is tried again", || (shop.log().lines().count() > 1).then_some(()));
    shop.write("echo fixed >>/data/log", 1);
    shop.project.run_ok(&shop.lab, "m1", "deploy --yes");
    assert!(shop.log().ends_with("failed\nfixed\n"), "{}", shop.log());
}

#[test]
fn a_job_that_no_service_waits_for_is_protected_once_it_is_known_to_end() {
    let shop = Shop::new();
    let deploy = |script: &str, flags: &str| {
        let job = format!("seed: {{image: web, restart: 'no', stop_grace_period: 1s, volumes: ['data:/data'], command: sh -c '{script}'}}");
        shop.project.write("compose.yaml", &format!("services:\n  {job}\nvolumes: {{data: }}\n"));
        shop.project.try_run(&shop.lab, "m1", &format!("deploy --yes {flags}"))
    };
    assert_eq!(deploy("true", "").code, 0);
    assert_eq!(deploy("echo begin >>/data/log; until test -e /data/go; do sleep 0.1; done; echo end >>/data/log", "--detach").code, 0);
    shop.lab.until("it has begun", || (shop.log() == "begin\n").then_some(()));
    let early = deploy("echo next >>/data/log", "--timeout 1s");
    assert!(early.err.contains("would be stopped halfway"), "{early:?}");
    shop.release();
    assert_eq!(deploy("echo next >>/data/log", "").code, 0);
    assert_eq!(shop.log(), "begin\nend\nnext\n");
}
