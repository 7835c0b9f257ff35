//! The history of usage, requests and events survives the host that recorded it, and a restart.

use cluster_lab::Lab;
use serde_json::Value;

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

fn total(lab: &Lab, host: &str, resource: &str, name: &str) -> Option<Value> {
    let mut rows = lab.list(host, &["top", resource, "--since", "24h", "--filter", &format!("name={name}")]);
    rows.pop().map(|row| row["Total"].clone())
}

#[test]
fn the_history_outlives_the_leader_and_the_service() {
    let mut lab = Lab::cluster(&MANAGERS, &[]);
    let leader = lab.leader(&MANAGERS);
    let others: Vec<&str> = MANAGERS.into_iter().filter(|host| *host != leader).collect();
    lab.run_ok("m1", &["service", "create", "--name", "site", "--route", "http://site.test", "web"]);
    lab.until("the service is sampled", || total(&lab, "m1", "services", "site"));
    for host in MANAGERS {
        let sent = lab.shell(host, &format!("curl -sf -H 'Host: site.test' 'http://{}/?[1-50]'", lab.ip(host)));
        assert_eq!(sent.code, 0, "{sent:?}");
    }
    lab.until("all requests are counted", || total(&lab, "m1", "routes", "site.test").filter(|total| total["Requests"] == 150));
    lab.run_ok("m1", &["node", "update", "--label-add", "zone=a", "m2"]);
    lab.run_ok("m1", &["service", "rm", "site"]);
    let size = |host: &str| lab.shell(host, "cat /var/lib/cluster/history/usage-10s/* | wc -c").out.trim().parse::<u64>().unwrap();
    let recorded = size(&leader);
    lab.until("the followers have a later sample", || others.iter().all(|host| size(host) > recorded).then_some(()));

    lab.power_off(&leader);
    for host in &others {
        lab.kill_daemon(host, "TERM");
        lab.start(host);
    }
    let site = lab.until("a new leader has the history", || total(&lab, others[0], "services", "site"));
    assert!(site["Requests"] == 150 && site["Errors"] == 0 && site["PeakMemoryBytes"].as_u64() > Some(0), "{site}");
    assert!(total(&lab, others[0], "nodes", &leader).unwrap()["DiskSizeBytes"].as_u64() > Some(0));
    let table = lab.run_ok(others[0], &["top", "--since", "24h"]).out;
    assert_eq!(table.lines().filter(|line| line.contains('·') && line.contains('█')).count(), 3, "{table}");
    let events =
        lab.list(others[0], &["events", "--since", "90d", "--until", "now", "--filter", "type=service", "--filter", "event=remove"]);
    assert_eq!(Vec::from_iter(events.iter().map(|event| &event["Actor"]["Attributes"]["by"])), ["operator"], "{events:?}");
}
