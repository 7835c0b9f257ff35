//! Kills the leader while a service scales down under load. The new leader does not know which
//! hosts have applied the latest network view. It must not stop a task before all of them have, and
//! must not wait forever.

#![expect(clippy::print_stderr, reason = "the test prints its measurements")]

use std::time::{Duration, SystemTime};

use cluster_lab::traffic::{self, response_count};
use cluster_lab::{Lab, SeededRng, processes};

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
const ALL: [&str; 4] = ["m1", "m2", "m3", "w1"];
const ROUNDS: usize = 3;
/// How long the new leader waits for a host whose daemon is down. After that, the host forwards
/// traffic to stopped tasks.
const GRACE: Duration = Duration::from_secs(3);

#[test]
fn no_request_is_lost_when_the_leader_dies_while_tasks_are_drained() {
    let mut lab = Lab::cluster_with_extra_hosts(&MANAGERS, &["w1"], &["client"]);
    lab.import_echo(&ALL);
    let mut chance = SeededRng::with_printed_seed("the moment of the kill");
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "10", "--publish", "8080:80", "echo"]);
    for host in ALL {
        let to = format!("{}:8080", lab.ip(host));
        lab.until("every host responds", || (response_count(&traffic::load(&lab, "client", &to, 5, "new")) == 5).then_some(()));
    }
    for round in 0..ROUNDS {
        let leader = lab.leader(&MANAGERS);
        let others: Vec<&str> = ALL.into_iter().filter(|host| *host != leader).collect();
        lab.run_ok(others[0], &["service", "scale", "web=10"]);
        let loads = [("keep", others[1]), ("new", others[2]), ("new", leader.as_str())]
            .map(|(way, host)| (host, traffic::begin(&lab, "client", &format!("{}:8080", lab.ip(host)), way, "5")));
        let given_up = u64::try_from((SystemTime::UNIX_EPOCH.elapsed().unwrap() + GRACE).as_millis()).unwrap();
        lab.run_ok(others[0], &["service", "scale", "--detach", "web=3"]);
        let pause = Duration::from_millis(chance.below(120) as u64);
        #[expect(clippy::disallowed_methods, reason = "no async runtime here")]
        std::thread::sleep(pause);
        lab.kill_daemon(&leader, "KILL");
        lab.until("three tasks are left", || (lab.running(others[0], "web").len() == 3).then_some(()));
        for (host, load) in loads {
            let answers = traffic::finish_load(load);
            eprintln!("round {round}, leader killed after {pause:?}: {} requests, {} failed", answers["requests"], answers["failed"]);
            let is_excused = |failure: &serde_json::Value| host == leader && failure["failed_ms"].as_u64() >= Some(given_up);
            assert!(answers["failures"].as_array().unwrap().iter().all(is_excused), "{answers}\n{}", lab.logs());
        }
        lab.start(&leader);
        lab.until("the killed manager is back, and its surplus tasks are gone", || {
            let nodes = lab.list(others[0], &["node", "ls"]);
            let ready = nodes.len() == ALL.len() && nodes.iter().all(|node| node["Status"] == "Ready");
            let left: usize = ALL.iter().map(|host| processes(&lab, host, "/bin/echo")).sum();
            (ready && left == 3).then_some(())
        });
    }
}
