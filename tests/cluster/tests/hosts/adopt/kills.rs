//! Something is killed at every recorded step of both directions. One side must serve afterwards, with all writes.

use std::fs;
use std::time::{Duration, Instant};

use super::shop::Shop;

const FORWARD: [&str; 7] = ["prepare", "protect", "hold", "stop-docker", "take-volumes", "start", "release"];
const BACK: [&str; 7] = ["prepare-return", "hold-return", "stop", "return-volumes", "start-docker", "release-return", "clean-up"];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Victim {
    Command,
    Daemon(&'static str),
    Docker(&'static str),
    Host(&'static str),
}

/// Returns the steps that the leader has begun since its log had some length.
fn steps_since(shop: &Shop, offset: usize) -> Vec<String> {
    let log = fs::read(shop.lab.directory().join("m1.log")).unwrap_or_default();
    let log = String::from_utf8_lossy(&log[offset..]);
    let lines = log.lines().filter(|line| line.contains("performing a step"));
    lines.filter_map(|line| Some(line.split("step=").nth(1)?.trim_matches('"').to_owned())).collect()
}

fn is_resting(shop: &Shop) -> bool {
    let plan = shop.lab.try_run("m1", &["adopt", "shop", "--plan"]);
    plan.code == 0 && (plan.out.contains("Plan:") || plan.err.contains("can still return"))
}

/// Waits until the leader begins a step. Returns false if the adoption has come to rest without it.
fn await_step(shop: &Shop, offset: usize, step: &str) -> bool {
    let (started, mut checked) = (Instant::now(), Instant::now());
    while !steps_since(shop, offset).iter().any(|begun| begun == step) {
        if checked.elapsed() > Duration::from_secs(45) {
            assert!(started.elapsed() < Duration::from_secs(400), "{step} has not begun\n{}", shop.lab.logs());
            if is_resting(shop) {
                return false;
            }
            checked = Instant::now();
        }
        #[expect(clippy::disallowed_methods, reason = "some steps take only milliseconds, and there is no async runtime here")]
        std::thread::sleep(Duration::from_millis(1));
    }
    true
}

/// The leader is suspended while another process is killed, so that it is still in the step.
fn kill_and_restart(shop: &mut Shop, victim: Victim) {
    match victim {
        Victim::Command => {}
        Victim::Daemon("m1") => shop.lab.kill_daemon("m1", "KILL"),
        Victim::Daemon(host) => shop.lab.while_stalled("m1", |lab| lab.kill_daemon(host, "KILL")),
        Victim::Docker(host) => shop.lab.while_stalled("m1", |lab| drop(lab.shell(host, "kill -KILL $(cat /run/docker.pid)"))),
        Victim::Host("m1") => shop.lab.power_off("m1"),
        Victim::Host(host) => shop.lab.while_stalled("m1", |lab| lab.power_off(host)),
    }
    if let Victim::Host(host) = victim {
        shop.lab.power_on(host);
    }
    match victim {
        Victim::Command => {}
        Victim::Daemon(host) => shop.lab.start(host),
        Victim::Docker(host) | Victim::Host(host) => shop.start_docker(host),
    }
}

/// Kills the victim at as many of the steps as one run allows, and returns those at which it has not been killed.
fn run_once(shop: &mut Shop, victim: Victim, flags: &[&str], steps: &[&'static str]) -> Vec<&'static str> {
    let (words, mut missed) = ([&["adopt", "shop"], flags].concat(), Vec::new());
    let offset = usize::try_from(shop.lab.log_bytes("m1")).unwrap_or_default();
    let mut command = shop.lab.spawn("m1", &words);
    for (position, step) in steps.iter().enumerate() {
        if !await_step(shop, offset, step) {
            missed.extend(&steps[position..]);
            break;
        }
        // The adoption has gone on while the victim was restarting.
        if steps_since(shop, offset).last().is_none_or(|current| current != step) {
            missed.push(*step);
        } else if victim == Victim::Command {
            shop.lab.shell("m1", "pkill -KILL -f '[a]dopt shop'");
            let _ = std::mem::replace(&mut command, shop.lab.spawn("m1", &words)).wait();
        } else {
            kill_and_restart(shop, victim);
        }
    }
    let _ = command.wait();
    // Nobody has to repeat the command for one side to serve.
    shop.lab.until_after(Duration::from_secs(180), "the adoption rests", || is_resting(shop).then_some(()));
    shop.await_orders();
    shop.lab.until("the command succeeds", || (shop.lab.try_run("m1", &words).code == 0).then_some(()));
    missed
}

fn kill_during_finish(shop: &mut Shop, victim: Victim) {
    shop.adopt(&[]);
    let offset = usize::try_from(shop.lab.log_bytes("m1")).unwrap_or_default();
    let directory = shop.lab.directory().join("files").display().to_string();
    let mut command = shop.lab.spawn("m1", &["adopt", "shop", "--finish", "--yes", "--output", &directory]);
    assert!(await_step(shop, offset, "finish"));
    shop.lab.shell("m1", if victim == Victim::Command { "pkill -KILL -f '[a]dopt shop'" } else { "true" });
    kill_and_restart(shop, victim);
    let _ = command.wait();
    let is_over = || shop.lab.try_run("m1", &["adopt", "shop", "--back"]).err.contains("is over");
    shop.lab.until("the adoption is over", || is_over().then_some(()));
    shop.await_orders();
    super::finish(shop);
}

fn kill_at_every_step(mut shop: Shop, victim: Victim) {
    shop.start_client();
    let (mut forward, mut back, mut rounds) = (FORWARD.to_vec(), BACK.to_vec(), 0);
    while !forward.is_empty() || !back.is_empty() {
        rounds += 1;
        assert!(rounds <= 12, "{victim:?} was never killed at {forward:?} and {back:?}");
        for (steps, flags) in [(&mut forward, &[][..]), (&mut back, &["--back"])] {
            *steps = run_once(&mut shop, victim, flags, steps);
            shop.await_orders();
            shop.check_orders();
        }
    }
    kill_during_finish(&mut shop, victim);
    let orders = shop.check_orders();
    let refused = orders.iter().filter(|order| order.is_refused).count();
    println!(
        "{victim:?}: {rounds} rounds, {} orders, {} not stored, {refused} refused",
        orders.len(),
        orders.iter().filter(|it| !it.is_stored).count()
    );
    assert!(refused == 0 || matches!(victim, Victim::Docker(_) | Victim::Host(_)), "{refused} connections were refused");
}

#[test]
fn the_command_is_killed_at_every_step() {
    kill_at_every_step(Shop::swarm(), Victim::Command);
}

#[test]
fn the_daemon_of_the_leader_is_killed_at_every_step() {
    kill_at_every_step(Shop::swarm(), Victim::Daemon("m1"));
}

#[test]
fn the_daemon_of_the_database_is_killed_at_every_step() {
    kill_at_every_step(Shop::swarm(), Victim::Daemon("w1"));
}

#[test]
fn the_docker_of_the_database_is_killed_at_every_step() {
    kill_at_every_step(Shop::swarm(), Victim::Docker("w1"));
}

#[test]
fn the_host_of_the_database_loses_power_at_every_step() {
    kill_at_every_step(Shop::swarm(), Victim::Host("w1"));
}

#[test]
fn the_docker_of_a_single_server_is_killed_at_every_step() {
    kill_at_every_step(Shop::project(), Victim::Docker("m1"));
}

#[test]
fn a_single_server_loses_power_at_every_step() {
    kill_at_every_step(Shop::project(), Victim::Host("m1"));
}

/// Returns curl's exit code, which is 7 for a refused connection and 28 for one that waits.
fn connect(shop: &Shop) -> i32 {
    shop.lab.shell("c1", &format!("curl -s -m 2 http://{}:8080/", shop.lab.ip("m1"))).code
}

#[test]
fn a_hold_ends_by_itself_and_a_stuck_step_is_reported() {
    let mut shop = Shop::swarm();
    let mut command = shop.lab.spawn("m1", &["adopt", "shop"]);
    assert!(await_step(&shop, 0, "take-volumes"));
    shop.lab.kill_daemon("m1", "KILL");
    shop.lab.power_off("w1");
    assert_eq!(connect(&shop), 28);
    shop.lab.until("connections no longer wait", || (connect(&shop) == 7).then_some(()));
    shop.lab.start("m1");
    let is_reported = || shop.lab.try_run("m1", &["status"]).out.contains("the adoption of shop cannot complete");
    shop.lab.until_after(Duration::from_secs(200), "the step is reported", || is_reported().then_some(()));
    assert_eq!(connect(&shop), 7);
    let _ = command.wait();
    shop.lab.power_on("w1");
    shop.start_docker("w1");
    shop.lab.until("the adoption rests", || is_resting(&shop).then_some(()));
    shop.start_client();
    shop.await_orders();
}
