//! Volumes on real hosts. Each replica keeps its data through restarts and host failures, and data
//! is deleted only on request.

use std::collections::BTreeMap;

use cluster_lab::{Lab, binary};

/// Appends the replica's slot to a file in its volume on each start.
const REPLICA_SCRIPT: &str = "echo slot $SLOT >>/www/who; exec /bin/serve";

/// Returns the node of each volume.
fn volume_nodes(lab: &Lab) -> BTreeMap<String, String> {
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    lab.list("m1", &["volume", "ls"]).iter().map(|volume| (text(&volume["Name"]), text(&volume["Node"]))).collect()
}

/// Asserts that each replica's volume has at least `least` lines written by that replica, and none
/// from another.
fn assert_replicas_have_their_data(lab: &Lab, replicas: usize, least: usize) {
    lab.until_running("m1", "db", replicas);
    for slot in 1..=replicas {
        let own = format!("slot {slot}");
        let found = lab.until("it answers", || {
            let answer = lab.try_run("m1", &["exec", &format!("db.{slot}"), "cat", "/www/who"]);
            (answer.code == 0).then_some(answer.out)
        });
        assert!(found.lines().all(|line| line == own) && found.lines().count() >= least, "db.{slot}: {found}");
    }
}

#[test]
fn every_replica_keeps_its_volume_across_updates_scaling_and_restarts() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let create = ["service", "create", "--name", "db", "--replicas", "3", "--env", "SLOT={{.Task.Slot}}"];
    let mount = ["--mount", "source=data-{{.Task.Slot}},target=/www", "--restart-delay", "100ms", "--update-order", "start-first"];
    lab.run_ok("m1", &[&create[..], &mount, &["web", "sh", "-c", REPLICA_SCRIPT]].concat());
    assert_replicas_have_their_data(&lab, 3, 1);
    let first = volume_nodes(&lab);
    assert_eq!(first.values().collect::<Vec<_>>().len(), 3);
    assert_eq!(first.keys().collect::<Vec<_>>(), ["data-1", "data-2", "data-3"]);
    // New volumes are initialized with the image's files and modes.
    let copied = lab.run_ok("m1", &["exec", "db.1", "sh", "-c", "stat -c %a /www/cgi-bin"]).out;
    assert!(copied.starts_with("7"), "{copied}");

    lab.run_ok("m1", &["service", "update", "--env-add", "A=1", "--update-parallelism", "0", "db"]);
    assert_replicas_have_their_data(&lab, 3, 2);
    lab.run_ok("m1", &["service", "scale", "db=1"]);
    lab.until_running("m1", "db", 1);
    lab.run_ok("m1", &["service", "scale", "db=3"]);
    assert_replicas_have_their_data(&lab, 3, 2);
    lab.kill_daemon("w1", "KILL");
    lab.start("w1");
    assert_replicas_have_their_data(&lab, 3, 2);
    assert_eq!(volume_nodes(&lab), first);

    // The replica of a lost host waits for it, and reports why.
    let volume = first.iter().find(|(_, node)| *node == "w2").map(|(name, _)| name.clone()).expect("w2 has a volume");
    lab.power_off("w2");
    let waits = lab.until("the task reports why it is waiting", || {
        let said = lab.run_ok("m1", &["service", "ps", "--no-trunc", "db"]).out;
        said.contains("waiting for w2").then_some(said)
    });
    assert!(waits.contains(&format!("which is down and has volume {volume}")), "{waits}");
    assert!(waits.contains("Unknown (node is down)"), "{waits}");
    lab.until_running("m1", "db", 2);
    let refused = lab.try_run("m1", &["volume", "rm", "--yes", &volume]);
    assert!(refused.code != 0 && refused.err.contains("is used by db.") && refused.err.contains("cluster volume restore"), "{refused:?}");
    lab.power_on("w2");
    lab.until("the replica is back", || {
        let answer = lab.try_run("m1", &["exec", &volume.replace("data-", "db."), "cat", "/www/who"]);
        (answer.code == 0 && answer.out.lines().count() >= 3).then_some(())
    });
    assert_replicas_have_their_data(&lab, 3, 2);
    assert_eq!(volume_nodes(&lab), first);

    // A drain reports the task that cannot move.
    let drain = lab.try_run("m1", &["node", "drain", "--timeout", "5s", "w2"]);
    let fix = format!("volume {volume} is on w2, which is drained; to move it, run `cluster volume move {volume} --to NODE`");
    assert!(drain.code != 0 && drain.err.contains(&fix), "{drain:?}");
    check_volume_moves(&mut lab, &volume);
    lab.run_ok("m1", &["volume", "move", &volume, "--to", "w2"]);
    assert_replicas_have_their_data(&lab, 3, 2);

    // A volume is deleted only on request, and only if it is unused.
    let directory = |lab: &Lab, host: &str| lab.shell(host, "ls /var/lib/cluster/volumes").out;
    lab.run_ok("m1", &["service", "scale", "db=0"]);
    lab.until("nothing runs", || {
        lab.list("m1", &["service", "ps", "db"]).iter().all(|task| task["DesiredState"] != "Running").then_some(())
    });
    assert!(lab.run_ok("m1", &["volume", "prune", "--yes"]).err.contains("is in use or belongs to a service"));
    lab.until("it is removed", || (lab.try_run("m1", &["volume", "rm", "--yes", &volume]).code == 0).then_some(()));
    lab.until("nothing is left of it", || directory(&lab, "w2").is_empty().then_some(()));
    lab.run_ok("m1", &["service", "rm", "db"]);
    let asked = lab.try_run("m1", &["volume", "prune", "--all"]);
    assert!(asked.code != 0 && asked.err.contains("--yes"), "{asked:?}");
    lab.until("the other volumes are removed", || {
        let pruned = lab.try_run("m1", &["volume", "prune", "--all", "--yes"]);
        (pruned.code == 0 && volume_nodes(&lab).is_empty()).then_some(())
    });
    assert_eq!(directory(&lab, "m1") + &directory(&lab, "w1"), "");
}

/// Moves a volume off the drained host `w2`, then kills each participant in the middle of another
/// move. The data and its replica must stay where they were.
fn check_volume_moves(lab: &mut Lab, volume: &str) {
    let (task, cluster) = (volume.replace("data-", "db."), binary().display().to_string());
    let moved = lab.run_ok("m1", &["volume", "move", volume, "--to", "w1"]);
    assert!(moved.err.contains("copying") && moved.err.contains("to w1; the affected tasks are starting there"), "{moved:?}");
    assert_replicas_have_their_data(lab, 3, 2);
    assert_eq!(volume_nodes(lab)[volume], "w1");
    lab.until("the old copy is gone", || lab.shell("w2", "ls -A /var/lib/cluster/volumes").out.is_empty().then_some(()));
    let there = lab.try_run("m1", &["volume", "move", volume, "--to", "w1"]);
    assert!(there.code != 0 && there.err.contains("is already on w1"), "{there:?}");
    let drained = lab.try_run("m1", &["volume", "move", volume, "--to", "w2"]);
    assert!(drained.code != 0 && drained.err.contains("w2 is drained"), "{drained:?}");
    lab.run_ok("m1", &["node", "update", "--availability", "active", "w2"]);

    // Export and import work between any hosts, and preserve file metadata.
    let fill = "head -c 60000000 /dev/urandom >/www/large; truncate -s 1G /www/holes; ln /www/who /www/too; chown 7:8 /www/too; chmod 4750 /www/too";
    lab.run_ok("m1", &["exec", &task, "sh", "-c", fill]);
    let copy = format!("{cluster} volume export {volume} 2>/run/said | {cluster} volume import --node m1 copy; cat /run/said");
    let copied = lab.shell("m1", &copy);
    assert!(copied.err.contains("ok  imported the data into copy on m1") && copied.out.is_empty(), "{copied:?}");
    let kept = lab.shell("m1", "cd /var/lib/cluster/volumes/copy/data; stat -c '%a %u %g %h' who; du -m holes | cut -f 1; cat too");
    assert!(kept.out.starts_with("4750 7 8 2\n0\nslot"), "{kept:?}");
    let again = lab.shell("m1", &format!("tar c /etc/hostname | {cluster} volume import copy"));
    assert!(again.code != 0 && again.err.contains("is not empty"), "{again:?}");
    lab.run_ok("m1", &["volume", "rm", "--yes", "copy"]);

    // The destination's disk fills up during the move.
    assert_eq!(lab.shell("w2", "mount -t tmpfs -o size=8m none /var/lib/cluster/volumes").code, 0);
    let full = lab.try_run("m1", &["volume", "move", volume, "--to", "w2"]);
    assert!(full.code != 0 && full.err.contains("w2: the disk of the data directory is nearly full"), "{full:?}");
    assert_eq!(lab.shell("w2", "umount -l /var/lib/cluster/volumes").code, 0);

    let comes = |lab: &Lab| std::fs::read_dir(lab.disk("w2").join("volumes")).is_ok_and(|mut entries| entries.next().is_some());
    for victim in ["client", "w1", "w2", "m1"] {
        let script = format!("{cluster} volume move {volume} --to w2 & echo $! >/run/move; wait $!");
        let client = lab.spawn_program("m1", "sh", &["-c", &script]);
        lab.until("data arrives", || comes(lab).then_some(()));
        match victim {
            "client" => {
                // The task keeps running during the first copy.
                let removed = lab.try_run("m1", &["volume", "rm", "--yes", volume]);
                assert!(removed.code != 0 && removed.err.contains(&format!("is used by {task}")), "{removed:?}");
                lab.shell("m1", "kill -KILL $(cat /run/move)");
            }
            host => {
                lab.kill_daemon(host, "KILL");
                lab.start(host);
            }
        }
        let Ok(said) = client.wait_with_output() else { panic!("{victim}: failed to wait for the command") };
        assert!(!said.status.success(), "{victim}: {said:?}");
        lab.until("the move is rolled back", || {
            let found = lab.try_run("m1", &["exec", &task, "ls", "/www"]);
            (found.code == 0 && found.out.contains("large") && volume_nodes(lab)[volume] == "w1" && !comes(lab)).then_some(())
        });
    }
}

#[test]
fn volumes_with_docker_options_are_mounted_and_leak_no_mounts() {
    let lab = Lab::cluster(&["m1"], &[]);
    let cluster = binary().display().to_string();
    lab.run_ok("m1", &["volume", "create", "--opt", "type=none", "--opt", "device=/run/site", "--label", "a=b", "site"]);
    let mounts = [
        "--mount",
        "source=site,target=/site,readonly",
        "--mount",
        "type=volume,target=/scratch,volume-opt=type=tmpfs,volume-opt=o=size=1m",
    ];
    lab.run_ok("m1", &[&["service", "create", "-d", "--name", "web", "--restart-delay", "100ms"][..], &mounts, &["web"]].concat());
    // A missing device is reported as the task's error, and the task is retried.
    lab.until("the task reports the missing path", || {
        lab.run_ok("m1", &["service", "ps", "--no-trunc", "web"]).out.contains("/run/site does not exist on this host").then_some(())
    });
    assert_eq!(lab.shell("m1", "mkdir -p /run/site; echo hello >/run/site/index").code, 0);
    lab.until_running("m1", "web", 1);
    let look = "cat /site/index; df /scratch | tail -n 1 | cut -d ' ' -f 1; echo x >/site/x";
    let seen = lab.try_run("m1", &["exec", "web", "sh", "-c", look]);
    assert!(seen.out == "hello\ntmpfs\n" && seen.err.contains("Read-only"), "{seen:?}");
    assert_eq!(lab.shell("m1", "grep -c -e /run/site -e size=1024k /proc/self/mountinfo").out.trim(), "0", "the host sees no mounts");
    for (words, why) in [
        ("volume create -o type=nfs x", "requires a device"),
        ("volume create ../x", "is not a valid volume name"),
        ("volume rm --yes site", "is used by web.1"),
        ("volume inspect sit", "did you mean `site`?"),
        ("service create --mount source=a-{{.Node.Hostname}},target=/a web", "must not depend on the node"),
    ] {
        let answer = lab.shell("m1", &format!("{cluster} {words}"));
        assert!(answer.code != 0 && answer.err.contains(why), "{words}: {answer:?}");
    }
    lab.run_ok("m1", &["service", "rm", "web"]);
    lab.until("nothing uses it", || (lab.try_run("m1", &["volume", "rm", "--yes", "site"]).code == 0).then_some(()));
    assert_eq!(lab.shell("m1", "cat /run/site/index").out, "hello\n", "removing the volume must not delete the host directory");
}

#[test]
fn a_move_that_is_stopping_its_task_excludes_other_changes_and_is_rolled_back() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    lab.run_ok("m1", &["volume", "create", "--node", "w1", "data"]);
    // The task stops only when the test lets it.
    let script = "trap 'until [ -e /data/stop ]; do usleep 50000; done; exit' TERM; echo start >>/data/log; while :; do usleep 50000; done";
    let flags = ["--mount", "source=data,target=/data", "--stop-grace-period", "5m"];
    lab.run_ok("m1", &[&["service", "create", "--name", "db"][..], &flags, &["web", "sh", "-c", script]].concat());
    let script = format!("echo $$ >/run/move; exec {} volume move data --to m1", binary().display());
    let mut client = lab.spawn_program("m1", "sh", &["-c", &script]);
    lab.until("the move stops the task", || lab.run_ok("m1", &["volume", "ls"]).out.contains("w1 -> m1").then_some(()));
    let other = lab.try_run("m1", &["volume", "move", "data", "--to", "m1"]);
    assert!(other.code != 0 && other.err.contains("is already moving to m1"), "{other:?}");
    assert_ne!(lab.try_run("m1", &["volume", "rm", "--yes", "data"]).code, 0);

    lab.shell("m1", "kill -KILL $(cat /run/move)");
    assert!(!client.wait().unwrap().success());
    lab.until("the move is rolled back", || (!lab.run_ok("m1", &["volume", "ls"]).out.contains("->")).then_some(()));
    lab.shell("w1", "touch /var/lib/cluster/volumes/data/data/stop");
    lab.until("the task runs on its data again", || {
        (lab.try_run("m1", &["exec", "db", "cat", "/data/log"]).out == "start\nstart\n").then_some(())
    });
    lab.until("no partial copy is left", || lab.shell("m1", "ls -A /var/lib/cluster/volumes").out.is_empty().then_some(()));
}

#[test]
fn a_move_whose_leader_dies_says_where_the_volume_is() {
    let mut lab = Lab::cluster(&["m1", "m2", "m3"], &[]);
    lab.run_ok("m1", &["volume", "create", "--node", "m2", "data"]);
    let flags = ["--mount", "source=data,target=/data", "--stop-grace-period", "5m"];
    lab.run_ok("m1", &[&["service", "create", "--name", "db"][..], &flags, &["web", "sh", "-c", "trap '' TERM; sleep 9999"]].concat());
    let script = format!("{} volume move data --to m3 2>/run/move", binary().display());
    let mut client = lab.spawn_program("m3", "sh", &["-c", &script]);
    lab.until("the move stops the task", || lab.run_ok("m1", &["volume", "ls"]).out.contains("m2 -> m3").then_some(()));
    lab.kill_daemon("m1", "KILL");
    assert_eq!(client.wait().unwrap().code(), Some(75));
    let error = lab.shell("m3", "cat /run/move").out;
    assert!(error.contains("data is still on m2") && !error.contains("E0900"), "{error}");
}
