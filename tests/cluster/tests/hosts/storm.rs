//! Clients of every kind connect through five hosts during updates, drains, daemon and router
//! restarts, certificate renewals and a power cut. `CLUSTER_LAB_REQUESTS=1000000` selects the long
//! run, with 20 updates and no pause between requests.

#![expect(clippy::unwrap_used, clippy::print_stderr, reason = "test helpers fail by panicking, and print their measurements")]

use std::time::SystemTime;

use cluster_lab::Lab;
use cluster_lab::world::Visitors;
use serde_json::{Value, json};

const ALL: [&str; 5] = ["m1", "m2", "m3", "w1", "w2"];
const CUT: &str = "w2";

fn requests(counts: &Value) -> u64 {
    counts["answered"].as_object().unwrap().iter().filter(|(kind, _)| !kind.starts_with('(')).filter_map(|(_, count)| count.as_u64()).sum()
}

fn now() -> Option<u64> {
    SystemTime::UNIX_EPOCH.elapsed().ok()?.as_millis().try_into().ok()
}

#[test]
fn no_request_is_lost_except_on_a_failed_host() {
    let wanted: Option<u64> = std::env::var("CLUSTER_LAB_REQUESTS").ok().map(|count| count.parse().unwrap());
    let (updates, pause) = if wanted.is_some() { (20, 0) } else { (2, 100) };
    let mut lab = Lab::with_world(&ALL[..3], &ALL[3..], &[]);
    lab.set_dns_record("shop.test", &ALL);
    lab.start_acme_server("m1", 60, &[]);
    let create = "service create --name web --replicas 5 --route https://shop.test,drain=4s --update-parallelism 3 --update-monitor 0 site";
    lab.run_ok("m1", &create.split(' ').collect::<Vec<_>>());
    lab.until_served(&ALL, "https://shop.test");
    assert_eq!(lab.orders(), [1, 1]);
    let mut visitors = Visitors::begin(&lab, "shop.test", pause, &ALL);
    let mut after = |what: &str| {
        let counts = visitors.counts();
        eprintln!("after {what}: {} requests", requests(&counts));
        assert_eq!(counts["lost"], json!([]), "after {what}");
        requests(&counts)
    };
    for host in ["m2", "w1"] {
        lab.run_ok("m1", &["node", "drain", host]);
        lab.run_ok("m1", &["node", "update", "--availability", "active", host]);
    }
    after("two drains");
    for host in ALL {
        let routers = lab.routers(host);
        lab.kill_daemon(host, "TERM");
        lab.start(host);
        lab.until("all are ready", || (lab.try_run("m1", &["node", "ls"]).out.matches("Ready").count() == ALL.len()).then_some(()));
        assert_eq!(lab.routers(host), routers);
        lab.shell(host, &format!("kill -HUP {}", routers[0]));
        lab.until("a new router is running", || (lab.routers(host) != routers).then_some(()));
    }
    after("new daemons and new routers");
    for number in 1.. {
        lab.run_ok("m1", &["service", "update", "--force", "--update-order", ["start-first", "stop-first"][number % 2], "web"]);
        if Some(after(&format!("update {number}"))) >= wanted && number >= updates {
            break;
        }
    }
    lab.until("the old routers have exited", || ALL.iter().all(|host| lab.routers(host).len() == 1).then_some(()));
    lab.until("the certificate is renewed", || (lab.orders()[1] > 1).then_some(()));
    after("everything except the power cut");
    cut_power(&mut lab, &mut visitors);
}

/// Cuts a host's power. The only requests that may be lost are those through that host, and those
/// already forwarded to its replicas that are not safe to retry.
fn cut_power(lab: &mut Lab, visitors: &mut Visitors) {
    let (address, has_replica) = (lab.ip(CUT), |lab: &Lab| lab.running("m1", "web").iter().any(|task| task["Node"] == CUT));
    assert!(has_replica(lab));
    // Unplug the host first, because killed processes would still close their connections.
    lab.unplug(CUT);
    let cut = now();
    lab.power_off(CUT);
    lab.until("its replicas are elsewhere", || (!has_replica(lab)).then_some(()));
    let noticed = now();
    let counts = lab.until("no client of another host is still waiting for it", || {
        let counts = visitors.counts();
        ALL[..4].iter().all(|host| counts["oldest_ms"][lab.ip(host)].as_u64() > noticed).then_some(counts)
    });
    let lost: Vec<&Value> = counts["lost"].as_array().unwrap().iter().filter(|lost| lost["address"] != address).collect();
    eprintln!("{} requests: {}; orders and certificates: {:?}", requests(&counts), counts["answered"], lab.orders());
    eprintln!("power cut at {cut:?}, noticed at {noticed:?}; lost through other hosts: {}", json!(lost));
    assert!(lost.iter().all(|lost| lost["asked_ms"].as_u64() < noticed && !lost["kind"].as_str().unwrap().starts_with("get")));
}
