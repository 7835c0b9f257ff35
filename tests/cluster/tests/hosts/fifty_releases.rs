//! A site, a worker, PostgreSQL and Alembic go through many releases under load. Every third one is broken, and
//! the leader is killed during every fourth. `CLUSTER_RELEASES` sets their number.
#![expect(clippy::print_stderr, reason = "the test reports its measurements")]

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use cluster_lab::lab::root;
use cluster_lab::{Lab, Project, binary, traffic};

use crate::stack_releases::results;

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

/// The ways in which a release is broken. `tests/releases/application` reads the name from its image.
const FAULTS: [&str; 6] = ["site-exits", "migration-fails", "worker-exits", "site-unhealthy", "worker-exits-late", "site-does-not-listen"];

/// Adds a release to the project. Its migration adds a column, and is dropped again if it fails.
fn write_release(project: &Project, release: usize, fault: &str, schema: &mut usize) {
    project.write("release", &format!("{release} {fault}"));
    let statement = if fault == "migration-fails" {
        "alter table missing add x int".to_owned()
    } else {
        format!("alter table orders add c{release} int")
    };
    let (next, earlier) = (*schema + 1, if *schema == 0 { "None".to_owned() } else { format!("'r{schema}'") });
    let create = "create table if not exists orders (id serial, release int)";
    let source = format!(
        "from alembic import op\nrevision, down_revision = 'r{next}', {earlier}\ndef upgrade(): op.execute('{create}; {statement}')\n"
    );
    project.write(&format!("migrations/versions/r{next}.py"), &source);
    *schema += usize::from(fault != "migration-fails");
}

/// Returns the releases in the images of all running containers of the site and the worker.
fn running(lab: &Lab) -> BTreeSet<String> {
    let read = |task| lab.until(task, || Some(lab.try_run("m1", &["exec", task, "cat", "/app/release"])).filter(|it| it.code == 0)).out;
    ["shop-site.1", "shop-site.2", "shop-worker.1"].map(read).into()
}

#[test]
fn every_release_succeeds_or_is_undone_as_a_whole_and_no_request_fails() {
    let count: usize = std::env::var("CLUSTER_RELEASES").map_or(18, |count| count.parse().unwrap());
    let image = Command::new(root().join("tests/releases/base-image")).output().unwrap();
    assert!(image.status.success(), "{image:?}");
    let mut lab = Lab::cluster_with_extra_hosts(&MANAGERS, &["w1"], &["runner"]);
    lab.run_ok("m1", &["image", "import", String::from_utf8(image.stdout).unwrap().trim()]);
    let (project, mut schema, mut good) = (Project::new(&lab, "shop"), 0, 1);
    assert!(Command::new("cp").arg("-r").arg(root().join("tests/releases/application")).arg(project.path()).status().unwrap().success());
    write_release(&project, 1, "none", &mut schema);
    project.run_ok(&lab, "m1", "env set PASSWORD=correct-horse");
    project.run_ok(&lab, "m1", "deploy");
    let token = lab.run_ok("m1", &["token", "create", "--role", "deploy", "--stack", "shop", "ci"]).out;
    let access = format!("CLUSTER_HOST={} CLUSTER_TOKEN={}", MANAGERS.map(|host| lab.address(host)).join(","), token.trim());
    let command = format!("cd {} && {access} {} deploy --yes 2>&1 </dev/null", project.path().display(), binary().display());
    let load = traffic::begin_at_rate(&lab, "runner", &format!("{}:80", lab.ip("w1")), "new", 10);

    for release in 2..=count + 1 {
        let fault = if release % 3 == 0 { FAULTS[release / 3 % FAULTS.len()] } else { "none" };
        write_release(&project, release, fault, &mut schema);
        let deploy = lab.spawn_program("runner", "sh", &["-c", &command]);
        if release % 4 == 0 {
            let has_begun = || lab.list("m1", &["history", "-p", "shop"]).first().is_some_and(|it| it["Number"] == release);
            lab.until_after(Duration::from_secs(60), "the release begins", || has_begun().then_some(()));
            lab.shell("m1", &format!("sleep {}", release / 4 % 5));
            let leader = lab.leader(&MANAGERS);
            lab.kill_daemon(&leader, "KILL");
            lab.start(&leader);
        }
        let output = deploy.wait_with_output().unwrap();
        let (code, result) = if fault == "none" { (0, "succeeded") } else { (8, "undone") };
        let recorded = lab.until("the history is readable", || results(&lab, "m1", "shop").pop());
        eprintln!("release {release} with the fault {fault}: {recorded}");
        assert_eq!((output.status.code(), recorded.as_str()), (Some(code), result), "{}", String::from_utf8_lossy(&output.stdout));
        good = if fault == "none" { release } else { good };
        assert_eq!(running(&lab), [format!("{good} none")].into());
    }
    let report = traffic::finish_load(load);
    let query = "select count(*) from orders where release > 0";
    let orders: u64 = project.run_ok(&lab, "m1", &format!("exec db psql -U postgres -Atc '{query}'")).out.trim().parse().unwrap();
    eprintln!("{} requests, {} failed, {orders} orders", report["requests"], report["failed"]);
    assert_eq!((&report["failures"], orders), (&serde_json::json!([]), report["requests"].as_u64().unwrap()));
    project.run_ok(&lab, "m1", "status");
}
