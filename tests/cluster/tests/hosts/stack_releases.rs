//! A release succeeds or is undone as a whole, and an earlier one comes back with one command.
#![expect(clippy::unwrap_used, reason = "a test should panic on any unexpected result")]

use cluster_lab::{Lab, Project, binary};

use crate::diagnosis::cluster;

/// Writes a stack whose site and worker run `commands` after a migration that counts its runs in a volume.
fn write(project: &Project, release: u8, [site, worker]: [&str; 2]) {
    let common = format!("build: ., stop_grace_period: 1s, environment: [RELEASE={release}]");
    let after = "depends_on: {migrate: {condition: service_completed_successfully}}";
    project.write("Dockerfile", &format!("FROM web\nRUN echo {release} >/www/version\n"));
    project.write("settings", &format!("settings {release}"));
    let file = format!(
        "services:\n  migrate: {{{common}, command: sh -c 'echo $$RELEASE >>/data/runs', restart: 'no', volumes: ['data:/data']}}\n  \
         files: {{image: web, stop_grace_period: 1s, volumes: ['data:/data']}}\n  \
         site: {{{common}, {after}, command: '{site}', x-route: 'http://${{COMPOSE_PROJECT_NAME}}.test', configs: [settings]}}\n  \
         worker: {{{common}, {after}, command: '{worker}'}}\nvolumes: {{data: }}\nconfigs: {{settings: {{file: settings}}}}"
    );
    project.write("compose.yaml", &file);
}

/// Returns the release in the image and in the environment of the site and of the worker, if all agree.
fn running(lab: &Lab, stack: &str) -> String {
    let ask = |name| cluster(lab, &format!("exec {stack}-{name} sh -c 'cat /www/version; echo $RELEASE'"));
    let mut found = Vec::from_iter(["site", "worker"].map(ask).concat().lines().map(str::to_owned));
    found.dedup();
    found.join(" and ")
}

pub(crate) fn results(lab: &Lab, host: &str, stack: &str) -> Vec<String> {
    lab.list(host, &["history", "-p", stack]).iter().rev().map(|it| it["Result"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_failed_release_is_undone_as_a_whole_and_a_rollback_runs_no_job() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "shop");
    for release in [1, 2] {
        write(&project, release, ["serve", "serve"]);
        project.run_ok(&lab, "m1", &format!("deploy --commit abc{release} -m 'number {release}'"));
    }
    write(&project, 3, ["serve", "false"]);
    let failed = project.try_run(&lab, "m1", "deploy");
    assert!(
        failed.code == 8 && failed.err.contains("shop-worker") && failed.err.contains("such as a migration, is not undone"),
        "{failed:?}"
    );
    assert_eq!((running(&lab, "shop"), results(&lab, "m1", "shop").join(",")), ("2".to_owned(), "succeeded,succeeded,undone".to_owned()));
    let difference = project.run_ok(&lab, "m1", "history 2 3").out;
    assert!(difference.contains("command") && difference.contains("environment"), "{difference}");

    project.run_ok(&lab, "m1", "rollback --yes --to 1");
    assert_eq!(running(&lab, "shop"), "1");
    assert_eq!(cluster(&lab, "exec shop-site cat /settings"), "settings 1");
    assert_eq!(cluster(&lab, "exec shop-files cat /data/runs"), "1\n2\n3\n");
    assert_eq!(lab.list("m1", &["history", "-p", "shop"])[0]["Commit"], "abc1");
    assert_eq!(project.try_run(&lab, "m1", "rollback --yes --to 9").code, 3);
    project.run_ok(&lab, "m1", "status");
}

#[test]
fn a_release_is_undone_without_its_client_and_its_leader() {
    let managers = ["m1", "m2", "m3"];
    let mut lab = Lab::cluster(&managers, &[]);
    let project = Project::new(&lab, "shop");
    write(&project, 1, ["serve", "serve"]);
    project.run_ok(&lab, "m1", "deploy");
    write(&project, 2, ["serve", "sh -c \"sleep 3; false\""]);
    project.run_ok(&lab, "m1", "deploy --detach");
    for state in ["in progress", "undoing"] {
        lab.until(state, || results(&lab, "m1", "shop").last().filter(|it| *it == state || *it == "undone").map(drop));
        let leader = lab.leader(&managers);
        lab.kill_daemon(&leader, "KILL");
        lab.start(&leader);
    }
    lab.until("the release is undone", || (results(&lab, "m1", "shop") == ["succeeded", "undone"]).then_some(()));
    assert_eq!(running(&lab, "shop"), "1");

    // Of two deploys at once, the later one decides, and a client that reports success has a release that succeeded.
    let deploy = |release: u8| {
        let copy = Project::new(&lab, &format!("copy{release}"));
        write(&copy, release, ["serve", "serve"]);
        format!("(cd {} && {} deploy --yes -p shop >&2; echo $?) &", copy.path().display(), binary().display())
    };
    let both = lab.shell("m1", &format!("{} {} wait", deploy(3), deploy(4)));
    let succeeded = results(&lab, "m1", "shop")[2..].iter().filter(|it| *it == "succeeded").count();
    assert!(succeeded > 0 && both.out.lines().filter(|code| *code == "0").count() == succeeded, "{both:?}");
    assert!(["3", "4"].contains(&running(&lab, "shop").as_str()));
}

#[test]
fn a_promotion_runs_the_tested_images_and_no_later_build_changes_them() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let version = |stack: &str| lab.shell("m1", &format!("curl -s -H 'Host: {stack}.test' http://127.0.0.1/version")).out;
    write(&project, 1, ["serve", "serve"]);
    project.run_ok(&lab, "m1", "deploy -p staging --commit abc1");
    project.write("Dockerfile", "FROM web\nRUN echo untested >/www/version\n");
    project.run_ok(&lab, "m1", "deploy --from staging");
    assert_eq!((version("shop"), &lab.list("m1", &["history", "-p", "shop"])[0]["Commit"]), ("1\n".to_owned(), &"abc1".into()));
    project.run_ok(&lab, "m1", "deploy -p staging");
    project.run_ok(&lab, "m1", "deploy --no-build");
    assert_eq!([version("shop"), version("staging")], ["1\n", "untested\n"]);

    project.write("compose.yaml", "services: {site: {image: web}}");
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.until("the volume is removed", || (lab.try_run("m1", &["volume", "rm", "--yes", "shop_data"]).code == 0).then_some(()));
    let refused = project.try_run(&lab, "m1", "rollback --yes --to 1");
    assert!(refused.code != 0 && refused.err.contains("its volume shop_data no longer exists"), "{refused:?}");
}

#[test]
fn an_undoing_names_the_uploaded_code_that_it_could_not_restore() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    project.write("compose.yaml", "services: {web: {image: web, command: sh /app/run.sh, volumes: ['./app:/app'], restart: always}}");
    project.write("app/state", "0");
    project.write("app/run.sh", "exec serve");
    project.run_ok(&lab, "m1", "deploy");
    project.write("app/run.sh", "echo 1 >/app/state; exit 3");
    let failed = project.try_run(&lab, "m1", "deploy");
    assert!(failed.code == 7 && failed.err.contains("app/run.sh was neither updated nor rolled back"), "{failed:?}");
    assert_eq!(project.try_run(&lab, "m1", "rollback --yes").code, 7);
    project.write("app/run.sh", "exec serve # corrected");
    project.run_ok(&lab, "m1", "deploy --yes --overwrite app");
    assert_eq!(project.try_run(&lab, "m1", "rollback --yes --to 1 --overwrite other").code, 1);
    project.run_ok(&lab, "m1", "exec web sh -c 'echo \"# edited\" >>/app/run.sh'");
    let partial = project.run_ok(&lab, "m1", "rollback --yes --to 1").err;
    let (_, advice) = partial.lines().find_map(|line| line.split_once("anyway: cluster ")).expect(&partial);
    assert!(!project.run_ok(&lab, "m1", &format!("{advice} --yes")).err.contains("except"));
    assert_eq!(cluster(&lab, "exec shop-web cat /app/run.sh"), "exec serve");
}

#[test]
fn no_prune_or_removal_takes_a_volume_that_a_release_may_return_to() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let site = "site: {image: web, stop_grace_period: 1s";
    let db = "db: {image: web, stop_grace_period: 1s, volumes: ['data:/data']}";
    project.write("compose.yaml", &format!("services: {{{site}}}, {db}}}\nvolumes: {{data: }}"));
    project.run_ok(&lab, "m1", "deploy");
    project.run_ok(&lab, "m1", "exec db touch /data/order");
    let check = "healthcheck: {test: 'false', interval: 1s, retries: 1000}";
    project.write("compose.yaml", &format!("services: {{{site}, {check}}}}}"));
    project.run_ok(&lab, "m1", "deploy --yes --detach");
    lab.until("only the release needs the volume", || {
        lab.try_run("m1", &["volume", "rm", "--yes", "shop_data"]).err.contains("is needed if release 2 of shop is undone").then_some(())
    });
    assert!(lab.run_ok("m1", &["volume", "prune", "--yes"]).err.contains("Kept shop_data, which a rollback of shop-db"));
    project.run_ok(&lab, "m1", "rollback --yes");
    assert_eq!(cluster(&lab, "exec shop-db ls /data"), "order\n");
}

#[test]
fn a_completed_service_does_not_run_again_and_a_running_migration_is_not_stopped() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let write = |site: &str, seed: &str, migration: &str| {
        let common = "image: web, stop_grace_period: 1s, volumes: ['data:/data']";
        let seed = if seed.is_empty() { String::new() } else { format!("seed: {{{common}, command: sh -c 'echo {seed} >>/data/log'}}") };
        let after = "depends_on: {migrate: {condition: service_completed_successfully}}";
        let migrate = format!("migrate: {{{common}, command: sh -c '{migration}', environment: [KEY]}}");
        let file = format!("services:\n  files: {{{common}}}\n  site: {{image: web, command: '{site}', {after}}}\n  {migrate}\n  {seed}\n");
        project.write("compose.yaml", &(file + "volumes: {data: }"));
    };
    let (run, log) = (|command: &str| project.try_run(&lab, "m1", command), || cluster(&lab, "exec shop-files cat /data/log"));
    cluster(&lab, "env set -p shop KEY=1");
    for (site, seed, code) in [("serve", "1", 0), ("false", "", 8), ("serve", "1", 0), ("serve", "2", 0)] {
        write(site, seed, "true");
        assert_eq!(run("deploy --yes").code, code, "{site} {seed}");
    }
    project.run_ok(&lab, "m1", "rollback --yes --to 1");
    assert_eq!(log(), "1\n2\n");

    write("serve", "1", "until test -e /data/go; do sleep 0.1; done; echo migrated >>/data/log");
    project.run_ok(&lab, "m1", "deploy --yes --detach");
    lab.until_running("m1", "shop-migrate", 1);
    for command in ["rollback --yes", "env set KEY=2", "up --force-recreate"] {
        assert!(run(command).err.contains("the job shop-migrate is running"), "{command}");
    }
    cluster(&lab, "exec shop-files touch /data/go");
    lab.until("the release succeeds", || results(&lab, "m1", "shop").pop().filter(|it| it == "succeeded").map(drop));
    assert_eq!(log(), "1\n2\nmigrated\n");
}

#[test]
fn an_undoing_does_not_downgrade_a_database_with_an_image_of_the_cluster() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    for (version, site, code) in [(16, "serve", 0), (17, "false", 8)] {
        project.write("Dockerfile", &format!("FROM web\nRUN echo {version} >/version\n"));
        project.run_ok(&lab, "m1", &format!("image build -t pg:{version} ."));
        let writes = "command: sh -c 'cp /version /data; exec serve'";
        let services = [
            format!("given: {{image: 'pg:{version}', {writes}, stop_grace_period: 1s, volumes: ['one:/data']}}"),
            format!("built: {{build: ., {writes}, stop_grace_period: 1s, volumes: ['two:/data']}}"),
            "worker: {build: ., stop_grace_period: 1s, volumes: ['three:/data']}".to_owned(),
            format!("site: {{image: web, command: sh -c 'sleep 3; {site}', depends_on: [built]}}"),
        ];
        project.write("compose.yaml", &format!("services: {{{}}}\nvolumes: {{one: , two: , three: }}", services.join(", ")));
        assert_eq!(project.try_run(&lab, "m1", "deploy").code, code);
    }
    assert_eq!(["given", "built", "worker"].map(|name| cluster(&lab, &format!("exec shop-{name} cat /version"))), ["17\n", "17\n", "16\n"]);
}

#[test]
fn a_one_off_command_ends_no_release_and_starts_no_second_database() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let write = |db: &str, program: &str| {
        let services = [
            format!("{db}: {{image: web, stop_grace_period: 1s, volumes: ['data:/data']}}"),
            format!("site: {{image: web, command: sh -c '{program}', stop_grace_period: 1s, depends_on: [{db}]}}"),
            "cache: {image: web, profiles: [tools]}, tool: {image: web, profiles: [tools], depends_on: [cache]}".to_owned(),
        ];
        project.write("compose.yaml", &format!("services: {{{}}}\nvolumes: {{data: }}", services.join(", ")));
    };
    write("db", "serve");
    project.run_ok(&lab, "m1", "deploy");
    write("pg", "sleep 3; false");
    for command in ["deploy --yes --detach", "run -T tool true"] {
        project.run_ok(&lab, "m1", command);
    }
    lab.until("the release is undone", || (results(&lab, "m1", "shop") == ["succeeded", "undone"]).then_some(()));
    for command in ["run -T site true", "deploy --yes site", "deploy --yes --no-prune", "up --detach"] {
        let refused = project.try_run(&lab, "m1", command);
        assert!(refused.err.contains("shop-pg would write to shop_data beside shop-db"), "{refused:?}");
    }
}

#[test]
fn a_migration_runs_once_through_a_network_failure_a_drain_and_a_change_of_its_secret() {
    let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let project = Project::new(&lab, "shop");
    let migrate = "command: sh -c 'until test -e /go; do sleep 0.1; done', secrets: [key], \
                   deploy: {placement: {constraints: ['node.role == worker']}}";
    let site = "depends_on: {migrate: {condition: service_completed_successfully}}";
    let services = format!("services: {{migrate: {{image: web, {migrate}}}, site: {{image: web, {site}}}}}");
    project.write("compose.yaml", &format!("{services}\nsecrets: {{key: {{file: key}}}}"));
    project.write("key", "one");
    project.run_ok(&lab, "m1", "deploy --detach");
    lab.until_running("m1", "shop-migrate", 1);
    let node = lab.running("m1", "shop-migrate")[0]["Node"].as_str().unwrap().to_owned();
    let is_down = || cluster(&lab, "node ls").lines().any(|line| line.contains(&node) && line.to_lowercase().contains("down"));
    lab.unplug(&node);
    lab.until("the node is down", || is_down().then_some(()));
    lab.plug(&node);
    lab.until("the node is back", || (!is_down()).then_some(()));
    let drain = lab.try_run("m1", &["node", "drain", "--timeout", "3s", &node]);
    assert!(drain.err.contains("it is a job, so it stays until it has finished"), "{drain:?}");
    let refused = project.try_run(&lab, "m1", "secret update shop_key compose.yaml");
    assert!(refused.err.contains("the job shop-migrate is running"), "{refused:?}");
    // The job's exit may kill this command.
    drop(lab.try_run("m1", &["exec", "shop-migrate", "touch", "/go"]));
    lab.until("the release succeeds", || (results(&lab, "m1", "shop") == ["succeeded"]).then_some(()));
    assert_eq!(lab.list("m1", &["service", "ps", "shop-migrate"]).len(), 1);
}

#[test]
fn a_secret_that_is_rotated_during_a_failing_release_keeps_its_value_and_the_release_is_undone() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    cluster(&lab, "secret create key /etc/hostname");
    let write = |site: &str, import: &str| {
        let import = format!("import: {{image: web, command: sh -c '{import}', deploy: {{mode: replicated-job}}}}");
        let update = "deploy: {update_config: {failure_action: rollback, monitor: 5s}}";
        let site = format!("site: {{image: web, command: sh -c '{site}', secrets: [key], stop_grace_period: 1s, {update}}}");
        project.write("compose.yaml", &format!("services: {{{site}, {import}}}\nsecrets: {{key: {{external: true}}}}"));
    };
    write("serve", "true");
    project.run_ok(&lab, "m1", "deploy");
    // The running job delays the undoing. The secret changes before the site's own rollback, and then after it.
    for (site, is_late) in [("sleep 3; false", false), ("false", true)] {
        write(site, "until test -e /go; do sleep 0.1; done");
        project.write("new", site);
        project.run_ok(&lab, "m1", "deploy --detach");
        let has_failed =
            || lab.until("the site is rolled back", || cluster(&lab, "service inspect shop-site").contains("\"serve\"").then_some(()));
        is_late.then(has_failed);
        project.run_ok(&lab, "m1", "secret update --detach key new");
        lab.until_running("m1", "shop-import", 1);
        drop(lab.try_run("m1", &["exec", "shop-import", "touch", "/go"]));
        lab.until("the release is undone", || results(&lab, "m1", "shop").pop().filter(|it| it == "undone").map(drop));
        assert_eq!(cluster(&lab, "exec shop-site cat /run/secrets/key"), site);
    }
}

#[test]
fn a_count_from_up_returns_with_its_release_and_a_manual_one_stays() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let site = "site: {image: web, stop_grace_period: 1s, depends_on: {migrate: {condition: service_completed_successfully}}}";
    for (command, exit, code, replicas) in [
        ("up", 0, 0, 1),
        ("up --scale site=0", 1, 8, 1),
        ("up --scale site=0", 0, 0, 0),
        ("rollback --yes", 0, 0, 1),
        ("up --scale site=0", 0, 0, 0),
        ("scale site=2", 0, 0, 2),
        ("up --scale site=0", 1, 8, 2),
        ("up", 1, 8, 2),
    ] {
        project
            .write("compose.yaml", &format!("services: {{{site}, migrate: {{image: web, restart: 'no', command: sh -c 'exit {exit}'}}}}"));
        let output = project.try_run(&lab, "m1", command);
        assert_eq!((output.code, lab.running("m1", "shop-site").len()), (code, replicas), "{command}: {output:?}");
    }
}

#[test]
fn a_deploy_without_changes_shares_the_result_of_the_release_in_progress() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    write(&project, 1, ["serve", "serve"]);
    project.run_ok(&lab, "m1", "deploy");
    write(&project, 2, ["sh -c \"sleep 4; false\"", "serve"]);
    project.run_ok(&lab, "m1", "deploy --detach");
    let repeated = project.try_run(&lab, "m1", "up --no-build worker");
    assert!(repeated.code == 8 && repeated.err.contains("release 2 of shop"), "{repeated:?}");
}

#[test]
fn a_daemon_that_gets_a_task_as_it_starts_finds_the_image_in_the_cluster() {
    let managers = ["m1", "m2", "m3"];
    let mut lab = Lab::cluster(&managers, &[]);
    let project = Project::new(&lab, "shop");
    let everywhere = "deploy: {mode: global, update_config: {parallelism: 0, monitor: 1s, failure_action: rollback}}";
    let after = "depends_on: {migrate: {condition: service_completed_successfully}}";
    let site = format!("site: {{build: ., stop_grace_period: 0s, {everywhere}, {after}}}");
    project.write("compose.yaml", &format!("services: {{{site}, migrate: {{build: ., restart: 'no', command: sleep 0.4}}}}"));
    for release in 1..=8 {
        let leader = lab.leader(&managers);
        let other = if leader == "m1" { "m2" } else { "m1" };
        project.write("Dockerfile", &format!("FROM web\nLABEL release={release}\n"));
        project.run_ok(&lab, other, "deploy --detach");
        lab.kill_daemon(&leader, "KILL");
        lab.start(&leader);
        let result = lab.until("the release ends", || results(&lab, other, "shop").pop().filter(|it| it != "in progress"));
        assert_eq!(result, "succeeded", "{}", cluster(&lab, &format!("history -p shop {release}")));
    }
}

#[test]
fn a_restored_service_gets_the_secret_that_the_stack_runs_with() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let site = "site: {image: web, command: sh -c 'grep -q good /run/secrets/key && exec serve', secrets: [key]}";
    for (key, worker, code) in [("good", "worker: {image: web, secrets: [key]}", 0), ("good", "", 0), ("bad", "", 8)] {
        project.write("key", key);
        project.write("compose.yaml", &format!("services: {{{site}, {worker}}}\nsecrets: {{key: {{file: key}}}}"));
        assert_eq!(project.try_run(&lab, "m1", "deploy --yes").code, code);
    }
    project.run_ok(&lab, "m1", "rollback --yes --to 1");
    assert_eq!(cluster(&lab, "exec shop-worker cat /run/secrets/key"), "good");
}

#[test]
fn an_undoing_drops_a_scheduled_run_that_waits_and_names_one_that_it_stops() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let common = "image: web, stop_grace_period: 1s, volumes: ['data:/data']";
    let (after, often) = ("depends_on: {migrate: {condition: service_completed_successfully}}", "x-schedule: '* * * * * *'");
    let write = |version: u8, migration: &str, more: &str| {
        let report = format!("report: {{{common}, {after}, {often}, command: sh -c 'echo {version} >>/data/log'}}");
        let migrate = format!("migrate: {{image: web, restart: 'no', command: sh -c '{migration}'}}");
        project.write("compose.yaml", &format!("services: {{files: {{{common}}}, {report}, {migrate}, {more}}}\nvolumes: {{data: }}"));
    };
    write(1, "true", "");
    project.run_ok(&lab, "m1", "deploy");
    write(2, "sleep 4; false", &format!("bill: {{{common}, {often}, command: sleep 600}}"));
    let failed = project.try_run(&lab, "m1", "deploy");
    assert!(failed.code == 8 && failed.err.contains("shop-bill is removed, which stops its current run"), "{failed:?}");
    let log = || cluster(&lab, "exec shop-files sh -c 'touch /data/log; cat /data/log'");
    let before = log().len();
    let after = lab.until("the job runs again", || Some(log()).filter(|log| log.len() > before));
    assert!(!after.contains('2'), "{after}");
}
