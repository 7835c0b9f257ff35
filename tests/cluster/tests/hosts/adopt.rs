//! `cluster adopt` with Debian's dockerd: a swarm and a Compose project move to the cluster and back while a client writes.

#![expect(clippy::print_stdout, reason = "the waits are measured, but not asserted")]

mod crashes;
mod data_disks;
mod duplicates;
mod firewalls;
mod full_disk;
mod kills;
mod neighbors;
mod own_file;
mod refusals;
mod returns;
mod shop;
mod size;
mod traefik;

use self::shop::Shop;

/// Adopts, returns and adopts again, and prints how long requests have waited.
fn move_three_times(shop: &Shop, between: impl Fn()) {
    let own = shop.measure_restart();
    shop.start_client();
    for (round, action) in [&[][..], &["--back"], &[]].into_iter().enumerate() {
        shop.await_orders();
        shop.adopt(action);
        shop.await_orders();
        if round == 0 {
            between();
        }
    }
    let orders = shop.check_orders();
    let failed = Vec::from_iter(orders.iter().filter(|order| !order.is_stored));
    assert!(failed.is_empty(), "{failed:?}\n{}", shop.lab.logs());
    let longest = orders.iter().map(|order| order.seconds).fold(0.0, f64::max);
    println!("{} orders; the longest wait was {longest:.1} s, and Docker's own stop and start took {own:.1} s", orders.len());
}

/// Finishes, and checks the Compose file and that Docker has nothing left.
fn finish(shop: &Shop) {
    let directory = shop.lab.directory().join("files").display().to_string();
    for _ in 0..2 {
        shop.adopt(&["--finish", "--yes", "--output", &directory]);
    }
    let plan = shop.lab.run_ok("m1", &["plan", "-f", &format!("{directory}/compose.shop.yaml")]);
    assert!(plan.out.to_lowercase().contains("no changes"), "{plan:?}");
    for host in shop.hosts() {
        let list = "docker ps -a --format '{{.Names}}'; docker volume ls -q; docker network ls -qf name=shop; docker service ls -q; docker secret ls -q";
        assert_eq!(shop.lab.shell(host, list).out, "", "on {host}");
    }
    assert!(shop.lab.try_run("m1", &["adopt", "shop", "--back"]).err.contains("is over"));
    shop.await_orders();
    shop.check_orders();
}

fn prune(shop: &Shop) {
    for host in shop.hosts() {
        shop.run(host, "docker system prune --all --volumes --force");
    }
}

#[test]
fn a_swarm_is_adopted_returned_and_adopted_again_while_a_client_writes() {
    let shop = Shop::swarm();
    assert!(shop.lab.run_ok("m1", &["adopt"]).out.contains("can be adopted"));
    move_three_times(&shop, || {
        prune(&shop);
        assert!(shop.lab.try_run("m1", &["volume", "rm", "--yes", "shop_data"]).code != 0);
        // Neither a second writer nor a backup job may start without the data.
        let reader = shop.lab.shell(
            "w1",
            &format!("docker load -i {}; docker run --rm -v shop_data:/data --entrypoint ls web /data", shop.lab.image().display()),
        );
        assert!(reader.code != 0 && reader.err.contains("not a directory"), "{reader:?}");
    });
    for host in shop.hosts() {
        let found = shop.lab.shell(host, "grep -rl 'open sesame' /var/lib/cluster --exclude-dir=docker --exclude-dir=rootfs -D skip");
        assert_eq!(found.out, "", "the secret is on the disk of {host}");
    }
    finish(&shop);
}

#[test]
fn a_compose_project_is_adopted_returned_and_adopted_again_while_a_client_writes() {
    let shop = Shop::project();
    move_three_times(&shop, || prune(&shop));
    finish(&shop);
}

#[test]
fn replicas_on_several_hosts_find_their_own_volumes_on_both_sides() {
    let shop = Shop::swarm();
    let command = "sh -c 'for file in /data/id /receipts/id; do [ -s $file ] || echo $SLOT $RANDOM >$file; done; exec sleep 999'";
    let options =
        "--name kv --replicas 5 --stop-grace-period 1s -e 'SLOT={{.Task.Slot}}' --mount 'src={{.Service.Name}}-{{.Task.Slot}},dst=/data'";
    shop.run("w1", "docker build -qt shop-web web");
    shop.run("m1", &format!("docker service create -q --no-resolve-image --update-monitor 1s {options} shop-web {command}"));
    let in_docker = || {
        let read = |host| shop.run(host, "for id in $(docker ps -qf name=kv); do docker exec $id cat /data/id /receipts/id; done | sort");
        [read("m1"), read("w1")]
    };
    let before = in_docker();
    assert!(before.iter().all(|ids| ids.lines().count() >= 4), "{before:?}");
    for _ in 0..2 {
        shop.lab.run_ok("m1", &["adopt", "kv"]);
        for slot in 1..=5 {
            let ids = shop.lab.run_ok("m1", &["exec", &format!("kv-kv.{slot}"), "cat", "/data/id", "/receipts/id"]).out;
            assert!(ids.lines().all(|id| id.starts_with(&slot.to_string()) && before.join("\n").lines().any(|old| old == id)), "{ids}");
        }
        shop.lab.run_ok("m1", &["adopt", "kv", "--back"]);
        assert_eq!(in_docker(), before);
    }
    assert_eq!(shop.run("m1", "docker node ls --format '{{.Availability}}'"), "Active\nActive");
}

#[test]
fn a_switch_that_fails_returns_to_docker_by_itself() {
    let shop = Shop::project();
    // Only Docker creates this file.
    let service = "  gate: {image: shop-web, command: [sh, -c, 'cat /ready && exec httpd -f'], stop_grace_period: 0s}";
    shop.run("m1", &format!("printf 'services:\\n%s\\n' \"{service}\" >compose.override.yaml; docker compose create; docker cp password shop-gate-1:/ready; docker compose start"));
    shop.start_client();
    let refused = shop.lab.try_run("m1", &["adopt", "shop"]);
    assert!(refused.code == 2 && refused.err.contains("shop-gate-1 on m1: /ready") && refused.err.contains("--yes"), "{refused:?}");
    let failed = shop.lab.try_run("m1", &["adopt", "shop", "--yes", "--timeout", "10s"]);
    assert!(failed.code == 8 && failed.err.contains("runs in Docker") && failed.err.contains("shop-gate"), "{failed:?}");
    shop.await_orders();
    assert!(shop.check_orders().iter().all(|order| order.is_stored));
    assert_eq!(shop.lab.list("m1", &["service", "ls"]).len(), 0);
    assert_eq!(
        shop.run("m1", "docker inspect -f '{{.HostConfig.RestartPolicy.Name}}' shop-db-1; find /var/lib/cluster/docker/volumes -type l"),
        "always"
    );
}
