//! A release that fails after its command has returned is undone, and one that a visitor makes fail is not.

use cluster_lab::{Lab, Project};

use crate::diagnosis::cluster;
use crate::stack_releases::results;

/// Writes a site with uploads and an update setting. Its page `cart` has a status, and its page `boom` always fails.
fn write(project: &Project, release: u8, status: u16) {
    project.write("cart", &format!("#!/bin/sh\necho the cart gives {status} >&2\necho Status: {status} Cart\necho\n"));
    project.write("boom", "#!/bin/sh\necho Status: 500 Boom\necho\n");
    project.write("Dockerfile", &format!("FROM web\nCOPY --chmod=755 cart boom /www/cgi-bin/\nRUN echo {release} >/www/version\n"));
    let site = "build: ., x-route: 'http://shop.test', volumes: ['uploads:/uploads'], deploy: {replicas: 2, update_config: {monitor: 1s}}";
    project.write("compose.yaml", &format!("services:\n  site: {{{site}}}\nvolumes: {{uploads: }}\n"));
}

fn status_of(lab: &Lab, method: &str, page: &str) -> String {
    let options = format!("--silent --noproxy '*' --output /dev/null --write-out '%{{http_code}}' --request {method} -H 'Host: shop.test'");
    lab.shell("m1", &format!("curl {options} http://{}/cgi-bin/{page}", lab.ip("m1"))).out
}

fn deploy_twice(status: u16) -> Lab {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "shop");
    write(&project, 1, 200);
    project.run_ok(&lab, "m1", "deploy");
    lab.until("the cart works", || (status_of(&lab, "GET", "cart") == "200").then_some(()));
    write(&project, 2, status);
    let deployed = project.run_ok(&lab, "m1", "deploy");
    assert!(deployed.err.contains("updates without downtime") && deployed.err.contains("share one host"), "{deployed:?}");
    lab
}

#[test]
fn one_failing_request_on_a_quiet_site_undoes_a_release_that_had_succeeded() {
    let lab = deploy_twice(500);
    assert_eq!(status_of(&lab, "GET", "cart"), "500");
    lab.until("it is undone", || (results(&lab, "m1", "shop") == ["succeeded", "undone"]).then_some(()));
    assert_eq!(status_of(&lab, "GET", "cart"), "200");
    let history = cluster(&lab, "history -p shop 2");
    assert!(history.contains("GET /cgi-bin/cart gets status 500") && history.contains("the cart gives 500"), "{history}");
    let status = lab.try_run("m1", &["status"]);
    assert!(status.out.contains("/cgi-bin/cart"), "{status:?}");
    assert_eq!(lab.list("m1", &["service", "ls"]).len(), 1);
}

#[test]
fn failing_posts_undo_a_release_with_the_output_that_explains_them() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    for (release, status) in [(1, 200), (2, 500)] {
        write(&project, release, status);
        project.run_ok(&lab, "m1", "deploy");
        lab.until("the cart answers", || (status_of(&lab, "POST", "cart") == status.to_string()).then_some(()));
    }
    lab.until("it is undone", || {
        (0..5).for_each(|_| drop(status_of(&lab, "POST", "cart")));
        (results(&lab, "m1", "shop") == ["succeeded", "undone"]).then_some(())
    });
    let history = cluster(&lab, "history -p shop 2");
    assert!(history.contains("POST /cgi-bin/cart has failed") && history.contains("the cart gives 500"), "{history}");
}

#[test]
fn requests_that_fail_in_both_versions_undo_nothing() {
    let lab = deploy_twice(200);
    let began = std::time::Instant::now();
    lab.until("the versions have been compared for long enough", || {
        assert_eq!([status_of(&lab, "GET", "boom"), status_of(&lab, "POST", "boom")], ["500", "500"]);
        (began.elapsed().as_secs() > 20).then_some(())
    });
    assert_eq!((results(&lab, "m1", "shop").join(","), status_of(&lab, "GET", "cart").as_str()), ("succeeded,succeeded".to_owned(), "200"));
}

#[test]
fn a_manual_update_that_answers_worse_gets_no_request() {
    let lab = deploy_twice(200);
    let mut update = lab.spawn("m1", &["service", "update", "--args", "sh -c 'rm /www/cgi-bin/*; exec serve'", "shop-site"]);
    let exit = lab.until("the update ends", || {
        assert_eq!(status_of(&lab, "GET", "cart"), "200");
        update.try_wait().unwrap()
    });
    assert_eq!(exit.code(), Some(8), "{:?}", update.wait_with_output());
    let why = lab.try_run("m1", &["why", "shop-site"]).out;
    assert!(why.contains("cluster service history shop-site") && !why.contains("cluster history"), "{why}");
}

/// Writes a project whose image serves on port 4000, and whose first page has a status.
fn write_backend(project: &Project, release: u8, status: u16, services: &str) {
    project.write("index.cgi", &format!("#!/bin/sh\necho Status: {status} Home\necho\n"));
    project.write("upload", "#!/bin/sh\nhead -c 9000 /bin/busybox >/uploads/$$ || echo Status: 500 Full\necho\n");
    project.write("Dockerfile", &format!("FROM web\nCOPY --chmod=755 index.cgi upload /www/cgi-bin/\nENV PORT=4000 RELEASE={release}\n"));
    project.write("compose.yaml", &format!("services:\n{services}\n"));
}

#[test]
fn a_broken_backend_is_undone_although_it_has_no_route_and_no_usual_port() {
    let lab = Lab::cluster(&["m1"], &[]);
    for (stack, ports) in [("hidden", "[]"), ("published", "['9090:4000']")] {
        let project = Project::new(&lab, stack);
        let services = format!("  api: {{build: ., ports: {ports}}}\n  worker: {{build: ., command: sleep 999, init: true}}");
        for (release, status, code) in [(1, 200, 0), (2, 200, 0), (3, 500, 8)] {
            write_backend(&project, release, status, &services);
            let deployed = project.try_run(&lab, "m1", "deploy");
            assert_eq!(deployed.code, code, "{deployed:?}");
            assert_eq!(deployed.err.contains("status 500, while the previous version gives status 200"), code == 8, "{deployed:?}");
        }
    }
}

#[test]
fn a_full_disk_below_a_host_path_undoes_no_release() {
    let lab = Lab::cluster(&["m1"], &[]);
    let (project, disk) = (Project::new(&lab, "shop"), lab.directory().join("uploads"));
    let disk = disk.display();
    assert_eq!(lab.shell("m1", &format!("mkdir {disk} && mount -t tmpfs -o size=2m tmpfs {disk}")).code, 0);
    let site = format!("  site: {{build: ., x-route: 'http://shop.test,port=4000', x-older-image: allow, volumes: ['{disk}:/uploads']}}");
    for release in [1, 2] {
        write_backend(&project, release, 200, &site);
        project.run_ok(&lab, "m1", "deploy");
        lab.until("uploads work", || (status_of(&lab, "GET", "upload") == "200").then_some(()));
    }
    lab.shell("m1", &format!("cat /dev/zero >{disk}/big"));
    let began = std::time::Instant::now();
    lab.until("the failures have lasted long enough", || {
        assert_eq!(status_of(&lab, "GET", "upload"), "500");
        (began.elapsed().as_secs() > 15).then_some(())
    });
    assert_eq!(results(&lab, "m1", "shop"), ["succeeded", "succeeded"]);
}

#[test]
fn a_broken_canary_is_undone_while_it_waits_for_a_user() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    for (release, status) in [(1, 200), (2, 500)] {
        write(&project, release, status);
        let site = "build: ., x-route: 'http://shop.test', x-canary: {replicas: 1}, deploy: {replicas: 2}";
        project.write("compose.yaml", &format!("services:\n  site: {{{site}}}\n"));
        project.run_ok(&lab, "m1", "deploy");
    }
    lab.until("it is undone", || {
        status_of(&lab, "GET", "cart");
        (results(&lab, "m1", "shop") == ["succeeded", "undone"]).then_some(())
    });
}

#[test]
fn power_cuts_during_the_probation_undo_nothing() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "shop");
    let placement = "deploy: {placement: {constraints: [node.hostname==w1]}}";
    let site =
        format!("  site: {{build: ., x-route: 'http://shop.test,port=4000', volumes: ['up:/uploads'], {placement}}}\nvolumes: {{up: }}");
    for release in [1, 2] {
        write_backend(&project, release, 200, &site);
        project.run_ok(&lab, "m1", "deploy");
    }
    for _ in 0..3 {
        lab.power_off("w1");
        lab.power_on("w1");
        lab.until("the site works again", || (status_of(&lab, "GET", "index.cgi") == "200").then_some(()));
    }
    assert_eq!(results(&lab, "m1", "shop"), ["succeeded", "succeeded"]);
}

#[test]
fn a_visitor_who_crashes_the_first_containers_of_a_release_undoes_nothing() {
    let lab = Lab::cluster(&["m1"], &[]);
    for (stack, options) in [("shop", "deploy: {replicas: 2}"), ("single", "x-older-image: allow, volumes: [/data]")] {
        let project = Project::new(&lab, stack);
        let get = |page: &str| {
            lab.shell("m1", &format!("curl --silent --noproxy '*' -H 'Host: {stack}.test' http://{}/{page}", lab.ip("m1"))).out
        };
        project.write("crash", "#!/bin/sh\nkill 1\nsleep 9\n");
        project.write(
            "compose.yaml",
            &format!("services:\n  site: {{build: ., x-route: 'http://{stack}.test', restart: always, {options}}}\n"),
        );
        for (release, command) in [(1, "deploy"), (2, "deploy --detach")] {
            project.write("Dockerfile", &format!("FROM web\nCOPY --chmod=755 crash /www/cgi-bin/\nRUN echo {release} >/www/version\n"));
            project.run_ok(&lab, "m1", command);
        }
        lab.until("the new version has traffic", || (get("version").trim() == "2").then_some(()));
        get("cgi-bin/crash");
        lab.until("the release has a result", || (results(&lab, "m1", stack)[1] != "in progress").then_some(()));
        assert_eq!((results(&lab, "m1", stack).join(","), get("version").trim()), ("succeeded,succeeded".to_owned(), "2"));
    }
}

/// Deploys a site with a volume. Its pages give the status in `/outside/status`, unless the script ends first.
fn deploy_orders(lab: &Lab, project: &Project, orders: &str, options: &str) -> cluster_lab::CommandOutput {
    let page = |script: &str| format!("#!/bin/sh\n{script}\necho Status: $(cat /outside/status) Page\necho\n");
    project.write("index.cgi", &page(""));
    project.write("orders", &page(orders));
    project.write("Dockerfile", "FROM web\nCOPY --chmod=755 index.cgi orders /www/cgi-bin/\n");
    let mounts = format!("['data:/data', '{}:/outside:ro']", lab.directory().join("outside").display());
    let site = format!("build: ., x-route: 'http://shop.test', volumes: {mounts}, {options}");
    project.write("compose.yaml", &format!("services:\n  site: {{{site}}}\nvolumes: {{data: }}\n"));
    project.try_run(lab, "m1", "deploy")
}

fn set_outside(lab: &Lab, status: u16) {
    let directory = lab.directory().join("outside");
    assert_eq!(lab.shell("m1", &format!("mkdir -p {0} && echo {status} >{0}/status", directory.display())).code, 0);
}

#[test]
fn a_single_replica_is_undone_for_a_page_that_it_has_lost_but_not_for_an_outage() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    set_outside(&lab, 200);
    for orders in ["# 1", "# 2"] {
        assert_eq!(deploy_orders(&lab, &project, orders, "").code, 0);
        lab.until("an order is shown", || (status_of(&lab, "GET", "orders/7") == "200").then_some(()));
    }
    set_outside(&lab, 500);
    let began = std::time::Instant::now();
    lab.until("the outage has lasted long enough", || {
        assert_ne!(status_of(&lab, "GET", "orders/7"), "200");
        (began.elapsed().as_secs() > 20).then_some(())
    });
    set_outside(&lab, 200);
    assert_eq!(results(&lab, "m1", "shop"), ["succeeded", "succeeded"]);

    lab.until("orders are shown again", || (status_of(&lab, "GET", "orders/7") == "200").then_some(()));
    assert_eq!(deploy_orders(&lab, &project, "echo Status: 500 Broken; echo; exit", "").code, 0);
    lab.until("it is undone", || {
        status_of(&lab, "GET", "orders/8");
        (results(&lab, "m1", "shop")[2] == "undone").then_some(())
    });
}

#[test]
fn a_release_that_fails_like_its_predecessor_succeeds_only_when_it_answers() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    set_outside(&lab, 200);
    assert_eq!(deploy_orders(&lab, &project, "# 1", "deploy: {replicas: 2}").code, 0);
    set_outside(&lab, 500);
    let deployed = deploy_orders(&lab, &project, "# 2", "deploy: {replicas: 2}");
    assert!(deployed.code == 7 && deployed.err.contains("the previous version fails too"), "{deployed:?}");
    set_outside(&lab, 200);
    lab.until("it succeeds", || (results(&lab, "m1", "shop") == ["succeeded", "succeeded"]).then_some(()));
}

/// Deploys replicas that run a script at their start if the status in `/outside/status` is not 200.
fn deploy_client(lab: &Lab, project: &Project, release: u8, script: &str, options: &str) -> cluster_lab::CommandOutput {
    project.write("start", &format!("#!/bin/sh\ngrep -q 200 /outside/status || {{ {script}; }}\nexec serve\n"));
    project.write("index.cgi", "#!/bin/sh\n[ ! -e /www/unconnected ] || echo Status: 500 Unconnected\necho\n");
    let files = "COPY --chmod=755 start /\nCOPY --chmod=755 index.cgi /www/cgi-bin/";
    project.write("Dockerfile", &format!("FROM web\n{files}\nRUN echo {release} >/www/version\nENTRYPOINT [\"/start\"]\n"));
    let mounts = format!("['{}:/outside:ro']", lab.directory().join("outside").display());
    let site = format!("build: ., x-route: 'http://shop.test', volumes: {mounts}, x-update-progress-deadline: 10s, {options}");
    project.write("compose.yaml", &format!("services:\n  site: {{{site}}}\n"));
    project.try_run(lab, "m1", "deploy")
}

fn an_outage_that_only_new_containers_meet_undoes_nothing(script: &str) {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "shop");
    set_outside(&lab, 200);
    assert_eq!(deploy_client(&lab, &project, 1, script, "deploy: {replicas: 2}").code, 0);
    set_outside(&lab, 500);
    let deployed = deploy_client(&lab, &project, 2, script, "deploy: {replicas: 2}");
    assert!(deployed.code == 7 && deployed.err.contains("previous version"), "{deployed:?}");
    lab.until("it is a problem", || lab.try_run("m1", &["status"]).out.contains("the update of service shop-site failed").then_some(()));
    set_outside(&lab, 200);
    lab.until("it succeeds", || {
        assert_eq!(status_of(&lab, "GET", "index.cgi"), "200");
        (results(&lab, "m1", "shop") == ["succeeded", "succeeded"]).then_some(())
    });
}

#[test]
fn containers_that_exit_for_lack_of_a_connection_undo_nothing() {
    an_outage_that_only_new_containers_meet_undoes_nothing("exit 1");
}

#[test]
fn containers_that_wait_forever_for_a_connection_undo_nothing() {
    an_outage_that_only_new_containers_meet_undoes_nothing("exec sleep 999");
}

#[test]
fn containers_that_serve_errors_for_lack_of_a_connection_undo_nothing() {
    an_outage_that_only_new_containers_meet_undoes_nothing("touch /www/unconnected");
}

#[test]
fn a_release_whose_return_meets_the_same_outage_is_tried_again() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let (project, options) =
        (Project::new(&lab, "shop"), "deploy: {update_config: {order: stop-first}, rollback_config: {order: stop-first}}");
    set_outside(&lab, 200);
    assert_eq!(deploy_client(&lab, &project, 1, "exit 1", options).code, 0);
    set_outside(&lab, 500);
    let deployed = deploy_client(&lab, &project, 2, "exit 1", options);
    assert!(deployed.code == 7 && deployed.err.contains("does not work either"), "{deployed:?}");
    let why = lab.try_run("m1", &["why", "shop-site"]).out;
    assert!(why.contains("run the earlier version"), "{why}");
    set_outside(&lab, 200);
    lab.until("the site answers", || (status_of(&lab, "GET", "index.cgi") == "200").then_some(()));
    assert!(deployed.err.contains("is tried once more"), "{deployed:?}");
    let has_succeeded = || (results(&lab, "m1", "shop") == ["succeeded", "succeeded"]).then_some(());
    lab.until_after(std::time::Duration::from_secs(60), "the second try succeeds", has_succeeded);
    assert!(cluster(&lab, "service history shop-site").contains("tried again"));
}

#[test]
fn a_rollback_cancels_the_second_try() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let (project, options) =
        (Project::new(&lab, "shop"), "deploy: {update_config: {order: stop-first}, rollback_config: {order: stop-first}}");
    set_outside(&lab, 200);
    assert_eq!(deploy_client(&lab, &project, 1, "exit 1", options).code, 0);
    set_outside(&lab, 500);
    assert!(deploy_client(&lab, &project, 2, "exit 1", options).err.contains("is tried once more"));
    let rollback = project.try_run(&lab, "m1", "rollback --yes");
    assert!(rollback.code == 7 && rollback.err.contains("will not be tried again"), "{rollback:?}");
    assert_eq!(results(&lab, "m1", "shop"), ["succeeded", "undone"]);
}

#[test]
fn a_paused_release_that_runs_without_listening_has_not_recovered() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "shop");
    let update = "x-probe: 'off', x-update-progress-deadline: 10s, deploy: {update_config: {order: stop-first, failure_action: pause}}";
    for (command, code) in [("serve", 0), ("sleep 999", 7)] {
        let site = format!("image: web, init: true, command: {command}, ports: ['9090:80'], {update}");
        project.write("compose.yaml", &format!("services:\n  site: {{{site}}}\n"));
        let deployed = project.try_run(&lab, "m1", "deploy");
        assert_eq!(deployed.code, code, "{deployed:?}");
    }
    let began = std::time::Instant::now();
    lab.until("it has run for long enough to count as recovered", || {
        let why = lab.try_run("m1", &["why", "shop-site"]).out;
        assert!(why.contains("is paused") && results(&lab, "m1", "shop") == ["succeeded", "failed"], "{why}");
        (began.elapsed().as_secs() > 35).then_some(())
    });
}

#[test]
fn a_release_that_a_migration_has_undone_is_a_problem() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "shop");
    for (status, code) in [(0, 0), (1, 8)] {
        let migrate = format!("image: web, restart: 'no', command: sh -c 'exit {status}'");
        let site = "image: web, depends_on: {migrate: {condition: service_completed_successfully}}";
        project.write("compose.yaml", &format!("services:\n  migrate: {{{migrate}}}\n  site: {{{site}}}\n"));
        let deployed = project.try_run(&lab, "m1", "deploy");
        assert_eq!(deployed.code, code, "{deployed:?}");
    }
    let problem = "release 2 of shop was undone, because shop-migrate failed";
    lab.until("it is a problem", || lab.try_run("m1", &["status"]).out.contains(problem).then_some(()));
}

#[test]
fn a_container_that_never_listens_fails_its_release_with_its_output() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "shop");
    for (command, code) in [("serve", 0), ("sh -c 'echo loading the catalog; exec sleep 999'", 8)] {
        let site = format!("image: web, init: true, command: {command}, x-route: 'http://shop.test', x-update-progress-deadline: 10s");
        project.write("compose.yaml", &format!("services:\n  site: {{{site}}}\n"));
        let deployed = project.try_run(&lab, "m1", "deploy");
        assert_eq!(deployed.code, code, "{deployed:?}");
    }
    let history = cluster(&lab, "history -p shop 2");
    assert!(history.lines().any(|line| line.starts_with("Output:") && line.contains("loading the catalog")), "{history}");
}

#[test]
fn a_container_that_needs_the_new_version_of_another_service_gets_it() {
    let lab = Lab::cluster(&["m1"], &[]);
    for (stack, options) in [("declared", "depends_on: [api]"), ("undeclared", "")] {
        let project = Project::new(&lab, stack);
        for release in [1, 2] {
            project.write("start", &format!("#!/bin/sh\nwget -qO- http://api/version | grep -q {release} && exec serve\nexit 1\n"));
            project.write("Dockerfile", &format!("FROM web\nCOPY --chmod=755 start /\nRUN echo {release} >/www/version\n"));
            let command = if release == 1 { "serve" } else { "/start" };
            let site = format!("build: ., command: {command}, x-route: 'http://{stack}.test', {options}");
            let api = "build: ., deploy: {update_config: {monitor: 15s}}";
            project.write("compose.yaml", &format!("services:\n  api: {{{api}}}\n  site: {{{site}}}\n"));
            project.run_ok(&lab, "m1", "deploy");
        }
    }
}

#[test]
fn a_release_whose_health_check_fails_for_its_whole_start_period_is_undone() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    for (test, code) in [("true", 0), ("false", 8)] {
        let check = format!("healthcheck: {{test: '{test}', interval: 1s, start_interval: 1s, start_period: 55s}}");
        project.write("compose.yaml", &format!("services:\n  site: {{image: web, {check}}}\n"));
        let deployed = project.try_run(&lab, "m1", "deploy");
        assert_eq!(deployed.code, code, "{deployed:?}");
    }
}
