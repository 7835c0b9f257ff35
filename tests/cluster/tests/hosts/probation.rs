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
}
