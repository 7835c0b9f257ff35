//! Secrets and configs on real hosts. They are versioned, appear as files in containers, and
//! secrets are exposed nowhere else.

use cluster_lab::{Lab, binary};

const CANARY: &str = "hunter2-seven-canaries";

/// Runs `cluster` with a text as its input.
fn run_with_input(lab: &Lab, host: &str, text: &str, words: &str) -> cluster_lab::CommandOutput {
    let answer = lab.shell(host, &format!("printf %s '{text}' | {} {words}", binary().display()));
    assert_eq!(answer.code, 0, "{words}: {answer:?}");
    answer
}

#[test]
fn containers_get_secrets_and_configs_as_files_and_a_new_version_as_an_update() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    run_with_input(&lab, "m1", CANARY, "secret create db_password -");
    run_with_input(
        &lab,
        "m1",
        "I am {{.Service.Name}}.{{.Task.Slot}} on {{.Node.Hostname}}: {{secret \"pw\"}}",
        "config create --template-driver golang conf -",
    );
    let secret = "source=db_password,target=pw,uid=7,gid=8,mode=0400";
    let create =
        ["service", "create", "--name", "web", "--replicas", "2", "--secret", secret, "--config", "source=conf,target=/etc/app/conf"];
    lab.run_ok("m1", &[&create[..], &["--env", "SLOT={{.Task.Slot}}", "--constraint", "node.hostname==w1", "web"]].concat());
    let look = "cat /run/secrets/pw; stat -c ' %u %g %a' /run/secrets/pw; cat /etc/app/conf; echo; echo slot $SLOT";
    let seen = lab.run_ok("m1", &["exec", "web.2", "sh", "-c", look]).out;
    assert_eq!(seen, format!("{CANARY} 7 8 400\nI am web.2 on w1: {CANARY}\nslot 2\n"));
    let write = lab.try_run("m1", &["exec", "web.2", "sh", "-c", "echo x >/run/secrets/pw"]);
    assert!(write.code != 0 && write.err.contains("Read-only"), "{write:?}");

    // A secret in use cannot be removed. An update with `--no-restart` does not affect running
    // tasks.
    let refused = lab.try_run("m1", &["secret", "rm", "db_password"]);
    assert!(refused.code == 5 || refused.err.contains("is used by web"), "{refused:?}");
    let tasks = |lab: &Lab| lab.running("m1", "web").iter().map(|task| task["ID"].to_string()).collect::<Vec<_>>();
    let before = tasks(&lab);
    assert!(run_with_input(&lab, "m1", CANARY, "secret update db_password -").err.contains("is unchanged at version 1"));
    run_with_input(&lab, "m1", "other", "secret update --no-restart db_password -");
    assert_eq!(tasks(&lab), before);
    let pw = |lab: &Lab, task: &str| lab.run_ok("m1", &["exec", task, "cat", "/run/secrets/pw"]).out;
    assert_eq!(pw(&lab, "web.1"), CANARY);

    // The next version reaches both tasks. A rollback restores the first version, even after the
    // daemons restart.
    run_with_input(&lab, "m1", "third", "secret update -m rotated db_password -");
    assert_eq!([pw(&lab, "web.1"), pw(&lab, "web.2")], ["third", "third"]);
    for host in ["m1", "w1"] {
        lab.kill_daemon(host, "KILL");
        lab.start(host);
    }
    lab.until_running("m1", "web", 2);
    lab.run_ok("m1", &["service", "rollback", "web"]);
    assert_eq!(pw(&lab, "web.1"), CANARY);

    // The secret is not on a worker's disk, and no command prints it.
    let disks = lab.shell("w1", &format!("grep -rl {CANARY} /var/lib/cluster /run 2>/dev/null"));
    assert_eq!(disks.out, "", "the secret is in files of its host");
    let shown = ["secret inspect db_password", "secret ls", "service inspect web", "events --since 1h --until 0s"];
    for words in shown {
        let said = lab.try_run("m1", &words.split(' ').collect::<Vec<_>>());
        assert!(said.code == 0 && !said.out.contains(CANARY) && !said.err.contains(CANARY), "{words}: {said:?}");
    }
    assert!(!lab.logs().contains(CANARY));
    lab.run_ok("m1", &["service", "rm", "web"]);
    lab.until("nothing uses it", || (lab.try_run("m1", &["secret", "rm", "db_password"]).code == 0).then_some(()));
}

#[test]
fn invalid_secrets_and_configs_are_rejected() {
    let lab = Lab::cluster(&["m1"], &[]);
    let cluster = binary().display().to_string();
    run_with_input(&lab, "m1", "a\nb\n", "config create web.conf -");
    run_with_input(&lab, "m1", "a\nc\n", "config update web.conf -");
    assert_eq!(lab.run_ok("m1", &["config", "cat", "web.conf@1"]).out, "a\nb\n");
    let diff = lab.run_ok("m1", &["config", "diff", "web.conf"]).out;
    assert!(diff.contains("-b\n") && diff.contains("+c\n"), "{diff}");
    for (command, why) in [
        ("printf '' | CLUSTER secret create empty -", "must not be empty"),
        ("head -c 512001 /dev/zero | CLUSTER secret create large -", "a secret can be at most 500 KiB"),
        ("head -c 1024001 /dev/zero | CLUSTER config create large -", "a config can be at most 1000 KiB"),
        ("echo x | CLUSTER secret create -- -x -", "is not a valid name"),
        ("echo x | CLUSTER config create web.conf -", "is taken by config"),
        ("echo '{{.Task.Slots}}' | CLUSTER config create --template-driver golang t -", "unknown template field"),
        ("CLUSTER service create --secret db web", "cluster secret create db FILE"),
        ("CLUSTER service create --config source=web.conf,target=/proc/x web", "/proc"),
        ("CLUSTER service create --env 'A={{.Node.Name}}' web", "unknown template field"),
        ("CLUSTER config cat web.con", "did you mean `web.conf`?"),
    ] {
        let answer = lab.shell("m1", &command.replace("CLUSTER", &cluster));
        assert!(answer.code != 0 && answer.err.contains(why), "{command}: {answer:?}");
    }
    // Data of exactly the maximum size is accepted.
    for command in ["head -c 512000 /dev/urandom | CLUSTER secret create s -", "head -c 1024000 /dev/urandom | CLUSTER config create c -"] {
        let answer = lab.shell("m1", &command.replace("CLUSTER", &cluster));
        assert_eq!(answer.code, 0, "{command}: {answer:?}");
    }
    lab.run_ok("m1", &["service", "create", "--name", "big", "--secret", "s", "--config", "c", "web"]);
    assert_eq!(lab.run_ok("m1", &["exec", "big", "sh", "-c", "cat /run/secrets/s /c | wc -c"]).out.trim(), "1536000");
}
