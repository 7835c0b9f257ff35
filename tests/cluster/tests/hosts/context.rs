//! Managing a cluster from a host that is not a node and runs no daemon.

use cluster_lab::Lab;

#[test]
fn a_laptop_manages_a_cluster_through_ssh_and_with_an_access_token() {
    let lab = Lab::cluster_with_extra_hosts(&["m1", "m2"], &[], &["laptop"]);
    lab.serve_ssh(&["m1"]);
    let (m1, m2) = (lab.ip("m1"), lab.ip("m2"));
    let ask = |words: &str| lab.run_with_ssh("laptop", words);
    let must = |words: &str| {
        let answer = ask(words);
        assert_eq!(answer.code, 0, "{words}: {answer:?}");
        answer.out
    };
    assert!(ask("node ls").err.contains("cannot connect to the daemon"));
    must(&format!("context create near --host ssh://root@{m1}"));
    must("context use near");
    assert!(must("status").contains("m1"));
    must("service create --detach --name web web");

    // The active context on the remote side of ssh is ignored.
    lab.run_ok("m1", &["context", "create", "away", "--host", "ssh://root@10.77.0.99"]);
    lab.run_ok("m1", &["context", "use", "away"]);
    assert!(must("service ls").contains("web"));
    lab.run_ok("m1", &["context", "use", "default"]);

    let token = lab.run_ok("m1", &["token", "create", "--role", "deploy", "ci"]).out;
    must(&format!("context create far --host {m2} --token-file - <<'END'\n{token}END\n"));
    assert!(must("--context far status").starts_with("cluster      lab "));
    must("--context far service scale web=2");
    assert_eq!(must("--context far exec web echo from afar"), "from afar\n");
    assert_eq!(lab.list("m1", &["service", "history", "web"]).len(), 1);
    let refused = ask("--context far node drain m1");
    assert!(refused.code == 4 && refused.err.contains("operator"), "{refused:?}");
    let shown = must("context ls") + &must("context inspect far near") + &must("context ls --format json");
    let secret = token.trim().rsplit('-').next().unwrap();
    assert!(shown.contains("deploy") && shown.contains("near *") && !shown.contains(secret), "{shown}");

    // Use environment variables instead of a context, as in CI. The token is not sent to a manager
    // of another cluster.
    let token = token.trim();
    let in_pipeline = |token: &str| lab.shell("laptop", &format!("CLUSTER_HOST={m2} CLUSTER_TOKEN={token} $CLUSTER_BIN service ls -q"));
    assert_eq!(in_pipeline(token).code, 0);
    let foreign = in_pipeline(&format!("CA1-deploy-{}-{secret}", "0".repeat(64)));
    assert!(foreign.code == 4 && foreign.err.contains("does not belong to the cluster that issued"), "{foreign:?}");

    lab.run_ok("m1", &["token", "rm", "ci"]);
    let ended = ask("--context far service ls");
    assert!(ended.code == 4, "{ended:?}");
    must("context rm far");
}
