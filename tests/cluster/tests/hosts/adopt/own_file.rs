//! After the switch, users deploy the file that Docker ran, which lacks what the adoption has added.

use super::shop::Shop;

const PROJECT: &str = "{services: {
    app: {image: plain, restart: always, stop_grace_period: 0s, command: sleep 999, volumes: ['/var/lib/cluster/disk:/d'],
        secrets: [token], depends_on: {migrate: {condition: service_completed_successfully}}},
    migrate: {image: plain, restart: 'no', command: [sh, -c, 'echo migration >>/d/rows'], volumes: ['/var/lib/cluster/disk:/d']},
    report: {image: plain, profiles: [tools], command: sleep 0, volumes: ['./reports:/d']}},
    secrets: {token: {environment: TOKEN}}}";

#[test]
fn its_services_stay_with_their_directory_and_a_removed_container_returns_with_its_secret() {
    let shop = Shop::swarm();
    let image = "mkdir bank; cd bank; printf 'FROM scratch\\nCOPY --from=shop-web / /' | docker build -qt plain -";
    shop.run("m1", &format!("{image}; echo \"{PROJECT}\" >compose.yaml; echo TOKEN=sesame >.env; docker compose --profile tools up -d"));
    shop.lab.run_ok("m1", &["adopt", "bank"]);
    assert_eq!(shop.run("m1", "cd bank; $CLUSTER_BIN run -T --no-deps app cat /d/rows"), "migration");
    for command in ["run -T report", "deploy --profile tools"] {
        let refused = shop.run("m1", &format!("cd bank; ! $CLUSTER_BIN {command} 2>&1"));
        assert!(refused.contains("would get a copy of reports"), "{refused}");
    }
    let deployed = shop.run("m1", "cd bank; $CLUSTER_BIN stack rm bank; $CLUSTER_BIN deploy 2>&1");
    for service in ["bank-app", "bank-migrate"] {
        assert!(deployed.contains(&format!("{service} stays on m1")), "{deployed}");
    }
    shop.lab.run_ok("m1", &["exec", "bank-app", "sh", "-c", "echo cluster >>/d/rows"]);
    assert_eq!(shop.lab.shell("w1", "test -e /var/lib/cluster/disk").code, 1);

    shop.run(
        "m1",
        "$CLUSTER_BIN service update -d --constraint-rm node.hostname==m1 --constraint-add node.hostname==w1 --replicas 0 bank-app",
    );
    shop.run("m1", "docker container prune -f");
    let refused = shop.lab.try_run("m1", &["adopt", "bank", "--back"]);
    assert!(refused.code != 0 && refused.err.contains("may have written to /var/lib/cluster/disk on another host"), "{refused:?}");
    shop.lab.run_ok("m1", &["adopt", "bank", "--back", "--yes"]);
    assert_eq!(shop.run("m1", "docker exec bank-app-1 cat /d/rows /run/secrets/token"), "migration\nmigration\ncluster\nsesame");
}

#[test]
fn a_one_off_service_that_has_completed_in_the_cluster_does_not_run_again_in_swarm() {
    let shop = Shop::swarm();
    let create = "mkdir flags; docker service create -q --no-resolve-image --name once --restart-condition none --stop-grace-period 0s \
        --constraint node.role==manager --mount type=bind,src=$PWD/flags,dst=/flags shop-web \
        sh -c 'echo run >>/flags/runs; until [ -e /flags/end ]; do sleep 0.1; done'";
    shop.run("m1", create);
    assert!(shop.lab.run_ok("m1", &["adopt", "once"]).err.contains("if it is a one-off task"));
    shop.run("m1", "touch flags/end");
    shop.lab.until("it has completed", || shop.lab.run_ok("m1", &["ps", "--all", "once-once"]).out.contains("Complete").then_some(()));
    shop.lab.run_ok("m1", &["adopt", "once", "--back"]);
    assert_eq!(shop.run("m1", "cat flags/runs; docker service ls --filter name=once --format '{{.Replicas}}'"), "run\nrun\n0/0");
}
