//! Repeatedly kills managers and cuts their power during writes, while logs are compacted and
//! managers are replaced. No acknowledged write may be lost, and no removed object may reappear.
//! `CLUSTER_LAB_ROUNDS` sets the number of rounds (default 6), and `CLUSTER_LAB_SEED` replays a
//! run.

#![expect(clippy::unwrap_used, clippy::print_stderr, reason = "test helpers fail by panicking, and print their measurements")]

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use cluster_lab::{Lab, SeededRng};

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
/// The number of rounds between two replacements of a manager.
const ROUNDS_PER_REPLACEMENT: usize = 5;
/// The size of one environment variable, close to the limit for a command-line argument.
const ENV_VALUE_BYTES: usize = 120_000;

fn rounds() -> usize {
    std::env::var("CLUSTER_LAB_ROUNDS").ok().and_then(|text| text.parse().ok()).unwrap_or(6)
}

/// The fault that a manager suffers in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Kill,
    PowerCut,
    /// The manager keeps running.
    Spared,
}

/// Kills all managers in half of the rounds. Otherwise, chooses a fault for each independently.
fn choose_faults(chance: &mut SeededRng) -> [Fault; 3] {
    let all = chance.below(2) == 0;
    MANAGERS.map(|_| if all { Fault::Kill } else { [Fault::Kill, Fault::PowerCut, Fault::Spared][chance.below(3)] })
}

/// Creates services through a manager until `stop` is set, and records the acknowledged ones.
fn create(lab: &Lab, manager: &str, prefix: &str, acknowledged: &Mutex<BTreeSet<String>>, stop: &AtomicBool) {
    for attempt in 0.. {
        let name = format!("{prefix}-{manager}-{attempt}");
        if lab.try_run(manager, &["service", "create", "--detach", "--replicas", "0", "--name", &name, "web"]).code == 0 {
            acknowledged.lock().unwrap().insert(name);
        }
        if stop.load(Ordering::Relaxed) {
            return;
        }
    }
}

/// Sends large writes to a manager until `stop` is set, to trigger snapshots and log compaction.
fn fill(lab: &Lab, manager: &str, stop: &AtomicBool) {
    for attempt in 0.. {
        let variables = [0, 1, 2, 3].map(|number| format!("V{number}={attempt}{}", "x".repeat(ENV_VALUE_BYTES)));
        let added = variables.iter().flat_map(|variable| ["--env-add", variable]);
        let words: Vec<&str> = ["service", "update", "--detach"].into_iter().chain(added).chain(["ballast"]).collect();
        // The write is allowed to fail.
        let _ = lab.try_run(manager, &words);
        if stop.load(Ordering::Relaxed) {
            return;
        }
    }
}

/// Runs one round of writes, injects the faults in the middle, and returns the acknowledged
/// services.
fn round(lab: &mut Lab, number: usize, ends: [Fault; 3]) -> BTreeSet<String> {
    let (acknowledged, stop) = (Mutex::default(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let (lab, acknowledged, stop) = (&*lab, &acknowledged, &stop);
        for manager in MANAGERS {
            scope.spawn(move || create(lab, manager, &format!("s{number}"), acknowledged, stop));
        }
        scope.spawn(move || fill(lab, MANAGERS[number % 3], stop));
        lab.until("some writes are acknowledged", || (acknowledged.lock().unwrap().len() >= 6).then_some(()));
        for (manager, end) in MANAGERS.into_iter().zip(ends) {
            match end {
                Fault::Kill => drop(lab.shell(manager, "kill -KILL $(cat /run/daemon.pid)")),
                Fault::PowerCut => lab.cut_power(manager),
                Fault::Spared => {}
            }
        }
        stop.store(true, Ordering::Relaxed);
    });
    for (manager, end) in MANAGERS.into_iter().zip(ends).filter(|(_, end)| *end != Fault::Spared) {
        lab.wait_for_daemon_exit(manager);
        if end == Fault::PowerCut { lab.power_on(manager) } else { lab.start(manager) }
    }
    acknowledged.into_inner().unwrap()
}

fn services(lab: &Lab) -> BTreeSet<String> {
    let services = lab.until("the services are listed", || {
        let services = lab.try_run("m1", &["service", "ls", "--format", "json"]);
        (services.code == 0 && services.err.is_empty()).then(|| services.json())
    });
    services.iter().map(|service| service["Name"].as_str().unwrap().to_owned()).collect()
}

/// Removes services, with retries. On a busy machine, an election can take longer than a command
/// waits.
fn remove(lab: &Lab, names: &BTreeSet<String>) {
    lab.until("the services of this round are removed", || {
        let left: Vec<String> = services(lab).intersection(names).cloned().collect();
        let words: Vec<&str> = ["service", "rm"].into_iter().chain(left.iter().map(String::as_str)).collect();
        (left.is_empty() || lab.try_run("m1", &words).code == 0).then_some(())
    });
}

fn manager_count(lab: &Lab, host: &str) -> usize {
    lab.list(host, &["node", "ls"]).iter().filter(|node| node["ManagerStatus"].as_str().is_some_and(|status| !status.is_empty())).count()
}

/// Demotes a manager and promotes it again, which gives it an empty log and a new Raft ID.
fn replace(lab: &Lab, manager: &str) {
    let other = if manager == "m1" { "m2" } else { "m1" };
    lab.until("the demotion is accepted", || (lab.try_run(other, &["node", "demote", manager]).code == 0).then_some(()));
    lab.until("it is no longer a Raft member", || {
        (manager_count(lab, other) == 2 && lab.try_run(manager, &["service", "ls"]).code != 0).then_some(())
    });
    lab.until("the promotion is accepted", || (lab.try_run(other, &["node", "promote", manager]).code == 0).then_some(()));
    lab.until("it is a Raft member", || (manager_count(lab, manager) == 3).then_some(()));
}

#[test]
fn no_acknowledged_write_is_lost_when_managers_crash() {
    let mut lab = Lab::cluster(&MANAGERS, &[]);
    let mut chance = SeededRng::with_printed_seed("manager faults");
    lab.run_ok("m1", &["service", "create", "--detach", "--replicas", "0", "--name", "ballast", "web"]);
    let (mut kept, mut removed) = (BTreeSet::from(["ballast".to_owned()]), BTreeSet::new());
    let mut writes = 0;
    for number in 0..rounds() {
        let ends = choose_faults(&mut chance);
        let acknowledged = round(&mut lab, number, ends);
        writes += acknowledged.len();
        kept.extend(acknowledged);
        let found = services(&lab);
        let lost: Vec<_> = kept.difference(&found).collect();
        assert!(lost.is_empty(), "round {number}, {ends:?}: acknowledged but lost: {lost:?}");
        let back: Vec<_> = found.intersection(&removed).collect();
        assert!(back.is_empty(), "round {number}, {ends:?}: removed services reappeared: {back:?}");
        removed = found.into_iter().filter(|name| name != "ballast").collect();
        remove(&lab, &removed);
        kept.retain(|name| name == "ballast");
        if number % ROUNDS_PER_REPLACEMENT == ROUNDS_PER_REPLACEMENT - 1 {
            replace(&lab, MANAGERS[chance.below(3)]);
        }
    }
    eprintln!("{writes} acknowledged writes, {} rounds of faults, none lost", rounds());
}
