//! A volume whose options lead to a directory of its host. It cannot be taken from Docker, and every host may have
//! such a directory.

use super::shop::Shop;

const PROJECT: &str = "{services: {db: {image: plain, restart: always, stop_grace_period: 0s, command: sleep 999, volumes: ['data:/d']}},
    volumes: {data: {driver_opts: {type: none, o: bind, device: /var/lib/cluster/disk}}}}";

#[test]
fn it_stays_on_its_host_gets_no_second_writer_and_returns_after_docker_has_removed_it() {
    let shop = Shop::swarm();
    for host in shop.hosts() {
        shop.run(host, &format!("mkdir /var/lib/cluster/disk; echo {host} >/var/lib/cluster/disk/rows"));
    }
    // Without the anonymous volume of the site's image, nothing else keeps the service on its host.
    let image = "mkdir bank; cd bank; printf 'FROM scratch\\nCOPY --from=shop-web / /' | docker build -qt plain -";
    shop.run("m1", &format!("{image}; echo \"{PROJECT}\" >compose.yaml; docker compose up -d"));
    let plan = shop.lab.run_ok("m1", &["adopt", "bank"]).err;
    assert!(plan.contains("constrained to m1, because it mounts /var/lib/cluster/disk"), "{plan}");
    assert_eq!(shop.lab.run_ok("m1", &["exec", "bank-db", "sh", "-c", "echo cluster >>/d/rows; cat /d/rows"]).out, "m1\ncluster\n");
    let again = shop.run("m1", "cd bank; docker compose up -d --force-recreate 2>&1 && echo accepted; docker compose down -v");
    assert!(again.contains("cluster adopt") && !again.contains("accepted"), "{again}");

    shop.run("m1", "docker volume create bank_data");
    let refused = shop.lab.try_run("m1", &["adopt", "bank", "--back"]);
    assert!(refused.code == 8 && refused.err.contains("has another volume bank_data"), "{refused:?}");
    shop.run("m1", "docker volume rm bank_data");
    shop.lab.run_ok("m1", &["adopt", "bank", "--back"]);
    assert_eq!(shop.run("m1", "docker exec bank-db-1 cat /d/rows"), "m1\ncluster");
}

#[test]
fn services_without_replicas_keep_their_directories_and_return_after_a_restart_of_docker() {
    let shop = Shop::swarm();
    let create = "docker service create -qd --no-resolve-image --replicas 0 --label com.docker.stack.namespace=bank";
    let volume = "--opt type=none --opt o=bind --opt device=/var/lib/cluster/disk";
    shop.run("w1", &format!("mkdir /var/lib/cluster/disk; docker volume create {volume} bank_data"));
    shop.run("m1", &format!("{create} --name bank_one --mount src=bank_data,dst=/d shop-web"));
    shop.run("m1", &format!("{create} --name bank_two --mount type=bind,src=/var/lib/cluster/disk,dst=/d shop-web"));
    let plan = shop.lab.run_ok("m1", &["adopt", "bank"]).err;
    assert_eq!(plan.matches("constrained to w1, because it mounts /var/lib/cluster/disk").count(), 2, "{plan}");
    shop.run("w1", "kill $(cat /run/docker.pid); while [ -e /run/docker.pid ]; do sleep 0.1; done");
    shop.start_docker("w1");
    shop.lab.run_ok("m1", &["adopt", "bank", "--back"]);
}
