//! Services without a port or a health check that fail shortly after their start, on either side.

use super::shop::Shop;

/// It fails after two seconds unless there is a flag for the side that runs it.
const WORKER: &str =
    "sleep 2; [ -e /flags/$(busybox grep -q cluster/docker /proc/self/mountinfo && echo docker || echo cluster) ] && exec sleep 999";

fn fail_in_both_directions(shop: &Shop, start: &str) {
    shop.run("m1", &format!("mkdir flags; touch flags/docker; cat >flags/worker <<'END'\n{WORKER}\nEND\n{start}"));
    shop.start_client();
    let fail = |flags: &[&str], side: &str| {
        let failed = shop.lab.try_run("m1", &[&["adopt", "shop", "--timeout", "15s"], flags].concat());
        assert!(failed.code == 8 && failed.err.contains(side) && failed.err.contains("did not keep running"), "{failed:?}");
        assert!(failed.err.contains("worker"), "{failed:?}");
        shop.await_orders();
    };
    fail(&[], "runs in Docker");
    shop.run("m1", "mv flags/docker flags/cluster");
    shop.adopt(&[]);
    fail(&["--back"], "runs in the cluster");
    assert!(shop.check_orders().iter().all(|order| order.is_stored));
}

#[test]
fn a_compose_worker_that_keeps_failing_turns_either_direction_around() {
    let worker =
        "worker: {image: shop-web, restart: always, volumes: [./flags:/flags:ro], stop_grace_period: 0s, command: sh /flags/worker}";
    let start = format!("echo 'services: {{{worker}}}' >compose.override.yaml; docker compose up -d");
    fail_in_both_directions(&Shop::project(), &start);
}

#[test]
fn a_swarm_worker_that_keeps_failing_turns_either_direction_around() {
    let start = "docker service create -q --no-resolve-image --name shop_worker --label com.docker.stack.namespace=shop \
        --constraint node.role==manager --restart-delay 1s --stop-grace-period 1s --mount type=bind,src=$PWD/flags,dst=/flags,ro \
        shop-web sh /flags/worker";
    fail_in_both_directions(&Shop::swarm(), start);
}

#[test]
fn completed_services_run_on_neither_side_again_and_do_not_hold_up_a_failed_return() {
    let shop = Shop::swarm();
    let create = "create() { name=$1; shift; docker service create -qd --no-resolve-image --name shop_$name --stop-grace-period 1s \
        --label com.docker.stack.namespace=shop --constraint node.role==manager --mount type=bind,src=$PWD/flags,dst=/flags \"$@\"; }";
    let services = "create migrate --restart-condition none shop-web sh -c 'echo migrate >>/flags/runs'
        create import --restart-condition none shop-web sh -c 'until [ -e /flags/end ]; do sleep 0.2; done'
        create worker --restart-delay 1s shop-web sh -c '[ ! -e /flags/broken ] || ! busybox grep -q cluster/docker /proc/self/mountinfo && exec sleep 999'";
    shop.run("m1", &format!("mkdir flags; {create}\n{services}"));
    let states = "docker service ps --format '{{.CurrentState}}' shop_migrate shop_import shop_worker | cut -d' ' -f1 | sort";
    shop.lab.until("the migration has completed", || (shop.run("m1", states) == "Complete\nRunning\nRunning").then_some(()));
    shop.adopt(&[]);
    shop.run("m1", "touch flags/end flags/broken");
    shop.lab.until("the import has completed", || shop.lab.run_ok("m1", &["service", "ls"]).out.contains("completed").then_some(()));
    let failed = shop.lab.try_run("m1", &["adopt", "shop", "--back", "--timeout", "15s"]);
    assert!(failed.code == 8 && failed.err.contains("runs in the cluster"), "{failed:?}");
    shop.run("m1", "rm flags/end flags/broken");
    shop.adopt(&["--back"]);
    assert_eq!(shop.run("m1", "cat flags/runs"), "migrate");
}
