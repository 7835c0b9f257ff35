//! Returns that cannot succeed, and returns after the cluster has changed.

use super::shop::Shop;

fn fail_to_return(shop: &Shop, reason: &str) {
    let failed = shop.lab.try_run("m1", &["adopt", "shop", "--back", "--timeout", "8s"]);
    assert!(failed.code == 8 && failed.err.contains("the return has failed") && failed.err.contains(reason), "{failed:?}");
    shop.await_orders();
}

#[test]
fn a_return_needs_healthy_containers_and_a_failed_one_keeps_what_was_deployed() {
    let shop = Shop::project();
    let others = "services:
      web: {volumes: [./flags:/flags:ro], healthcheck: {test: '! cat /flags/broken', interval: 10s}}
      idle: {image: shop-web, restart: always}
      once: {image: shop-web, volumes: [./flags:/flags:ro], stop_grace_period: 0s, command: [sh, -c, 'until cat /flags/done; do sleep 1; done']}";
    shop.run("m1", &format!("mkdir flags; cat >compose.override.yaml <<'END'\n{others}\nEND\ndocker compose up -d --wait"));
    assert!(shop.lab.run_ok("m1", &["adopt", "shop", "--plan"]).out.contains("shop-once: it is stopped and starts from the beginning"));
    shop.start_client();
    shop.adopt(&[]);
    shop.run("m1", "touch flags/done; $CLUSTER_BIN config create later confirmation");
    shop.lab.run_ok("m1", &["service", "update", "--env-add", "VERSION=2", "--config-add", "later", "shop-idle"]);
    shop.run(
        "m1",
        "$CLUSTER_BIN scale shop-idle=2; rm flags/done; $CLUSTER_BIN service update --no-healthcheck shop-web; touch flags/broken",
    );
    shop.lab.run_ok("m1", &["volume", "update", "--retention", "last=57", "shop_data"]);
    fail_to_return(&shop, "shop-web-1 is not healthy in Docker");
    let volume = shop.lab.run_ok("m1", &["volume", "inspect", "shop_data"]).out;
    assert!(volume.contains(r#"\"last\":57"#), "{volume}");
    assert_eq!(shop.lab.run_ok("m1", &["exec", "shop-idle.2", "sh", "-c", "echo $VERSION; cat /later"]).out, "2\nstored\n");
    shop.run("m1", "rm flags/broken");
    let returned = shop.lab.run_ok("m1", &["adopt", "shop", "--back"]);
    assert_eq!(returned.err.matches("of shop-idle did not come from Docker").count(), 1, "{returned:?}");
    shop.await_orders();
    shop.check_orders();
    assert_eq!(
        shop.run("m1", "docker ps --format '{{.Names}}' | sort"),
        "shop-db-1\nshop-idle-1\nshop-web-1",
        "the completed task is not run again"
    );
    assert_eq!(shop.lab.list("m1", &["network", "ls"]).iter().filter(|it| it["Name"].to_string().contains("shop")).count(), 0);
}

#[test]
fn a_return_that_cannot_succeed_stops_nothing() {
    let shop = Shop::project();
    shop.start_client();
    shop.adopt(&[]);
    let tasks = || Vec::from_iter(shop.lab.running("m1", "shop-db").iter().map(|task| task["ID"].clone()));
    let (before, docker) = (tasks(), "docker -H unix:///run/cluster/docker.sock");
    shop.run("m1", &format!("{docker} run -d --name reader -v shop_data:/data:ro shop-web sleep 999"));
    fail_to_return(&shop, "the container reader on m1 mounts the volume shop_data");
    shop.run("m1", &format!("{docker} rm -f reader; mount -t tmpfs -o size=1m full /var/lib/cluster/docker"));
    fail_to_return(&shop, "is full");
    assert_eq!(tasks(), before);
    assert!(shop.check_orders().iter().all(|order| order.is_stored));
}

#[test]
fn a_host_that_joins_again_can_return_and_another_cluster_can_adopt_the_stack() {
    let shop = Shop::swarm();
    shop.start_client();
    shop.adopt(&[]);
    shop.lab.run_ok("w1", &["leave", "--force"]);
    shop.lab.join("m1", "worker", &["w1"]);
    shop.lab.run_ok("m1", &["node", "update", "--label-add", "disk=large", "w1"]);
    shop.await_orders();
    shop.adopt(&["--back"]);
    shop.await_orders();
    shop.lab.run_ok("w1", &["leave"]);
    shop.lab.run_ok("m1", &["leave", "--force"]);
    shop.lab.form(&["m1"], &["w1"]);
    shop.adopt(&[]);
    shop.await_orders();
    shop.check_orders();
}

#[test]
fn a_volume_that_a_restore_has_put_on_another_host_returns_after_a_move() {
    let shop = Shop::swarm();
    let lab = &shop.lab;
    shop.adopt(&[]);
    shop.run("m1", "echo 'a long passphrase for the backups' >passphrase");
    shop.run("m1", "$CLUSTER_BIN backup-target create peers hosts --passphrase-file passphrase --schedule never --verify never");
    lab.run_ok("m1", &["node", "update", "--label-add", "disk=large", "m1"]);
    lab.run_ok("m1", &["volume", "backup", "shop_data"]);
    lab.run_ok("m1", &["volume", "restore", "--yes", "--node", "m1", "shop_data"]);
    shop.start_client();
    shop.await_orders();
    let tasks = || Vec::from_iter(lab.running("m1", "shop-db").iter().map(|task| task["ID"].clone()));
    let before = tasks();
    fail_to_return(&shop, "cluster volume move --to w1 shop_data");
    assert_eq!(tasks(), before);
    lab.run_ok("m1", &["volume", "move", "--to", "w1", "shop_data"]);
    shop.run("m1", "(cat password; echo) >rotated; $CLUSTER_BIN secret update shop_password rotated");
    assert!(lab.run_ok("m1", &["adopt", "shop", "--back"]).err.contains("Docker still has the old value"));
    lab.run_ok("m1", &["secret", "rm", "shop_password"]);
    shop.await_orders();
    shop.check_orders();
    // The anonymous volume has returned under a name, which the user's file does not have.
    shop.adopt(&[]);
    shop.run("m1", "ENDPOINT_MODE=dnsrr PORT_MODE=host $CLUSTER_BIN stack deploy -c stack.yaml shop");
    lab.run_ok("m1", &["volume", "move", "--to", "m1", "shop_data"]);
    shop.run("m1", "$CLUSTER_BIN adopt shop --finish --yes");
    shop.await_orders();
    shop.check_orders();
}

/// Recovers the cluster from states that are older than a return and than a switch.
fn recover_older_states(shop: &Shop, by_hand: &str) {
    let recover = |backup: &str| shop.run("m1", &format!("$CLUSTER_BIN recover --force --yes --from {backup}"));
    let refusal = |flag: &str| shop.lab.try_run("m1", &["adopt", "shop", "--yes", flag]).err;
    let containers = || Vec::from_iter(shop.hosts().iter().map(|host| shop.run(host, "docker ps -q")));
    shop.start_client();
    shop.adopt(&[]);
    shop.run("m1", "$CLUSTER_BIN backup switched; $CLUSTER_BIN adopt shop --back; $CLUSTER_BIN backup returned");
    let before = containers();
    recover("switched");
    shop.lab.until("it is reported", || shop.lab.try_run("m1", &["adopt"]).out.contains("Docker has its volumes again").then_some(()));
    assert!(refusal("--finish").contains("older than its return"));
    shop.adopt(&["--back"]);
    shop.await_orders();
    assert_eq!(containers(), before);
    shop.adopt(&[]);
    recover("returned");
    shop.lab.until("it is refused", || refusal("--back").contains("has no record of").then_some(()));
    for host in shop.hosts() {
        shop.lab.until("the tasks end", || (shop.lab.shell(host, "pgrep 'postgres|httpd'").code == 1).then_some(()));
    }
    let put_back = "rm /var/lib/cluster/docker/volumes/shop_data/_data; mv /var/lib/cluster/volumes/shop_data/data /var/lib/cluster/docker/volumes/shop_data/_data";
    shop.run(shop.hosts()[shop.hosts().len() - 1], put_back);
    shop.run("m1", by_hand);
    shop.await_orders();
    shop.check_orders();
}

#[test]
fn a_recovered_cluster_leaves_a_returned_project_running_and_reports_a_lost_adoption() {
    let by_hand = r#"link=$(docker inspect -f '{{range .Mounts}}{{if .Name}}{{.Source}}{{end}}{{end}}' shop-web-1)
        rm $link; mv /var/lib/cluster/volumes/shop_web_receipts-1/data $link
        docker network rm shop_default; docker compose up -d --force-recreate"#;
    recover_older_states(&Shop::project(), by_hand);
}

#[test]
fn a_recovered_cluster_leaves_a_returned_stack_running_and_reports_a_lost_adoption() {
    let by_hand = "link=/var/lib/cluster/docker/volumes/shop_web_receipts-1/_data
        rm $link; mv /var/lib/cluster/volumes/shop_web_receipts-1/data $link; docker service rm shop_db shop_web
        echo '{version: \"3.8\", services: {web: {volumes: [\"kept:/receipts\"]}}, volumes: {kept: {name: shop_web_receipts-1}}}' >named.yaml
        ENDPOINT_MODE=dnsrr PORT_MODE=host docker stack deploy --resolve-image never -c stack.yaml -c named.yaml shop";
    recover_older_states(&Shop::swarm(), by_hand);
}

#[test]
fn a_return_neither_starts_beside_compose_nor_on_older_data_unasked() {
    let shop = Shop::project();
    let file =
        "services: {notes: {image: shop-web, volumes: [./notes:/notes], stop_grace_period: 0s, command: [sleep, '999'], restart: always}}";
    shop.run("m1", &format!("mkdir notes; touch notes/old; echo \"{file}\" >pad.yaml; docker compose -p pad -f pad.yaml up -d"));
    shop.run("m1", "$CLUSTER_BIN adopt pad; $CLUSTER_BIN down -p pad -f pad.yaml --yes");
    let compose = "docker -H unix:///run/cluster/docker.sock compose -p pad -f pad.yaml";
    let back = |flags: &[&str]| shop.lab.try_run("m1", &[&["adopt", "pad", "--back"], flags].concat());
    shop.run("m1", &format!("{compose} up -d"));
    assert!(back(&[]).err.contains("Docker Compose runs pad-notes-1 on the cluster's socket"));
    shop.run("m1", &format!("{compose} down; $CLUSTER_BIN deploy -p pad -f pad.yaml --yes --overwrite notes"));
    shop.run("m1", "$CLUSTER_BIN service create --name editor --mount type=bind,src=$PWD/notes,dst=/notes shop-web sleep 999");
    let refused = back(&[]);
    assert!(refused.code != 0 && refused.err.contains("pad-notes no longer keeps /notes in"), "{refused:?}");
    assert!(refused.err.contains("editor stays in the cluster, and can write to"), "{refused:?}");
    assert_eq!(shop.run("m1", "docker ps -qf name=pad"), "");
    assert_eq!(back(&["--yes"]).code, 0);
}

#[test]
fn commands_that_endanger_an_adopted_stack_say_so() {
    let shop = Shop::swarm();
    let lab = &shop.lab;
    shop.adopt(&[]);
    let scaled = lab.try_run("m1", &["service", "scale", "--detach", "shop-db=2"]);
    assert!(scaled.code == 1 && scaled.err.contains("several replicas of shop-db would write to shop_data"), "{scaled:?}");
    assert!(lab.run_ok("m1", &["adopt"]).out.contains("runs in the cluster"));
    lab.run_ok("m1", &["stack", "rm", "shop"]);
    assert!(lab.run_ok("m1", &["adopt"]).out.contains("has no service in the cluster"));
    let left = lab.run_ok("m1", &["leave", "--force"]);
    assert!(left.err.contains("the adoption of shop is not finished"), "{}", left.err);
}
