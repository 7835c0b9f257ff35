//! A pipeline that still deploys to Docker after the switch gets an error, and no second writer.

use super::shop::Shop;

fn await_kill(shop: &Shop, host: &str) {
    let status = || shop.lab.try_run("m1", &["status"]).out;
    shop.lab.until("the duplicate is reported", || status().contains("has run in Docker beside the cluster").then_some(()));
    assert_eq!(shop.run(host, "docker ps -q"), "");
    shop.adopt(&[]);
    assert!(!status().contains("beside the cluster"));
}

#[test]
fn a_database_in_a_bind_mount_gets_no_second_writer_and_is_not_replaced_with_a_copy() {
    let shop = Shop::project();
    shop.run("m1", "docker compose down; cp -r db/root/data pg; chown -R 65534 pg; sed -i 's#data:/data#./pg:/data#' compose.yaml");
    shop.run("m1", "docker compose up -d");
    let network = || shop.run("m1", "docker network inspect -f '{{.Driver}} {{.IPAM.Config}} {{.Labels}}' shop_default");
    let before = network();
    shop.start_client();
    shop.await_orders();
    shop.adopt(&[]);
    shop.adopt(&["--back"]);
    assert_eq!(network(), before);
    shop.adopt(&[]);
    for attempt in ["start", "up -d --force-recreate", "run -T db sleep 1", "down; docker system prune -f; docker compose up -d"] {
        let refused = shop.run("m1", &format!("(set +e; docker compose {attempt}) 2>&1 </dev/null && echo accepted; docker ps -q"));
        assert!(!refused.contains("accepted") && (attempt == "start" || refused.contains("cluster adopt")), "{attempt}: {refused}");
    }
    let own = shop.lab.try_run("m1", &["deploy", "-f", &shop.lab.directory().join("shop/compose.yaml").display().to_string()]);
    assert!(own.code == 1 && own.err.contains("would get a copy of"), "{own:?}");
    let down = shop
        .lab
        .try_run("m1", &["down", "--volumes", "--yes", "-f", &shop.lab.directory().join("shop/compose.yaml").display().to_string()]);
    assert!(down.code == 1 && down.err.contains("only copy") && down.err.contains("Nothing was changed"), "{down:?}");
    shop.run("m1", "docker run -d --restart always --name shop-db-1 shop-db sleep 999");
    await_kill(&shop, "m1");
    shop.adopt(&["--back"]);
    assert_eq!(network(), before);
    shop.await_orders();
    assert!(shop.check_orders().iter().all(|order| order.is_stored));
    shop.run("m1", "docker volume prune -f");
    shop.adopt(&[]);
    super::finish(&shop);
}

#[test]
fn a_swarm_does_not_start_an_adopted_stack_again() {
    let shop = Shop::swarm();
    let deploy = "ENDPOINT_MODE=dnsrr PORT_MODE=host docker stack deploy --resolve-image never -c stack.yaml shop";
    shop.start_client();
    shop.await_orders();
    shop.adopt(&[]);
    assert!(shop.run("m1", &format!("{deploy} 2>&1 || true")).contains("name conflicts with an existing object"));
    assert_eq!(shop.lab.run_ok("m1", &["adopt"]).out.lines().count(), 2, "the stopped services are not listed by themselves");
    shop.run("m1", "docker stack rm shop || true; docker service scale -d shop_db=1");
    shop.lab.until("no node is found", || shop.run("m1", "docker service ps --no-trunc shop_db").contains("no suitable").then_some(()));
    let twice = shop.run("m1", &format!("export DOCKER_HOST=unix:///run/cluster/docker.sock; {deploy} 2>&1 || true"));
    assert!(twice.contains("already runs this service as shop-"), "{twice}");
    shop.adopt(&["--back"]);
    shop.await_orders();
    shop.check_orders();
    // As always in Swarm, this gives the site a new anonymous volume. The name of the old one is still taken.
    shop.run("m1", deploy);
    shop.await_orders();
    shop.lab.until("the stack is adopted", || (shop.lab.try_run("m1", &["adopt", "shop"]).code == 0).then_some(()));
    let idle = "--no-resolve-image --endpoint-mode dnsrr --constraint node.role==worker --name shop_web shop-db sleep 999";
    shop.run("m1", &format!("docker service rm shop_web; docker service create -d {idle}"));
    await_kill(&shop, "w1");
    shop.await_orders();
}

#[test]
fn the_cluster_refuses_deploys_while_docker_has_a_stack_or_is_about_to() {
    let shop = Shop::project();
    let file = "services: {slow: {image: shop-web, stop_grace_period: 6s, command: [sh, -c, 'trap : TERM; while :; do sleep 1; done'], restart: always}}";
    shop.run("m1", &format!("echo \"{file}\" >pad.yaml; docker compose -p pad -f pad.yaml up -d; docker volume create --label com.docker.compose.project=pad pad_spare"));
    assert!(shop.lab.run_ok("m1", &["adopt", "pad", "--plan"]).out.contains("nothing mounts the volume pad_spare"));
    let path = |name: &str| shop.lab.directory().join("shop").join(name).display().to_string();
    let deploy = |name: &str, file: &str| shop.lab.try_run("m1", &["deploy", "--yes", "--detach", "-p", name, "-f", &path(file)]);
    let refuse = |name: &str, file: &str, reason: &str| {
        let refused = deploy(name, file);
        assert!(refused.code != 0 && refused.err.contains(reason), "{refused:?}");
    };
    for (flags, state) in [(&[][..], "stopping Docker's containers"), (&["--back"], "stopping the services")] {
        let mut command = shop.lab.spawn("m1", &[&["adopt", "shop", "pad"], flags].concat());
        shop.lab.until("one side stops", || shop.lab.try_run("m1", &["adopt", "shop", "--plan"]).err.contains(state).then_some(()));
        refuse("pad", "pad.yaml", "is moving between Docker and the cluster");
        assert!(command.wait().is_ok_and(|status| status.success()));
    }
    refuse("shop", "compose.yaml", "has returned to Docker");
    // The other stack stays protected when the first one is adopted without it.
    shop.adopt(&[]);
    assert!(shop.lab.try_run("m1", &["adopt", "shop", "--forget"]).err.contains("is not over"));
    assert_eq!(deploy("shop", "compose.yaml").code, 0);
    refuse("pad", "pad.yaml", "cluster adopt pad --forget");
    for _ in 0..2 {
        shop.lab.run_ok("m1", &["adopt", "pad", "--forget"]);
    }
    assert_eq!(deploy("pad", "pad.yaml").code, 0);
}
