//! Runs the main commands against a real daemon with the fake runtime, and checks their output and
//! exit codes.

use cluster_cli_tests::{Daemon, run};
use serde_json::Value;

#[test]
fn the_service_lifecycle_works_from_creation_to_removal() {
    let daemon = Daemon::start();
    assert_eq!(daemon.try_run(&["service", "ls"]).code, 1, "there is no cluster yet");
    let init = daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    assert!(init.stderr.contains("cluster join --token CJ1-w-"), "{}", init.stderr);

    let made = daemon.ok(&["service", "create", "--name", "web", "--replicas", "3", "nginx"]);
    assert!(made.stderr.contains("ok  web is at 3/3 after"), "{}", made.stderr);
    daemon.ok(&["service", "scale", "web=5"]);
    let service = &daemon.objects(&["service", "ls"])[0];
    assert_eq!((&service["Name"], &service["Replicas"], &service["Mode"]), (&"web".into(), &"5/5".into(), &"replicated".into()));
    assert_eq!(service["ID"], made.stdout.trim(), "create prints the id");

    let updated = daemon.ok(&["service", "update", "web", "--env-add", "A=1", "--update-parallelism", "0"]);
    assert!(updated.stderr.contains("ok  web is at 5/5"), "{}", updated.stderr);
    let tasks = daemon.objects(&["service", "ps", "web", "--filter", "desired-state=running"]);
    assert_eq!(tasks.len(), 5);
    assert!(tasks.iter().all(|task| task["CurrentState"].as_str().unwrap().starts_with("Running")));
    let inspected: Value = serde_json::from_str(&daemon.ok(&["service", "inspect", "web"]).stdout).unwrap();
    assert_eq!(inspected[0]["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"][0], "A=1");
    let task: Value = serde_json::from_str(&daemon.ok(&["service", "inspect", "web.3", "--format", "json"]).stdout).unwrap();
    assert_eq!((&task["Name"], &task["Slot"]), (&"web.3".into(), &3.into()));

    daemon.ok(&["service", "create", "--detach", "--name", "api", "nginx"]);
    let some = daemon.try_run(&["service", "scale", "--detach", "nobody=2", "api=2"]);
    assert!(some.code == 1 && some.stderr.contains("`nobody`") && some.stderr.contains("api  1 -> 2"), "{}", some.text());
    let some = daemon.try_run(&["service", "rm", "web", "nobody", "api"]);
    assert_eq!((some.code, some.stdout.as_str(), some.stderr.matches("error").count()), (1, "web\napi\n", 1), "{}", some.text());
    assert!(daemon.objects(&["service", "ls"]).is_empty());
}

#[test]
fn the_network_lifecycle_works_from_creation_to_removal() {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address, "--addr-pool", "10.192.0.0/12", "--subnet-prefix", "20"]);
    let made = daemon.ok(&["network", "create", "--label", "team=shop", "back"]);
    daemon.ok(&["network", "create", "--subnet", "10.210.0.0/24", "front"]);
    daemon.ok(&["network", "create", "--internal", "quiet"]);
    let networks = daemon.objects(&["network", "ls"]);
    let names: Vec<&str> = networks.iter().map(|network| network["Name"].as_str().unwrap()).collect();
    assert_eq!(names, ["back", "default", "front", "quiet"]);
    assert_eq!((&networks[0]["ID"], &networks[3]["Internal"]), (&made.stdout.trim().into(), &"true".into()), "create prints the id");
    assert_eq!(daemon.objects(&["network", "ls", "--filter", "label=team=shop"]).len(), 1);
    assert_eq!(daemon.try_run(&["network", "create", "back"]).code, 5);

    daemon.ok(&["service", "create", "--name", "api", "--network", "name=front,alias=www", "-p", "80", "-p", "8080-8081:90-91", "nginx"]);
    let network = &daemon.objects(&["network", "inspect", "front"])[0];
    assert_eq!((&network["IPAM"]["Config"][0]["Subnet"], &network["Services"][0]), (&"10.210.0.0/24".into(), &"api".into()));
    let service = &daemon.objects(&["service", "inspect", "api"])[0];
    let address = service["Endpoint"]["VirtualIPs"][0]["Addr"].as_str().unwrap();
    assert!(address.starts_with("10.210.0."), "{address}");
    assert_eq!(service["Spec"]["TaskTemplate"]["Networks"][0]["Aliases"][0], "www");
    let ports = daemon.objects(&["service", "ls"])[0]["Ports"].as_str().unwrap().to_owned();
    assert!(ports.starts_with("*:8080-8081->90-91/tcp,*:3") && ports.ends_with("->80/tcp"), "{ports}");

    let used = daemon.try_run(&["network", "rm", "front"]);
    assert!(used.code != 0 && used.stderr.contains("api"), "{}", used.text());
    let missing = daemon.try_run(&["service", "update", "--network-add", "bcak", "api"]);
    assert_eq!((missing.code, missing.stderr.contains("did you mean `back`?")), (3, true), "{}", missing.text());
    daemon.ok(&["service", "update", "--network-add", "back", "--network-rm", "front", "api"]);
    assert_eq!(daemon.ok(&["network", "rm", "front"]).stdout, "front\n");
    assert_ne!(daemon.try_run(&["network", "rm", "default"]).code, 0, "the default network stays");
}

#[test]
fn a_service_rolls_back_to_an_earlier_revision_and_records_the_reason() {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    daemon.ok(&["service", "create", "--name", "web", "--replicas", "2", "--update-parallelism", "0", "--update-monitor", "0", "nginx:1"]);
    let preview = daemon.ok(&["service", "update", "--dry-run", "--image", "nginx:2", "web"]);
    assert!(preview.stdout.contains("nginx:1 -> nginx:2"), "{}", preview.text());
    let version = preview.stdout.lines().find_map(|line| line.strip_prefix("to apply exactly this change, add: --check-version ")).unwrap();
    let exactly = ["service", "update", "--check-version", version, "-m", "newer", "--image", "nginx:2", "web"];
    daemon.ok(&exactly);
    assert_eq!(daemon.try_run(&exactly).code, 5, "it has changed since");

    let back = daemon.ok(&["service", "rollback", "-m", "older after all", "web"]);
    assert!(back.stderr.contains("web  revision 2 -> 3 (restores revision 1)"), "{}", back.stderr);
    let history = daemon.objects(&["service", "history", "web"]);
    let words: Vec<&str> = history.iter().map(|revision| revision["Message"].as_str().unwrap()).collect();
    assert_eq!(words, ["older after all", "newer", ""]);
    assert_eq!((&history[0]["Restores"], &history[0]["Current"], &history[0]["Image"]), (&1.into(), &true.into(), &"nginx:1".into()));
    assert_eq!(daemon.try_run(&["service", "rollback", "--to", "9", "web"]).code, 3);

    daemon.ok(&["service", "restart", "web"]);
    let tasks = daemon.objects(&["service", "ps", "web", "--filter", "desired-state=running"]);
    assert_eq!(tasks.len(), 2);
    let pretty = daemon.ok(&["service", "inspect", "--pretty", "web"]);
    assert!(pretty.stdout.contains("replicated, 2/2 running"), "{}", pretty.stdout);
    let paused = daemon.try_run(&["rollout", "pause", "web"]);
    assert_eq!(paused.code, 1, "no update is under way: {}", paused.text());
    assert!(daemon.ok(&["rollout", "status", "web"]).stdout.contains("completed"));
}

#[test]
fn an_unschedulable_task_is_explained_node_by_node() {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    daemon.ok(&["service", "create", "--detach", "--name", "web", "--constraint", "node.labels.zone==a", "nginx"]);
    let why = &daemon.objects(&["why", "web"])[0];
    let nodes = why["Nodes"].as_array().unwrap();
    assert_eq!((nodes.len(), &nodes[0]["Fits"]), (1, &false.into()), "{why}");
    assert!(!why["Remedies"].as_array().unwrap().is_empty(), "{why}");
    assert_eq!(daemon.try_run(&["why", "wbe"]).code, 3);
    let even = daemon.ok(&["rebalance", "--dry-run"]);
    assert!(even.stderr.contains("nothing to move"), "{}", even.text());
}

#[test]
fn usage_is_shown_for_nodes_services_and_tasks() {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    daemon.ok(&["service", "create", "--name", "web", "--replicas", "3", "--limit-cpu", "0.5", "--reserve-memory", "64M", "nginx"]);
    daemon.ok(&["service", "create", "--name", "api", "nginx"]);
    let tasks = daemon.objects(&["top", "tasks"]);
    let uses: Vec<f64> = tasks.iter().map(|task| task["CPUs"].as_f64().unwrap()).collect();
    assert!(tasks.len() == 4 && uses.is_sorted_by(|one, next| one >= next) && uses.iter().all(|used| *used < 0.2), "{tasks:?}");
    let services = daemon.objects(&["top", "services", "--sort", "memory"]);
    let told: Vec<_> = services.iter().map(|row| (&row["Name"], &row["Tasks"], &row["CPULimit"], &row["MemoryReserved"])).collect();
    assert_eq!(told, [(&"web".into(), &3.into(), &1.5.into(), &(192 << 20).into()), (&"api".into(), &1.into(), &0.0.into(), &0.into())]);
    let node = &daemon.objects(&["top"])[0];
    assert_eq!((&node["Tasks"], &node["MemoryReserved"], &node["Memory"]), (&4.into(), &(192 << 20).into(), &(64 << 20).into()));
    let stats = daemon.objects(&["stats", "web"]);
    assert_eq!(stats.iter().map(|row| row["Name"].as_str().unwrap()).collect::<Vec<_>>(), ["web.1", "web.2", "web.3"]);
    let missing = daemon.try_run(&["stats", "web.1", "wbe"]);
    assert_eq!((missing.code, missing.stderr.contains("did you mean `web`?")), (3, true), "{}", missing.text());
}

#[test]
fn errors_have_their_exit_codes() {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    daemon.ok(&["service", "create", "--detach", "--name", "web", "nginx"]);
    let missing = daemon.try_run(&["service", "scale", "wbe=3"]);
    assert_eq!((missing.code, missing.stderr.contains("did you mean `web`?")), (3, true), "{}", missing.text());
    assert_eq!(daemon.try_run(&["service", "create", "--name", "web", "nginx"]).code, 5);
    let refused = daemon.try_run(&["service", "create", "--name", "Bad.Name", "nginx"]);
    assert!(
        refused.code == 1 && refused.stderr.contains("error[E0201]: name: `Bad.Name`") && refused.stderr.contains("such as `bad-name`"),
        "{}",
        refused.text()
    );
    let nowhere = daemon.try_run(&["service", "create", "--name", "api", "--constraint", "node.labels.zone==a", "nginx"]);
    assert_eq!(nowhere.code, 6, "{}", nowhere.text());
    let late =
        daemon.try_run(&["service", "create", "--name", "late", "--constraint", "node.labels.zone==a", "--timeout", "10ms", "nginx"]);
    assert!([6, 9].contains(&late.code), "{}", late.text());
    assert_eq!(daemon.try_run(&["join", "--token", "CJ1-w-xx", "127.0.0.1:1"]).code, 4);
    assert_eq!(daemon.try_run(&["node", "update", "--availability", "drain", "nobody"]).code, 3);
}

#[test]
fn stale_output_has_a_warning_and_stays_parseable() {
    let (first, second) = (Daemon::start(), Daemon::start());
    first.ok(&["init", "--advertise-addr", &first.address]);
    first.ok(&["service", "create", "--name", "web", "nginx"]);
    let token = first.ok(&["join-token", "--quiet", "manager"]).stdout;
    second.ok(&["join", "--token", token.trim(), "--advertise-addr", &second.address, &first.address]);
    // Stopping the second manager loses the quorum only once it is a voter.
    let is_voter = |line: &str| line.contains("raft membership changed") && line.contains("Promote");
    first.until("the second manager votes", || first.log().lines().any(is_voter));
    drop(second);
    for noun in ["service", "node", "network"] {
        let said = first.try_run(&[noun, "ls", "--format", "json"]);
        assert!(said.stderr.starts_with("warning: the cluster has no leader"), "{}", said.text());
        assert_eq!(said.code, 75, "{}", said.text());
        // `node ls` also reports how many managers are reachable, and what to do.
        let more = said.stderr.lines().skip(1).collect::<String>();
        assert_eq!(more.contains("1 of 2 managers are reachable"), noun == "node", "{}", said.text());
        assert_eq!(said.stdout.matches(r#""ManagerStatus":"Unreachable""#).count(), usize::from(noun == "node"), "{}", said.text());
        assert!(said.stdout.lines().count() > 0 && said.stdout.lines().all(|line| serde_json::from_str::<Value>(line).is_ok()));
    }
    let scaled = first.try_run(&["service", "scale", "web=2"]);
    assert!(scaled.code == 75 && scaled.stderr.starts_with("error[E0501]"), "{}", scaled.text());
}

#[test]
fn a_manager_is_reached_over_its_port_with_a_nodes_credentials() {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    let identity = daemon.data_dir();
    let said = run(&["-H", &daemon.address, "--identity", identity.to_str().unwrap(), "node", "ls", "--format", "json"]);
    let node: Value = serde_json::from_str(&said.stdout).unwrap_or_else(|_| panic!("{}", said.text()));
    assert_eq!((&node["ManagerStatus"], &node["Availability"]), (&"Leader".into(), &"Active".into()));
}
