//! Runs the commands of the daily loop in a Compose project's directory, against a daemon with the
//! fake runtime.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use cluster_cli_tests::{CommandOutput, Daemon};

const SHOP: &str = "name: shop
x-common: &common
  restart: always
  deploy: {update_config: {monitor: 10ms, failure_action: rollback, order: start-first}}
services:
  web: {<<: *common, image: 'web:1', depends_on: [Order_DB]}
  worker.v2: {<<: *common, image: 'worker:1'}
  Order_DB: {<<: *common, image: 'db:1'}
  debug: {<<: *common, image: 'debug:1', profiles: [tools]}
";

struct Shop {
    daemon: Daemon,
    directory: tempfile::TempDir,
}

impl Shop {
    fn new(file: &str) -> Self {
        let shop = Self { daemon: Daemon::start(), directory: tempfile::tempdir().unwrap() };
        shop.daemon.ok(&["init", "--advertise-addr", &shop.daemon.address]);
        shop.write("compose.yaml", file);
        shop
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.path().join(name), text).unwrap();
    }

    fn try_run(&self, line: &str) -> CommandOutput {
        self.daemon.command(&line.split(' ').collect::<Vec<_>>()).current_dir(&self.directory).output().unwrap().into()
    }

    fn ok(&self, line: &str) -> CommandOutput {
        let output = self.try_run(line);
        assert_eq!(output.code, 0, "{line}: {}", output.text());
        output
    }

    fn lines(&self, line: &str) -> String {
        self.ok(line).stdout.lines().collect::<Vec<_>>().join(" ")
    }

    fn images(&self) -> String {
        self.lines("stack services shop --format {{.Image}}")
    }
}

#[test]
fn short_names_work_in_the_directory_of_the_project() {
    let shop = Shop::new(SHOP);
    shop.ok("up -d --build --wait --scale web=2");
    assert_eq!(shop.lines("ps --format {{.Name}}"), "shop-order-db.1 shop-web.1 shop-web.2 shop-worker-v2.1");
    assert_eq!(shop.lines("service inspect -f {{.Name}} web.2 worker.v2.1"), "shop-web.2 shop-worker-v2.1");
    for line in ["logs web Order_DB.1", "why web", "rollout status web", "service history web", "scale -d web=3", "restart -d worker.v2"] {
        shop.ok(line);
    }
    assert_eq!(shop.lines("stack services shop -f name=shop-wo --format {{.Name}}"), "shop-worker-v2");
    assert_eq!((shop.lines("stack ls -q -f name=sh").as_str(), shop.lines("stack ls -q -f name=x").as_str()), ("shop", ""));
    assert_eq!((shop.ok("stack ps shop -q").stdout.is_empty(), shop.try_run("stack ps other").code), (false, 3));

    let outside = shop.daemon.try_run(&["service", "ps", "web"]);
    assert!(outside.code == 3 && outside.stderr.contains("did you mean `shop-web`?"), "{}", outside.text());
    let file = shop.directory.path().join("compose.yaml");
    assert!(shop.daemon.command(&["service", "ps", "web"]).env("COMPOSE_FILE", file).output().unwrap().status.success());
    assert!(shop.daemon.command(&["service", "ps", "web"]).env("COMPOSE_PROJECT_NAME", "shop").output().unwrap().status.success());

    shop.ok("service create -d --name web --label note=one\ntwo other:1");
    assert!(shop.ok("service inspect --pretty web").stdout.contains("note=one\\x0atwo"), "the existing service wins");
    shop.write("compose.yaml", "services: [");
    assert_eq!(shop.ok("service ps shop-web").stderr, "");
}

#[test]
fn a_deploy_of_named_services_changes_nothing_else() {
    let shop = Shop::new(SHOP);
    shop.ok("deploy web");
    assert_eq!(shop.images(), "db:1 web:1");
    shop.write("compose.yaml", &SHOP.replace(":1", ":2"));
    shop.ok("deploy --no-deps web debug");
    assert_eq!(shop.images(), "debug:2 db:1 web:2");
    let plan = shop.ok("plan Order_DB").stdout;
    assert!(plan.starts_with("plan  shop: 1 to update\n"), "{plan}");
    assert_eq!(shop.try_run("deploy wbe").code, 3);
    let before = shop.lines("ps -q web");
    shop.ok("up --force-recreate --no-deps web");
    assert_ne!(shop.lines("ps -q web"), before);
}

#[test]
fn a_deploy_prunes_removed_services_but_not_those_of_inactive_profiles() {
    let shop = Shop::new(SHOP);
    shop.ok("deploy --profile tools");
    shop.write("compose.yaml", &SHOP.replace("  worker.v2", "  #").replace(":1", ":2"));
    shop.ok("deploy");
    assert_eq!(shop.images(), "debug:1 db:2 web:2");
    shop.ok("up --remove-orphans");
    assert_eq!(shop.images(), "debug:1 db:2 web:2");
}

#[test]
fn paths_that_are_shared_with_an_inactive_profile_stay_in_their_volume() {
    let file = SHOP.replace("profiles:", "volumes: ['./data:/data'], profiles:");
    let file = file.replace("'db:1'", "'db:1', volumes: ['./data/rows:/rows']").replace("'web:1'", "'web:1', volumes: ['./data:/srv:ro']");
    let shop = Shop::new(&file);
    std::fs::create_dir_all(shop.directory.path().join("data/rows")).unwrap();
    shop.ok("deploy --profile tools");
    let tasks = shop.lines("ps -q");
    shop.ok("deploy");
    assert_eq!(shop.lines("ps -q"), tasks);
    shop.ok("down");
    shop.ok("deploy");
    assert_eq!(shop.lines("volume ls -q"), "shop_data.folder");
    shop.write("compose.yaml", &file.replace("rows:/rows", "rows:/rows:ro"));
    let deployed = shop.ok("deploy").text();
    assert!(deployed.contains("does not show what containers have written to volume shop_data.folder"), "{deployed}");
}

#[test]
fn down_deletes_the_volumes_of_a_profile_only_if_it_is_active() {
    let file = SHOP.replace("profiles:", "volumes: [/scratch, 'both:/both', './local:/local'], profiles:");
    let file = file.replace("'db:1'", "'db:1', volumes: ['both:/both', 'rows:/rows']");
    let shop = Shop::new(&format!("{file}volumes: {{both: , rows: }}\n"));
    std::fs::create_dir(shop.directory.path().join("local")).unwrap();
    shop.ok("deploy --profile tools");
    let volumes = shop.lines("volume ls -q");
    assert_eq!(volumes.split(' ').count(), 4, "{volumes}");
    for _ in 0..2 {
        shop.ok("down --volumes --yes");
        assert_eq!(shop.lines("volume ls -q"), volumes.replace(" shop_rows", ""));
    }
    shop.ok("down --volumes --yes --profile tools");
    assert_eq!(shop.lines("volume ls -q"), "");
}

#[test]
fn a_rollback_undoes_exactly_the_last_deploy() {
    let shop = Shop::new(SHOP);
    shop.ok("deploy");
    assert_eq!(shop.try_run("stack rollback").code, 3, "the first deploy has no predecessor");
    let second = SHOP.replace("db:1", "db:2");
    shop.write("compose.yaml", &second);
    shop.ok("deploy");
    shop.write("compose.yaml", &second.replace(":1", ":3"));
    shop.ok("deploy --profile tools");
    shop.ok("restart Order_DB web");
    let rollback = shop.ok("stack rollback");
    assert!(rollback.stderr.contains("- service shop-debug"), "{}", rollback.text());
    assert_eq!(shop.images(), "db:2 web:1 worker:1");
    assert!(shop.ok("stack rollback shop").stderr.contains("already been rolled back"));
    assert_eq!(shop.images(), "db:2 web:1 worker:1");
}

#[test]
fn plans_and_previews_show_no_secrets() {
    let file =
        "{name: shop, services: {web: {image: web, restart: always, env_file: app.env, environment: [LEVEL=v1, 'URL=pg://u:hidden1@db']}}}";
    let shop = Shop::new(file);
    shop.write("app.env", "LICENSE=hidden1\nREMOVED=hidden1\n");
    shop.ok("deploy");
    shop.write("app.env", "LICENSE=hidden2\n");
    shop.write("compose.yaml", &file.replace('1', "2"));
    let plan = shop.ok("plan").text();
    assert!(plan.contains("LEVEL=v2") && plan.contains("LICENSE=*** (changed)") && !plan.contains("hidden"), "{plan}");
    let preview = shop.ok("service update --dry-run --format json --env-add API_TOKEN=hidden3 web").text();
    assert!(preview.contains("API_TOKEN=***") && !preview.contains("hidden"), "{preview}");
}

#[test]
fn a_failed_deploy_ends_with_what_is_serving() {
    let shop = Shop::new(SHOP);
    shop.ok("deploy worker.v2");
    shop.write("compose.yaml", &SHOP.replace("worker:1", "fake/unstartable"));
    let rolled_back = shop.try_run("deploy worker.v2");
    assert_eq!(rolled_back.code, 8, "{}", rolled_back.text());
    assert!(rolled_back.stderr.ends_with("The previous version is serving.\n"), "{}", rolled_back.text());
    shop.write("compose.yaml", "{name: shop, services: {seed: {image: fake/exit-7, restart: 'no'}}}");
    let failed = shop.try_run("deploy --no-rollback seed");
    assert!(failed.code == 7 && failed.stderr.contains("Nothing of shop-seed is running.\n"), "{}", failed.text());
}
