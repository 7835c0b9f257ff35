//! Events that no longer fit in a manager's memory are read from its disk.

use std::collections::BTreeSet;

use cluster_cli_tests::Daemon;

#[test]
fn the_stream_continues_from_the_disk_into_memory_without_loss_or_repetition() {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    // These produce about 30,000 events, and the memory holds about 20,000.
    for name in ["a", "b", "c", "d", "e"] {
        daemon.ok(&["service", "create", "--quiet", "--name", name, "--replicas", "2000", "nginx"]);
        daemon.ok(&["service", "rm", name]);
    }
    let since = |start: &str| daemon.objects(&["events", "--since", start, "--until", "now", "--filter", "event=running"]);
    let all = since("90d");
    let names = BTreeSet::from_iter(all.iter().map(|event| event["Actor"]["Attributes"]["name"].as_str()));
    assert_eq!((all.len(), names.len()), (10_000, 10_000));
    assert!(since(all[9]["Index"].as_str().unwrap()) == all[10..]);
}
