//! Commands in containers on other hosts: their streams and exit codes, and what happens when a
//! daemon or client dies.

use std::io::{Read as _, Write as _};

use cluster_lab::{Lab, StreamingCommand, Terminal, binary, containers};

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

#[test]
fn exec_works_on_a_container_of_any_host() {
    let lab = Lab::cluster(&MANAGERS, &["w1"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--constraint", "node.hostname==w1", "--env", "A=1", "web"]);
    for host in MANAGERS {
        let command = "exec -i -e B=2 web sh -c 'cat; echo $A $B; echo bad >&2; exit 7'";
        let said = lab.shell(host, &format!("echo piped in | {} {command}", binary().display()));
        assert_eq!((said.out.as_str(), said.err.as_str(), said.code), ("piped in\n1 2\n", "bad\n", 7), "from {host}");
    }
    let terminal =
        lab.shell("m2", "script -qec \"stty rows 20 cols 70; $CLUSTER_BIN exec -it web.1 sh -c 'tty; stty size'\" /dev/null </dev/null");
    assert!(terminal.out.contains("/dev/pts/0") && terminal.out.contains("20 70"), "{terminal:?}");
    for (words, code, why) in [
        (&["exec", "web", "nothing"][..], 127, "executable file not found in $PATH"),
        (&["exec", "wbe", "true"], 3, "did you mean `web`?"),
        (&["exec", "-it", "web", "sh"], 2, "the input device is not a TTY"),
    ] {
        let refused = lab.try_run("m1", words);
        assert!(refused.code == code && refused.err.contains(why), "{words:?}: {refused:?}");
    }
    lab.run_ok("m1", &["service", "scale", "web=2"]);
    let all = lab.run_ok("m1", &["exec", "--all", "web", "sh", "-c", "echo one; echo two"]).out;
    let mut lines: Vec<&str> = all.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["web.1 | one", "web.1 | two", "web.2 | one", "web.2 | two"]);
}

#[test]
fn an_exec_shell_survives_leader_loss_and_exits_with_its_client() {
    let mut lab = Lab::cluster(&MANAGERS, &["w1"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--constraint", "node.hostname==w1", "web"]);
    let leader = lab.leader(&MANAGERS);
    let other = MANAGERS.into_iter().find(|host| *host != leader).unwrap();
    let mut shell = lab.spawn_program(other, &binary().display().to_string(), &["exec", "-i", "web", "sh"]);
    let (mut keys, mut screen) = (shell.stdin.take().unwrap(), shell.stdout.take().unwrap());
    let mut says = |line: &str, answer: &str| {
        keys.write_all(format!("{line}\n").as_bytes()).unwrap();
        let mut seen = vec![0; answer.len()];
        screen.read_exact(&mut seen).unwrap();
        assert_eq!(String::from_utf8_lossy(&seen), answer);
    };
    says("echo before", "before\n");
    lab.kill_daemon(&leader, "KILL");
    says("sleep 1; echo after", "after\n");
    lab.until("another manager leads", || (lab.try_run(other, &["service", "ls"]).code == 0).then_some(()));
    says("sleep 777 & echo still here", "still here\n");
    // The remote command never reads this client's input.
    let mut deaf = lab.spawn_program(other, "sh", &["-c", &format!("yes | {} exec -i web sleep 777", binary().display())]);
    let sleeps = |count: &str| lab.shell("w1", "ps ax -o args | grep -c '^sleep 777'").out.trim() == count;
    lab.until("both sleep", || sleeps("2").then_some(()));
    lab.shell(other, "sleep 1; pkill -KILL -f 'exec -i web s'");
    shell.wait().unwrap();
    deaf.wait().unwrap();
    lab.until("the clients' processes are gone", || sleeps("0").then_some(()));
    assert_eq!(lab.running(other, "web").len(), 1, "the container itself was not touched");
}

#[test]
fn attach_supports_sharing_detaching_and_exiting() {
    let mut lab = Lab::cluster(&["m1", "m2"], &["w1"]);
    let create = ["service", "create", "-t", "-i", "--name", "desk", "--restart-condition", "none", "--constraint", "node.hostname==w1"];
    lab.run_ok("m1", &[&create[..], &["web", "sh"]].concat());
    let (mut one, mut other) = (Terminal::begin(&lab, "m1", "attach desk"), Terminal::begin(&lab, "m2", "attach desk.1"));
    // A client that attaches later has not seen the prompt.
    other.send_keys("\r");
    other.wait_for_text("# ");
    one.send_keys("echo $((40+2))\r");
    one.wait_for_text("42");
    other.wait_for_text("42");
    one.send_keys("\x10\x11");
    one.wait_for_text("detached; desk.1 is still running");
    assert_eq!(one.code(), Some(0));
    // When the host's daemon restarts, attached clients are notified and can reattach to the same
    // shell.
    other.send_keys("mine=here\r");
    other.wait_for_text("mine=here");
    lab.kill_daemon("w1", "KILL");
    other.wait_for_text("the container is still running");
    lab.start("w1");
    lab.until("the shell is reached again", || (lab.try_run("m1", &["exec", "desk", "true"]).code == 0).then_some(()));
    let mut again = Terminal::begin(&lab, "m1", "attach desk");
    again.send_keys("echo still $mine; exit 5\r");
    again.wait_for_text("still here");
    assert_eq!(again.code(), Some(5));
    let refused = lab.try_run("m1", &["attach", "desk"]);
    assert!(refused.code == 1 && refused.err.contains("desk has no running container"), "{refused:?}");
}

#[test]
fn cp_and_port_forward_reach_a_remote_container() {
    let lab = Lab::cluster(&["m1", "m2"], &["w1"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--constraint", "node.hostname==w1", "web"]);
    let made = "mkdir -p /run/site/deep && echo one >/run/site/deep/one && dd if=/dev/urandom of=/run/site/much bs=1M count=20 2>/dev/null";
    assert_eq!(lab.shell("m2", made).code, 0);
    lab.run_ok("m2", &["cp", "/run/site", "web:/srv"]);
    assert_eq!(lab.run_ok("m1", &["exec", "web", "cat", "/srv/deep/one"]).out, "one\n");
    let copied = lab.run_ok("m2", &["cp", "web:/srv/.", "/run/back"]);
    assert!(copied.err.contains("copied from web.1 on w1"), "{copied:?}");
    assert_eq!(lab.shell("m2", "diff -r /run/site /run/back").code, 0);
    let refused = lab.try_run("m1", &["cp", "web:/nowhere", "/tmp"]);
    assert!(refused.code == 1 && refused.err.contains("/nowhere: No such file or directory"), "{refused:?}");

    let forward = StreamingCommand::begin(&lab, "m2", &["port-forward", "web", "0:80"]);
    let line = forward.next_line();
    let here = line.split(' ').next().unwrap();
    let fetch = || lab.shell("m2", &format!("curl -sS --max-time 5 http://{here}/")).code;
    assert_eq!(fetch(), 0, "{line}");
    let before = containers(&lab, "m1", "web");
    lab.run_ok("m1", &["service", "restart", "web"]);
    assert_eq!(before.intersection(&containers(&lab, "m1", "web")).count(), 0);
    assert_eq!(fetch(), 0, "the next connection goes to the replacement container");
}

#[test]
fn exec_works_over_ssh() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--constraint", "node.hostname==w1", "web"]);
    lab.serve_ssh(&["m1"]);
    let from_worker = |words: &str| lab.run_with_ssh("w1", &format!("-H ssh://root@{} {words}", lab.ip("m1")));
    let said = from_worker("exec web sh -c 'echo from afar; exit 3'");
    assert_eq!((said.out.as_str(), said.code), ("from afar\n", 3), "{said:?}");
    assert!(from_worker("status").out.contains("m1"));
    let refused = lab.run_with_ssh("w1", &format!("-H ssh://nobody@{} service ls", lab.ip("m1")));
    assert!(refused.code == 75 && refused.err.contains("test the connection: ssh nobody@"), "{refused:?}");
}
