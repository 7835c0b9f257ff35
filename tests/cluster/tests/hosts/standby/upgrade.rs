//! Upgrades five hosts of the last release, which run a site, a preview and a database with a standby, under load.

use cluster_lab::{CommandOutput, Lab, binary, containers, traffic};

use super::Shop;

const HOSTS: [&str; 5] = ["m1", "m2", "m3", "w1", "w2"];
/// The last release stored these alert and backup settings in labels, and no record of where `KEY` came from.
const NOTES: &str = "name: notes
services:
  app: {image: web, environment: ['URL=db://app:${KEY}@db'], volumes: ['data:/data'], x-alerts: {memory: 90%, log_patterns: [FATAL]}}
volumes:
  data: {x-backup: {schedule: weekly, dump: {command: 'cat /data/text', restore: 'cat >/data/text'}}}
";

/// Returns the path of the last release's binary, which is built unless it is given.
fn last_release() -> String {
    std::env::var("CLUSTER_PREVIOUS_BIN").unwrap_or_else(|_| {
        let built = std::process::Command::new(cluster_lab::root().join("tests/last-release")).output().unwrap();
        assert!(built.status.success(), "{built:?}");
        String::from_utf8(built.stdout).unwrap().trim().to_owned()
    })
}

#[test]
fn the_last_release_is_upgraded_under_load() {
    let (old, new) = (last_release(), binary().display().to_string());
    let Some(shop) = Shop::on(Lab::bare(&HOSTS), "m1") else { return };
    let [m1, m2, m3, w1, w2] = HOSTS.map(|host| format!("root@{}", shop.lab.ip(host)));
    let (ssh, project) = (shop.lab.directory().join("ssh"), shop.project.path().to_owned());
    let run = |lab: &Lab, client: &str, words: &str| -> CommandOutput {
        let host = if words.starts_with("init") { String::new() } else { format!("-H ssh://{m1}") };
        lab.shell("admin", &format!("cd {} && PATH={}:$PATH {client} {host} {words} </dev/null", project.display(), ssh.display()))
    };
    let run_ok = |lab: &Lab, client: &str, words: &str| {
        let output = run(lab, client, words);
        assert_eq!(output.code, 0, "{words}: {output:?}\n{}", lab.logs());
    };

    for words in [format!("init {m1}"), format!("node add --manager {m2} {m3}"), format!("node add {w1} {w2}")] {
        run_ok(&shop.lab, &old, &words);
    }
    HOSTS.iter().for_each(|host| shop.lab.import(host));
    shop.lab.import_echo(&["m1"]);
    shop.write_file("true", "node.role==worker");
    shop.project.write("site.yaml", "name: site\nservices:\n  web: {image: echo, x-route: 'http://site.test,port=80'}\n");
    shop.project.write("notes.yaml", NOTES);
    shop.project.write(".env", "KEY=one\n");
    run_ok(&shop.lab, &old, "deploy --yes");
    run_ok(&shop.lab, &old, "deploy --yes -f notes.yaml");
    run_ok(&shop.lab, &old, "deploy --yes -f site.yaml --preview pr-1");
    run_ok(&shop.lab, &old, "service create --name web --replicas 5 --publish 8080:80 --route 'http://*' echo");
    let [owner, _] = shop.until_state("current");
    let (runs, before) = (shop.until_writing(&owner).len(), containers(&shop.lab, "m1", "web"));
    let clients = [("m1", 8080), ("w1", 8080), ("w2", 80)]
        .map(|(host, port)| traffic::begin_at_rate(&shop.lab, "admin", &format!("{}:{port}", shop.lab.ip(host)), "new", 20));

    // With two of three managers upgraded, the third leads, and the cluster works as before.
    run_ok(&shop.lab, &old, &format!("upgrade --node w1 --node m1 --node m2 {new}"));
    let is_leader = |node: &serde_json::Value| node["Hostname"] == "m3" && node["ManagerStatus"] == "Leader";
    shop.lab.until("m3 leads", || shop.lab.list("m1", &["node", "ls"]).iter().any(is_leader).then_some(()));
    run_ok(&shop.lab, &old, "service update --label-add stage=1 web");
    assert_eq!(run(&shop.lab, &new, "service update --label-add stage=2 web").code, 75);

    run_ok(&shop.lab, &new, &format!("upgrade --node m3 {new}"));
    let refused = run(&shop.lab, &new, "service update --label-add stage=2 web");
    assert!(refused.code == 75 && refused.err.contains("node w2 runs an older version"), "{refused:?}");
    run_ok(&shop.lab, &new, "token ls");
    run_ok(&shop.lab, &old, &format!("upgrade {new}"));

    assert_eq!(containers(&shop.lab, "m1", "web"), before, "no container was replaced");
    assert_eq!(shop.until_writing(&owner).len(), runs, "the database has kept running");
    for answers in clients.map(traffic::finish_load) {
        assert!(answers["failed"] == 0 && answers["requests"].as_u64() > Some(100), "{answers}\n{}", shop.lab.logs());
    }
    assert!(["m1", "m2", "m3"].iter().all(|host| shop.lab.disk(host).join("raft.before/identity").exists()));

    let refused = run(&shop.lab, &old, "deploy --yes");
    assert!(refused.code == 1 && refused.err.contains("this client is older than the cluster"), "{refused:?}");
    run_ok(&shop.lab, &old, "service ls");
    let plan = run(&shop.lab, &new, "plan -f notes.yaml");
    assert!(format!("{}{}", plan.out, plan.err).contains("no changes"), "the settings were migrated: {plan:?}");
    std::fs::remove_file(project.join(".env")).unwrap();
    let refused = run(&shop.lab, &new, "deploy --yes -f notes.yaml");
    assert!(refused.code == 2 && refused.err.contains("would lose the values of KEY"), "{refused:?}");
    run_ok(&shop.lab, &new, "deploy --yes -f site.yaml --preview pr-1");
    run_ok(&shop.lab, &new, "deploy --yes");

    let [owner, standby] = shop.until_state("current");
    run_ok(&shop.lab, &new, &format!("volume move --to {standby} shop_data shop_extra"));
    assert_eq!(shop.until_state("current"), [standby, owner]);
}
