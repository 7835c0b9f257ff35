//! Mounts that one container makes for another, and confinement that a host cannot give.

use cluster_lab::{Lab, Project};

const FILE: &str = "
services:
  mounter:
    image: web
    cap_add: [SYS_ADMIN]
    security_opt: ['apparmor:unconfined']
    volumes: ['/run/media:/media:rshared', 'cache:/media/cache']
    tmpfs: [/media/cache/inner, /media/scratch]
  player: {image: web, volumes: ['/run/media:/media:ro,rslave,z', 'cache:/cache']}
  bystander: {image: web, volumes: ['/run/media:/media']}
volumes: {cache: {}}
";

#[test]
fn a_mount_reaches_the_host_and_the_containers_that_follow_it() {
    let lab = Lab::cluster(&["m1"], &[]);
    let app = Project::new(&lab, "app");
    app.write("compose.yaml", FILE);
    lab.shell("m1", "mkdir -p /run/media && mount -t tmpfs media /run/media && mount --make-private /run/media && mkdir /run/media/cloud");
    let refused = app.try_run(&lab, "m1", "deploy --yes");
    assert!(refused.code != 0 && refused.err.contains("mount --make-shared /run/media"), "{refused:?}");

    app.run_ok(&lab, "m1", "down --yes");
    lab.shell("m1", "mount --make-shared /run/media");
    assert!(!app.run_ok(&lab, "m1", "deploy --yes").err.contains("ignored"));
    app.run_ok(&lab, "m1", "exec mounter sh -c 'mount -t tmpfs cloud /media/cloud && touch /media/cloud/film'");
    let listing = |service: &str| app.run_ok(&lab, "m1", &format!("exec {service} ls /media/cloud")).out;
    assert_eq!([listing("player"), listing("bystander"), lab.shell("m1", "ls /run/media/cloud").out], ["film\n", "", "film\n"]);
    app.run_ok(&lab, "m1", "exec mounter umount /media/cloud");
    assert_eq!(listing("player"), "");
    app.run_ok(&lab, "m1", "exec mounter touch /media/cache/own /media/scratch/own");
    assert_eq!(lab.shell("m1", "grep -c ' /run/media' /proc/self/mountinfo; find /run/media -name own").out, "1\n");

    let refused = lab.try_run("m1", &["service", "create", "--name", "strict", "--security-opt", "apparmor=no-such-profile", "web"]);
    assert!(refused.code != 0 && refused.err.contains("needs the AppArmor profile no-such-profile"), "{refused:?}");
    assert!(lab.running("m1", "strict").is_empty());
}
