//! What the plan says about an installation with many kinds of settings, and that those survive both directions.

use super::shop::Shop;

/// Services that share the stack's network, or have settings that few have.
const OTHERS: &str = "set -e; serve() { docker service create -qd --no-resolve-image --endpoint-mode dnsrr --stop-grace-period 1s \"$@\"; }
    echo spare | docker secret create spare -
    serve --name Agent --mode global --constraint node.role==manager --network shop_default --mount src=cache,dst=/cache \
        --env 'ME={{.Service.Name}}' --limit-memory 64M --ulimit nofile=100:200 --cap-add NET_ADMIN --host old:10.9.8.7 shop-web
    serve --name idle --replicas 0 --network shop_default --secret spare shop-web
    docker run -d --name odd --security-opt seccomp=allow.json --stop-timeout 1 shop-web";

#[test]
fn the_plan_names_every_obstacle_and_a_group_moves_together() {
    let shop = Shop::swarm();
    shop.run("m1", &format!("echo '{{\"defaultAction\":\"SCMP_ACT_ALLOW\"}}' >allow.json; {OTHERS}"));
    let agent = "docker exec $(docker ps -qf name=Agent) sh -c";
    shop.lab.until("the agent runs", || {
        (shop.lab.shell("m1", &format!("{agent} 'echo kept >/cache/file; echo lost >/notes'")).code == 0).then_some(())
    });
    shop.run("m1", "$CLUSTER_BIN secret create shop_password confirmation; $CLUSTER_BIN config create shop_confirmation allow.json");
    let refused = shop.lab.try_run("m1", &["adopt", "shop", "odd", "--plan"]);
    assert_eq!(refused.err.matches("the cluster has one with other content").count(), 2, "{refused:?}");
    shop.run("m1", "$CLUSTER_BIN secret rm shop_password; $CLUSTER_BIN config rm shop_confirmation");
    let refused = shop.lab.try_run("m1", &["adopt", "shop", "odd"]);
    for expected in ["Agent shares the network shop_default with shop", "idle shares", "seccomp", "/notes", "Nothing was changed"] {
        assert!(refused.code == 1 && refused.err.contains(expected), "{expected}: {refused:?}");
    }
    assert_eq!(shop.lab.try_run("m1", &["adopt", "absent"]).code, 3);
    shop.start_client();
    shop.adopt(&["Agent", "idle", "--yes"]);
    let probe = "echo $ME; cat /cache/file; ulimit -Hn; busybox grep -c old /etc/hosts; for peer in shop_db:5432 tasks.shop_web:80 Agent:80; do busybox nc ${peer%:*} ${peer#*:} -e busybox true; done";
    assert_eq!(shop.lab.run_ok("m1", &["exec", "agent-agent", "sh", "-ec", probe]).out, "Agent\nkept\n200\n1\n");
    // Docker's runc sometimes raises the soft limit of an `exec` to the hard one.
    assert_eq!(shop.lab.run_ok("m1", &["exec", "agent-agent", "sh", "-c", "ulimit -n"]).out, "100\n");
    shop.lab.run_ok("m1", &["service", "scale", "idle-idle=1"]);
    assert_eq!(shop.lab.run_ok("m1", &["exec", "idle-idle", "cat", "/run/secrets/spare"]).out, "spare\n");
    let returned = shop.lab.run_ok("m1", &["adopt", "shop", "--back"]).err;
    assert!(returned.contains("idle-idle did not run in Docker") && returned.matches("did not run").count() == 1, "{returned}");
    assert_eq!(shop.run("m1", &format!("{agent} '{probe}'")), "Agent\nkept\n200\n1");
    assert_eq!(shop.run("m1", "docker run --rm $(docker images --format '{{.Repository}}:{{.Tag}}' 'cluster-adopt/*') cat /notes"), "lost");
    assert_eq!(shop.lab.list("m1", &["secret", "ls"]).len(), 0);
    assert!(shop.check_orders().iter().all(|order| order.is_stored));
}

#[test]
fn a_prune_keeps_adopted_volumes_and_the_finish_names_those_that_it_would_delete() {
    let shop = Shop::project();
    let tool = "tool: {image: shop-web, command: 'busybox touch /notes/kept', volumes: ['notes:/notes']}";
    shop.run(
        "m1",
        &format!(
            "echo \"{{services: {{{tool}}}, volumes: {{notes: }}}}\" >compose.override.yaml; docker compose up -d; docker wait shop-tool-1"
        ),
    );
    shop.adopt(&[]);
    let pruned = shop.lab.run_ok("m1", &["volume", "prune", "--all", "--yes"]);
    assert!(pruned.err.contains("Kept shop_notes"), "{pruned:?}");
    let finished = shop.lab.run_ok("m1", &["adopt", "shop", "--finish", "--yes", "--output", &shop.lab.directory().display().to_string()]);
    assert!(finished.err.contains("no service mounts the volume shop_notes") && !finished.err.contains("shop_data"), "{finished:?}");
    assert!(finished.err.contains("a backup job"), "{finished:?}");
}

#[test]
fn a_deploy_does_not_replace_a_written_file_of_the_host_with_a_copy_unless_it_is_told_to() {
    let shop = Shop::project();
    let project = "{services: {app: {image: shop-web, stop_grace_period: 0s, volumes: ['./orders.db:/orders.db', './app.ini:/app.ini']}}}";
    shop.run("m1", &format!("mkdir own; cd own; echo 1 | tee orders.db app.ini; echo \"{project}\" >compose.yaml; docker compose up -d"));
    shop.lab.run_ok("m1", &["adopt", "own"]);
    let file = shop.lab.directory().join("shop/own/compose.yaml").display().to_string();
    let deploy = |flags: &[&str]| shop.lab.try_run("m1", &[&["deploy", "-f", &file], flags].concat());
    shop.run("m1", "sed -i s#:/app.ini#:/app.ini:ro# own/compose.yaml");
    let refused = deploy(&[]);
    assert!(refused.code == 1 && refused.err.contains("would get a copy of") && refused.err.contains("orders.db"), "{refused:?}");
    let deployed = deploy(&["--yes", "--overwrite", "orders.db"]);
    assert_eq!(deployed.code, 0, "{deployed:?}");
    shop.lab.run_ok("m1", &["exec", "own-app", "sh", "-c", "echo 2 >>/orders.db"]);
    let is_changed = || shop.lab.run_ok("m1", &["volume", "inspect", "own_orders.db.copy"]).out.contains("\"changed\"");
    shop.lab.until("the copy has changed", || is_changed().then_some(()));
    shop.run("m1", "sed \"s#\\./orders#$PWD/own/orders#\" own/compose.yaml >own/absolute.yaml");
    let planned = shop.lab.try_run("m1", &["plan", "-f", &file.replace("compose.yaml", "absolute.yaml")]);
    assert!(planned.err.contains("stays in volume own_orders.db.copy"), "{planned:?}");
    let undone = shop.lab.run_ok("m1", &["rollback", "own", "--yes"]);
    assert!(undone.err.contains("lacks what has been written to own_orders.db.copy"), "{undone:?}");
}

#[test]
fn a_volume_with_a_mount_point_in_it_stays_in_docker() {
    let shop = Shop::project();
    let directory = "/var/lib/cluster/docker/volumes/shop_data";
    for (source, inner) in [("$PWD/web", "/_data/second disk"), ("$PWD/db", "/_data"), (directory, "")] {
        let target = format!("{directory}{inner}");
        shop.run("m1", &format!("mkdir -p '{target}'; mount --bind --make-private {source} '{target}'"));
        let refused = shop.lab.try_run("m1", &["adopt", "shop"]);
        assert!(refused.code == 1 && refused.err.contains(&format!("{target} is a mount point")), "{refused:?}");
        shop.run("m1", &format!("umount '{target}'"));
    }
    shop.adopt(&["--plan"]);
}
