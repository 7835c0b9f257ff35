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
