//! A single manager whose disk fills up cannot record the steps of an adoption.

use cluster_lab::Lab;

use crate::storage::big_write;

#[test]
fn the_command_names_the_full_disk_and_the_switch_continues_once_there_is_space() {
    let mut lab = Lab::boot(&["m1"]);
    let docker = "dockerd --data-root /var/lib/cluster/docker --exec-root /run/docker >/dev/null 2>&1 </dev/null &";
    lab.shell("m1", &format!("mount -t tmpfs -o size=128m,mode=700 tmpfs /var/lib/cluster; {docker}"));
    lab.until("Docker responds", || (lab.shell("m1", "docker info").code == 0).then_some(()));
    lab.start("m1");
    lab.form(&["m1"], &[]);
    lab.import("m1");
    lab.run_ok("m1", &["service", "create", "--name", "idle", "--replicas", "0", "web"]);
    // The container stops only once the file exists.
    let script = "trap 'until [ -e /flags/end ]; do sleep 1; done; exit' TERM; while :; do sleep 1; done";
    let run = format!("docker run -d --name app --stop-timeout 600 -v /run/flags:/flags web sh -c \"{script}\"");
    let started = lab.shell("m1", &format!("docker load -i $CLUSTER_LAB_IMAGE && {run}"));
    assert_eq!(started.code, 0, "{started:?}");
    std::thread::scope(|scope| {
        let command = scope.spawn(|| lab.try_run("m1", &["adopt", "app", "--yes"]));
        lab.until("Docker is stopping it", || lab.run_ok("m1", &["adopt"]).out.contains("stopping Docker's containers").then_some(()));
        lab.shell("m1", "dd if=/dev/zero of=/var/lib/cluster/ballast bs=64k");
        assert!((0..1000).any(|round| big_write(&lab, "m1", round).code != 0));
        let stuck = command.join().unwrap();
        assert!(stuck.code == 7 && stuck.err.contains("the leader's disk is full"), "{stuck:?}");
    });
    lab.shell("m1", "rm /var/lib/cluster/ballast; touch /run/flags/end");
    lab.until("it has switched", || lab.run_ok("m1", &["adopt"]).out.contains("runs in the cluster").then_some(()));
}
