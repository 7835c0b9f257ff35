//! The managers prune a stack after `deploy --detach`, but keep what a rollback needs.

use cluster_lab::{Lab, Project};

/// Returns a Compose file whose service uses the given secret and a network of the same name.
fn compose(name: &str, constraint: &str) -> String {
    format!(
        "name: shop
services:
  web:
    image: web
    x-probation: 1s
    secrets: [{name}]
    networks: [{name}]
    deploy:
      placement: {{constraints: [{constraint}]}}
      update_config: {{failure_action: pause}}
secrets:
  {name}: {{file: ./key}}
networks:
  {name}: {{}}
"
    )
}

/// Returns how many of the secret and the network with this name exist.
fn count(lab: &Lab, host: &str, name: &str) -> usize {
    let has = |kind: &&str| lab.list(host, &[*kind, "ls"]).iter().any(|row| row["Name"].as_str().is_some_and(|own| own.ends_with(name)));
    ["secret", "network"].into_iter().filter(has).count()
}

#[test]
fn a_detached_deploy_is_pruned_by_the_next_leader_and_a_rollback_finds_its_secret() {
    let managers = ["m1", "m2", "m3"];
    let mut lab = Lab::cluster(&managers, &[]);
    let leader = lab.leader(&managers);
    let host = managers.into_iter().find(|manager| *manager != leader).unwrap();
    let (here, labeled) = (format!("node.hostname=={host}"), "node.labels.ready==yes");
    let shop = Project::new(&lab, "shop");
    shop.write("key", "hunter2");
    shop.write("compose.yaml", &compose("first", &here));
    shop.run_ok(&lab, host, "deploy");

    // No node has the label, so the update cannot finish.
    shop.write("compose.yaml", &compose("second", labeled));
    shop.run_ok(&lab, host, "deploy --detach");
    lab.run_ok(host, &["service", "rollback", "shop-web"]);
    assert_eq!(lab.run_ok(host, &["exec", "shop-web", "cat", "/run/secrets/first"]).out, "hunter2");

    shop.run_ok(&lab, host, "deploy --detach");
    assert_eq!(count(&lab, host, "first"), 2);
    lab.kill_daemon(&leader, "KILL");
    lab.until("a new leader accepts the label", || {
        (lab.try_run(host, &["node", "update", "--label-add", "ready=yes", host]).code == 0).then_some(())
    });
    lab.until("the leftovers are gone", || (count(&lab, host, "first") == 0).then_some(()));
    assert_eq!(count(&lab, host, "second"), 2);
    assert_eq!(lab.run_ok(host, &["exec", "shop-web", "cat", "/run/secrets/second"]).out, "hunter2");
}
