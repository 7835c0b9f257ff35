//! Containers that crash, run out of memory or ignore their stop signal, and how this is reported.

use std::time::Instant;

use cluster_lab::{Lab, traffic};
use serde_json::Value;

fn shell_service(lab: &Lab, name: &str, flags: &[&str], script: &str) {
    let words = [&["service", "create", "--detach", "--name", name, "--entrypoint", "/bin/sh"], flags, &["web", "-c", script]].concat();
    lab.run_ok("m1", &words);
}

/// Returns the stopped tasks of a service, newest first.
fn stopped_tasks(lab: &Lab, service: &str) -> Vec<Value> {
    lab.list("m1", &["service", "ps", service, "--no-trunc", "--filter", "desired-state=shutdown"])
}

#[test]
fn a_crashing_task_shows_its_exit_code_and_restarts_with_backoff() {
    let lab = Lab::cluster(&["m1"], &[]);
    shell_service(&lab, "crash", &["--restart-delay", "1s"], "exit 7");
    shell_service(&lab, "hungry", &["--limit-memory", "8M"], "x=aaaaaaaa; while :; do x=$x$x; done");
    shell_service(&lab, "none", &["--restart-condition", "none"], "exit 3");
    lab.run_ok("m1", &["service", "create", "--detach", "--name", "nowhere", "--restart-delay", "1s", "10.77.0.1:5000/none:1"]);
    let began = Instant::now();
    for (service, words) in [("crash", "exit code 7"), ("hungry", "OOMKilled"), ("none", "exit code 3"), ("nowhere", "cannot be reached")] {
        let shown = |task: &Value| task["Error"].as_str().is_some_and(|error| error.contains(words));
        lab.until(&format!("{service} shows `{words}`"), || {
            let all = lab.list("m1", &["service", "ps", service, "--no-trunc"]);
            all.iter().any(shown).then_some(())
        });
    }
    for service in ["crash", "nowhere"] {
        lab.until(&format!("{service} was tried three times"), || (stopped_tasks(&lab, service).len() >= 3).then_some(()));
        let (tries, seconds) = (stopped_tasks(&lab, service).len(), began.elapsed().as_secs());
        // The delays between attempts are 1, 2, 4 … s.
        assert!(tries <= 2 + usize::try_from(seconds.ilog2()).unwrap() + 1, "{service}: {tries} tries in {seconds} s");
    }
    assert_eq!(lab.list("m1", &["service", "ps", "none"]).len(), 1, "the task must not be restarted");
}

#[test]
fn a_container_is_stopped_within_its_grace_period() {
    let lab = Lab::cluster(&["m1"], &[]);
    shell_service(&lab, "polite", &["--stop-grace-period", "20s"], "trap 'sleep 1; echo bye; exit 0' TERM; while :; do sleep 0.1; done");
    shell_service(&lab, "deaf", &["--stop-grace-period", "1s"], "trap '' TERM; echo deaf; while :; do sleep 0.1; done");
    for service in ["polite", "deaf"] {
        lab.until_running("m1", service, 1);
        // The trap is only installed once the shell has reached it.
        lab.until("it waits", || (lab.shell("m1", "pgrep -c sleep").out.trim() >= "1").then_some(()));
    }
    lab.run_ok("m1", &["service", "scale", "polite=0", "deaf=0"]);
    let state =
        |service: &str| stopped_tasks(&lab, service).first().map(|task| task["CurrentState"].as_str().unwrap_or_default().to_owned());
    lab.until("both are gone", || {
        let gone = ["polite", "deaf"].iter().all(|service| state(service).is_none_or(|state| state.starts_with("Shutdown")));
        gone.then_some(())
    });
}

/// Returns whether the service responds to a request from `host` to the address `at`.
fn responds(lab: &Lab, host: &str, at: &str) -> bool {
    lab.shell(host, &format!("curl -s -m 5 http://{at}/")).out.contains("container")
}

#[test]
fn host_access_options_apply_until_they_are_removed() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    traffic::serve(&lab, "w1", 8099);
    // Keep the receiver's write side open, because the log driver treats a close as a disconnect.
    lab.shell("w1", "mkfifo /run/silence; busybox nc -l -p 5514 >/run/heard 2>&1 <>/run/silence & echo $! >/run/listener");
    let open = "--constraint node.hostname==w1 --privileged --pid host --security-opt apparmor=unconfined --host up:host-gateway \
                --domainname shop.example --dns-search shop.example --publish 127.0.0.1:8080:80 \
                --log-driver syslog --log-opt syslog-address=tcp://127.0.0.1:5514 --log-opt tag=till --log-opt max-file=2";
    lab.run_ok("m1", &[&["service", "create", "--name", "open"][..], &open.split_whitespace().collect::<Vec<_>>(), &["web"]].concat());

    let inside = |script: &str| lab.run_ok("m1", &["exec", "open", "sh", "-c", script]).out;
    let status = "grep -E '^(CapEff|Seccomp:)' /proc/self/status | tr -s '\\t\\n' ' '";
    let is_open = || inside(status).ends_with("Seccomp: 0 ");
    assert!(is_open(), "{}", inside(status));
    assert!(inside("busybox wget -qO- http://up:8099/").len() > 1, "it reaches a program of its host");
    assert!(inside("cat /etc/hosts /etc/resolv.conf").contains("search shop.example"));
    let addresses = ["127.0.0.1:8080".to_owned(), format!("{}:8080", lab.ip("w1"))];
    assert_eq!(addresses.each_ref().map(|at| responds(&lab, "w1", at)), [true, false], "its port is open at one address of its host");
    assert!(!responds(&lab, "m1", &addresses[1]) && !responds(&lab, "m1", &addresses[0]));
    assert!(lab.run_ok("m1", &["service", "ps", "open"]).out.contains("127.0.0.1:8080->80/tcp"));
    lab.until("its output is forwarded", || {
        lab.shell("w1", "cat /run/heard").out.contains(" till: container open.1 serves port 80").then_some(())
    });

    let shown = || lab.run_ok("m1", &["service", "inspect", "--pretty", "open"]).out;
    for what in ["privileged mode", "the processes of its host", "the log driver syslog"] {
        assert!(shown().contains(what), "{what}: {}", shown());
    }
    lab.run_ok("m1", &["service", "update", "--privileged=false", "--pid", "private", "--log-driver", "local", "open"]);
    assert!(!is_open() && !shown().contains("of its host") && !shown().contains("privileged mode"), "{}", shown());
    lab.run_ok("m1", &["service", "rollback", "open"]);
    assert!(is_open(), "{}", inside(status));
    lab.shell("w1", "kill $(cat /run/listener)");
    traffic::stop_serving(&lab, "w1", 8099);
}
